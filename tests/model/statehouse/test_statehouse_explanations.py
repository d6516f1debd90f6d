"""The verdicts of Statehouse's invariants match the history, and name the relevant clients and operations."""

import pytest

from killpoint.model.statehouse.invariants import (
    AllOrNothing,
    DamageIsTold,
    GoneWhole,
    IdleLosesNothing,
    NoGaps,
    ReadsGoOn,
    ReplayIsState,
    StartsAgain,
)
from killpoint.properties.history import Complete, Incident, Invoke, Observe, Outcome
from killpoint.properties.verdict import Status, verdict_of
from killpoint.sim.faults import Corrupt, Delay, Hold, Loss, Reorder, Throttle

ALL = (StartsAgain(), IdleLosesNothing(), DamageIsTold(), GoneWhole(), AllOrNothing(), NoGaps(), ReplayIsState(), ReadsGoOn())


def judged(prop, *lines):
    """Return the verdict on a history of fault names, incidents, host observations and (function, argument, result) operations."""
    events = []
    for line in lines:
        index, time = len(events), len(events) / 10
        match line:
            case "power-loss":
                events.append(Incident(index, time, line, "db"))
            case str():
                events.append(Incident(index, time, "strike", None, {"fault": line}))
            case dict():
                events.append(Observe(index, time, "db", 1, line))
            case function, argument, result:
                outcome = result if isinstance(result, Outcome) else Outcome.OK
                who = f"c{index}"
                events.append(Invoke(index, time, who, index, function, argument))
                events.append(Complete(index + 1, time, who, index, outcome, None if outcome is result else result))
    return verdict_of(prop, events)


def wrote(number, *changes):
    return "write", (number, changes), number


def entry(commit_ts, *operations):
    """Build a history entry from (record, version, number) triples."""
    return commit_ts, operations


def audit(**agents):
    """Build an audit from each agent's history and record states."""
    rows = []
    for agent, (history, states) in agents.items():
        rows.append((agent, history, states, tuple(record for record, _, number, _ in states if number is not None)))
    return "audit", None, tuple(rows)


def test_a_change_of_another_transaction_is_not_reported_as_a_deletion():
    history = (entry(1, ("a:x", 1, 5), ("a:y", 1, 6)),)
    verdict = judged(AllOrNothing(), wrote(5, "a:x"), ("replay", "a", history))
    assert verdict.reason == "the history of a has a:x, a:y = 6 in transaction 5, which was to have a:x there"
    history = (entry(1, ("a:x", 1, 5), ("a:y", 1, None)),)
    verdict = judged(AllOrNothing(), wrote(5, "a:x", "b:z"), ("replay", "a", history))
    assert verdict.reason == "the history of a has a:x, a:y deleted in transaction 5, which was to have a:x there"
    verdict = judged(AllOrNothing(), ("replay", "a", history))
    assert verdict.reason == "the history of a has a:x, a:y deleted in transaction 5, which no client asked to commit"


def test_a_transaction_that_both_agents_have_is_not_said_to_be_missing():
    both = wrote(5, "a:x", "b:z")
    here, there = entry(1, ("a:x", 1, 5)), entry(2, ("b:z", 1, 5))
    verdict = judged(AllOrNothing(), both, audit(a=((here,), ()), b=((there,), ())))
    assert verdict.reason == "transaction 5 has commit_ts 1 in the history of a, and 2 in that of b"
    verdict = judged(AllOrNothing(), both, audit(a=((here,), ()), b=((), ())))
    assert verdict.reason == "transaction 5 is in the history of a, and not in that of b, though it changed b:z"
    verdict = judged(AllOrNothing(), wrote(5, "a:x"), ("replay", "a", (here, entry(2, ("a:x", 2, 5)))))
    assert verdict.reason == "transaction 5 appears twice in the history of a, with commit_ts 1 and 2"


def test_states_that_differ_only_in_commit_ts_are_distinguished():
    verdict = judged(ReplayIsState(), audit(a=((entry(1, ("a:x", 1, 5)),), (("a:x", 1, 5, 2),))))
    assert verdict.reason == "c0's audit shows version 1 of a:x as number 5 (commit_ts 2), and as number 5 (commit_ts 1)"
    verdict = judged(ReplayIsState(), ("read", "a:x", ("a:x", 1, 5, 2)), ("read", "a:x", ("a:x", 1, 6, 2)))
    assert verdict.reason == "c0's read shows version 1 of a:x as number 5 (commit_ts 2), and c2's read as number 6 (commit_ts 2)"
    verdict = judged(ReplayIsState(), audit(a=((), (("a:x", 1, 5, 2),))))
    assert verdict.reason == "a:x is at version 1, number 5 (commit_ts 2), and its history is empty"
    verdict = judged(ReplayIsState(), audit(a=((entry(1, ("a:x", 1, 5)),), (("a:x", 0, None, 0),))))
    assert verdict.reason == "a:x was never written, and its history ends with version 1, number 5 (commit_ts 1)"


def test_failed_and_abandoned_transactions_are_distinguished():
    seen = "read", "a:x", ("a:x", 1, 5, 1)
    verdict = judged(GoneWhole(), ("write", (5, ("a:x",)), Outcome.FAIL), seen)
    assert verdict.reason == "c0 was told that transaction 5 had failed, and c2's read shows it"
    verdict = judged(GoneWhole(), seen, ("abandon", (5, ("a:x",)), None))
    assert verdict.reason == "c2 abandoned transaction 5, and c0's read shows it"


def test_a_history_with_a_gap_names_its_agent():
    reason = judged(NoGaps(), ("replay", "a", (entry(1, ("a:x", 2, 5)),))).reason
    assert reason == "in the history of a version 2 of a:x is the first"
    reason = judged(NoGaps(), ("replay", "a", (entry(2, ("a:x", 1, 5)), entry(1, ("a:x", 2, 6))))).reason
    assert reason == "in the history of a commit_ts 1 follows commit_ts 2"


def test_the_commit_count_before_a_crash_is_reported_exactly():
    had, more = {"committed": 3, "pending": 1}, {"recovered": 9}
    verdict = judged(IdleLosesNothing(synced=False), had, "power-loss", more)
    assert verdict.reason.endswith("it had committed 3 when it died, with 1 more under way, and came back with 9")
    assert judged(IdleLosesNothing(synced=False), had, "power-loss", {"recovered": 0}).status is Status.VALID
    verdict = judged(IdleLosesNothing(), more)
    assert verdict.reason == "db has transactions that it did not have: it began with 9", "it had not died"
    assert verdict.evidence.events == (0,)


def test_a_daemon_is_not_said_to_have_had_transactions_when_a_bit_flipped_that_came_later():
    committed = [{"committed": number, "pending": 0} for number in (1, 2, 3)]
    verdict = judged(DamageIsTold(), committed[0], "bit-rot", *committed[1:], {"recovered": 1, "storage": "log"})
    assert verdict.reason == "db had 3 transactions, a bit flipped, and it came back with 1 and reported no loss"
    assert verdict.evidence.lines == ("0.100 s   a bit flips", "0.400 s   db has recovered, with commit_ts 1")


def test_a_disk_that_was_full_once_is_not_said_to_be_full():
    verdict = judged(ReadsGoOn(), "disk-full", *[{"phase": "idle"}] * 15, ("read", "a:x", Outcome.INFO))
    assert verdict.reason == "the daemon did not answer c16's read, though nothing but a full disk had troubled it for 1 s"
    assert judged(ReadsGoOn(), ("read", "a:x", Outcome.FAIL)).reason == "the daemon refused c0's read: None"


@pytest.mark.parametrize("fault", [Corrupt, Delay, Hold, Loss, Reorder, Throttle])
def test_a_read_whose_messages_may_be_late_is_not_blamed_on_a_full_disk(fault):
    verdict = judged(ReadsGoOn(), fault.kind(), "disk-full", *[{"phase": "idle"}] * 15, ("read", "a:x", Outcome.INFO))
    assert verdict.status is Status.VALID


@pytest.mark.parametrize("prop", ALL)
def test_each_valid_verdict_has_a_specific_reason(prop):
    assert judged(prop).reason == prop.start().held


@pytest.mark.parametrize("prop", [StartsAgain(), IdleLosesNothing(), ReadsGoOn()])
def test_no_guarantee_is_claimed_after_damage(prop):
    lines = {"refused": ("DamageError", "a record is damaged")}, {"recovered": 7}, ("read", "a:x", Outcome.FAIL)
    assert judged(prop, "disk-loss", *lines).reason == "nothing is demanded after disk-loss"
