"""Test the plain-text rendering of runs."""

import pytest
import trio
from report_records import raft_record
from schedule_texts import schedule_lines

from killpoint.properties.history import Complete, History, Invoke, Outcome
from killpoint.properties.verdict import Evidence, Status, Verdict, type_line
from killpoint.report import text
from killpoint.report.formatting import call_text, clean, duration, event_text, format_count, short, value_text
from killpoint.sim.fault import Fault
from killpoint.sim.faults import ClockJump, Delay, Hold, Kill, Partition, PowerLoss
from killpoint.sim.faults.partition import SHAPES
from killpoint.sim.host import Host
from killpoint.sim.record import Record, Statistics, Strike
from killpoint.sim.recording.outcomes import UnsyncedLoss
from killpoint.sim.recording.trace import TraceEvent
from killpoint.sim.schedule import Boundary, Call, DiskNoise, Inject, MessageNoise, Noise, Schedule, TaskNoise
from killpoint.sim.world import World

HISTORY = History(
    [
        Invoke(1, 0.1, "c1", 1, "write", 3),
        Complete(2, 0.141, "c1", 1, Outcome.OK),
        Invoke(3, 0.2, "c1", 2, "write", 5),
        Complete(4, 0.312, "c1", 2, Outcome.OK),
        Invoke(5, 0.4, "c2", 3, "read"),
        Complete(6, 0.441, "c2", 3, Outcome.OK, 3),
        Invoke(7, 0.5, "c1", 4, "write", 6),
        Complete(8, 0.9, "c1", 4, Outcome.INFO, None, "no reply"),
        Invoke(9, 1.0, "c2", 5, "cas", (1, 2)),
        Complete(10, 1.1, "c2", 5, Outcome.FAIL, None, "lost the race"),
        Invoke(11, 1.2, "c2", 6, "read"),
    ]
)
REASON = "a read returned 3, and no order of the operations explains it"
SCHEDULE = Schedule(
    scenario="register",
    seed=20261,
    actions=(
        Call(at=0.1, client="c1", operation="write", arguments={"value": 3}),
        Inject(at=0.25, fault=Partition(target="leader", duration=1.0)),
        Inject(at=0.3, fault=PowerLoss(target="n2", keep="prefix:3"), boundary=Boundary("n2", "disk:fsync", 3)),
        Inject(at=0.4, fault=Kill(target="n3", duration=0.25)),
        Call(at=0.45, client="c2", operation="read"),
    ),
    overrides=(
        DiskNoise("n1", 41, 0.0125),
        MessageNoise("n1", "n2", 1, 0.204, 0, drop=True),
        MessageNoise("n1", "n3", 1, 0.35, 1, delay=0.02, duplicate=0.5),
        TaskNoise("n2", 1, 17, (1, 0)),
    ),
)
STRIKES = (
    Strike(1, "partition", "struck", 0.25, 40, "idle", ("n1",)),
    Strike(2, "power-loss", "never-reached", 2.0, 90),
    Strike(3, "kill", "over-budget", 0.4, 60),
)


def test_a_failing_verdict_shows_its_operations_in_columns() -> None:
    evidence = Evidence("stale-read", ("read() cannot be placed: write(5) had returned before it began",), (1, 2, 3))
    assert text.verdict_lines(Verdict("Linearizable(Register)", Status.INVALID, REASON, evidence), HISTORY) == [
        f"Linearizable(Register) fails: {REASON}.",
        "    c1 write(3)   0.100 s .. 0.141 s   ok",
        "    c1 write(5)   0.200 s .. 0.312 s   ok",
        "    c2 read()     0.400 s .. 0.441 s   -> 3",
        "    read() cannot be placed: write(5) had returned before it began",
    ]


def test_operations_that_the_evidence_shows_itself_are_not_shown_twice() -> None:
    lines = ("c1 write(5)   0.200 s .. 0.312 s   ok", "c2 read()     0.400 s .. 0.441 s   -> 3   cannot be placed")
    verdict = Verdict(
        "V", Status.INVALID, REASON, Evidence("stale-read", (type_line(lines[0], operation=2), type_line(lines[1], operation=3)), (2, 3))
    )
    assert text.verdict_lines(verdict, HISTORY)[1:] == [f"    {line}" for line in lines]


@pytest.mark.parametrize(
    ("status", "line"),
    [(Status.VALID, "P holds: why."), (Status.UNKNOWN, "P is undecided: why."), (Status.INVALID, "P fails: why.")],
)
def test_the_three_verdicts(status: Status, line: str) -> None:
    assert text.verdict_lines(Verdict("P", status, "why.")) == [line]


def test_a_schedule_shows_every_digit_of_a_time_that_a_failure_may_depend_on() -> None:
    calls = tuple(Call(at, "c1", "read") for at in (0.3, 0.3002, 10.000001))
    lines = schedule_lines(SCHEDULE.replace(actions=calls, overrides=()))
    assert [line.split()[0] for line in lines] == ["0.300", "0.3002", "10.000001"]


def test_a_schedule_shows_the_effect_of_every_fault_and_override() -> None:
    assert schedule_lines(SCHEDULE, STRIKES) == [
        "    0.100 s  c1 write 3",
        "    0.204 s  drop n1 -> n2",
        (
            "    0.250 s  partition leader from all other hosts of the system  for 1.0 s                                 "
            "injected on n1, phase idle"
        ),
        (
            "    0.300 s  power-loss n2, keeps the first 3 unsynced changes    just before n2's 3rd fsync since 0.300 s  "
            "never injected: its injection point was not reached before the faults ended"
        ),
        "    0.350 s  delay by 0.02 s and duplicate after 0.5 s n1 -> n3 (2nd sent at that time)",
        (
            "    0.400 s  kill n3                                              for 0.25 s                                "
            "did nothing: over budget, a quorum-safe run may not impair this many hosts"
        ),
        "    0.450 s  c2 read",
        "             n1's disk takes up to 0.0125 s for 1 operation",
        "             n2 runs its tasks in another order, 1 time",
    ]


@pytest.mark.parametrize(
    ("fault", "short", "at_length"),
    [
        (PowerLoss(target="n1"), "power-loss n1 none", "power-loss n1, loses all unsynced changes"),
        (PowerLoss(target="n1", keep="all"), "power-loss n1 all", "power-loss n1, keeps all unsynced changes"),
        (PowerLoss(target="n", keep="zeros"), "power-loss n zeros", "power-loss n, replaces unsynced data with zeros"),
        (PowerLoss(target="n", keep="zeros:1"), "power-loss n zeros:1", "power-loss n, replaces the last unsynced change with zeros"),
        (PowerLoss(target="n", keep="zeros:2"), "power-loss n zeros:2", "power-loss n, replaces the last 2 unsynced changes with zeros"),
        (
            PowerLoss(target="n", keep="subset:77"),
            "power-loss n subset:77",
            "power-loss n, keeps a random half of the unsynced changes (subset:77)",
        ),
        (PowerLoss(target="any"), "power-loss any none", "power-loss on any host, loses all unsynced changes"),
        (
            PowerLoss(target="n", keep="units:0,2"),
            "power-loss n units:0,2",
            "power-loss n, keeps only the 1st and 3rd of its unsynced changes",
        ),
        (Partition(target="n1"), "partition n1 isolate", "partition n1 from all other hosts of the system"),
        (Partition(target="n1", shape="inbound"), "partition n1 inbound", "partition n1, dropping messages to it"),
        (Partition(target="n1", shape="outbound"), "partition n1 outbound", "partition n1, dropping messages from it"),
        (Partition(target="n1", shape="halves"), "partition n1 halves", "partition the system in two, n1 on a side without a majority"),
        (Partition(target="n1", shape="bridge"), "partition n1 bridge", "partition the system in two, n1 still reaches both sides"),
        (Kill(target="n1"), "kill n1", "kill n1"),
    ],
)
def test_faults_are_short_in_pictures_and_spelt_out_in_schedules(fault: Fault, short: str, at_length: str) -> None:
    assert text.action_text(Inject(at=0.1, fault=fault)) == (short, "")
    assert text.action_text(Inject(at=0.1, fault=fault), at_length=True) == (at_length, "")


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("size", [2, 3, 4, 5, 6])
def test_partition_descriptions_are_true_for_any_number_of_hosts(shape: str, size: int) -> None:
    async def idle(_host: Host) -> None:
        await trio.sleep_forever()

    fault = Partition(target="n2", shape=shape, duration=1.0)
    told, _ = text.action_text(Inject(at=0.1, fault=fault), at_length=True)
    world = World({f"n{number}": idle for number in range(1, size + 1)}, seed=1)
    try:
        world.boot()
        fault.strike(world)
        cut = world.network.is_cut
        hears = {host: {peer for peer in world.system if peer == host or not cut(peer, host)} for host in world.system}
    finally:
        world.tear_down()
    assert ("without a majority" in told) == (shape == "halves")
    if shape == "halves":
        assert 2 * len(hears["n2"]) <= size
    elif "every host still reaches a majority" in told:
        assert all(2 * len(heard) > size for heard in hears.values())
    elif "still reaches both sides" in told:
        assert len(hears["n2"]) == size


def test_a_failure_lists_only_the_invalid_verdicts() -> None:
    verdicts = (Verdict("A", Status.VALID, ""), Verdict("B", Status.INVALID, "bad"), Verdict("C", Status.UNKNOWN, ""))
    record = Record(SCHEDULE, "ab", 2.0, HISTORY, verdicts, STRIKES, Statistics())
    assert text.failing_lines(record) == ["B fails: bad."]


def test_changed_settings_are_shown_with_the_schedule() -> None:
    record = Record(SCHEDULE, "ab", 2.0, HISTORY, (), STRIKES, Statistics(), changed={"batch": 1, "policy": "rollback"})
    assert text.conditions_text(record) == "settings batch 1, policy rollback; no random delays; seed 20261"


def test_a_power_loss_on_many_hosts_is_not_truncated() -> None:
    losses = tuple(UnsyncedLoss(0, number) for number in range(1, 6))
    told = text.strike_text(Strike(0, "power-loss", "struck", 1.0, 1, "", ("n1", "n2"), losses=losses), at_length=True)
    assert told.endswith("; ".join(f"kept 0 of {number} unsynced changes" for number in range(1, 6)))


def test_noise_in_words() -> None:
    assert text.noise_text(Noise()) == "no random delays"
    assert text.noise_text(Noise(latency=1.0, loss=0.05)) == "noise: latency +100 %, loss 5 % of messages"
    for name in Noise.__struct_fields__:
        assert any(level in text.noise_text(Noise(**{name: 0.5})) for level in ("50 %", "0.5 ms"))


def test_operation_lines_show_outcomes() -> None:
    assert text.operation_lines(HISTORY.operations[3:]) == [
        "c1 write(6)    0.500 s .. ?         unknown (no reply)",
        "c2 cas(1, 2)   1.000 s .. 1.100 s   fail (lost the race)",
        "c2 read()      1.200 s .. ?         unknown",
    ]


def test_none_is_shown_if_the_function_also_returned_values() -> None:
    def called(number: int, function: str, result: int | None) -> tuple[Invoke, Complete]:
        invoked = Invoke(2 * number, number, "c1", number, function, "k")
        return invoked, Complete(2 * number + 1, number + 0.5, "c1", number, Outcome.OK, result)

    history = History([*called(0, "get", None), *called(1, "put", None), *called(2, "get", 7)])
    missed, put, _ = history.operations
    assert text.operation_lines([missed, put], history.operations) == [
        "c1 get('k')   0.000 s .. 0.500 s   -> None",
        "c1 put('k')   1.000 s .. 1.500 s   ok",
    ]
    verdict = Verdict("Found", Status.INVALID, "lost", Evidence(kind="lost", operations=(missed.id,)))
    assert text.verdict_lines(verdict, history)[1].endswith("-> None")


def test_operations_as_a_table() -> None:
    rows = text.operations_table(HISTORY)
    assert rows[2] == {
        "id": 3,
        "process": "c2",
        "function": "read",
        "argument": None,
        "outcome": "ok",
        "result": 3,
        "error": None,
        "invoked_at": 0.4,
        "completed_at": 0.441,
    }
    assert [row["outcome"] for row in rows] == ["ok", "ok", "ok", "info", "fail", "info"]
    assert rows[5]["completed_at"] is None


def test_a_timeline_can_be_cut_out_and_filtered() -> None:
    record = raft_record()
    assert record.trace is not None
    lines = text.timeline_lines(record.trace, since=0.69, until=0.72)
    assert lines == ["   428  0.700000 s      strike  kill leader", "   429  0.700000 s  n4  kill    process"]
    assert len(text.timeline_lines(record.trace)) == len(record.trace)
    assert len(text.timeline_lines(record.trace, kinds=["invoke"])) == len(record.history.operations)
    assert text.timeline_lines(record.trace, until=-1.0) == []


def test_states_as_lines() -> None:
    record = raft_record()
    assert record.trace is not None
    lines = text.state_lines(text.states_at(record.trace, record.hosts, 0.8))
    assert lines[0] == "n1   up  role=follower  term=1  phase=idle"
    assert lines[3] == "n4   down  role=leader  term=1  phase=idle  commit=5"
    assert lines[5:] == ["c1   up", "c2   up"]


def test_every_kind_of_event_has_words() -> None:
    record = raft_record()
    assert record.trace is not None
    for event in record.trace:
        assert "\n" not in event_text(event)
    made = TraceEvent(0, 0.0, "crash", "n1", None, {"error": "KeyError", "where": "node.py:3", "traceback": ("a", "b")})
    assert event_text(made) == "KeyError at node.py:3"


@pytest.mark.parametrize(
    ("given", "shown"),
    [
        ("plain", "plain"),
        ("two\nlines\x00", "two\\nlines\\x00"),
        ("lone \ud800 surrogate", "lone \\ud800 surrogate"),
        ("x" * 1000, "x" * 262 + " ... " + "x" * 133),
        ("größe → ∞", "größe → ∞"),
    ],
)
def test_texts_of_a_run_become_one_clean_line(given: str, shown: str) -> None:
    assert clean(given) == shown
    assert clean(given).encode("utf-8").decode("utf-8") == shown


def test_short_texts_end_in_an_ellipsis() -> None:
    assert short("abcdefgh", 8) == "abcdefgh"
    assert short("abcd fghi", 6) == "abcd\u2026"


def test_values_and_durations() -> None:
    assert value_text("bare") == "bare"
    assert value_text((1, "a")) == "(1, 'a')"
    assert [duration(time) for time in (1.0, 0.25, 2.0000001, 0.000001)] == ["1.0 s", "0.25 s", "2.0 s", "0.000001 s"]


def test_calls_and_counts_read_as_they_would_be_written() -> None:
    calls = [call_text("write", argument) for argument in (None, 5, (1, 2), (5,), ())]
    assert calls == ["write()", "write(5)", "write(1, 2)", "write((5,))", "write(())"]
    assert [format_count(number, "run") for number in (0, 1, 2, 2_000)] == ["0 runs", "1 run", "2 runs", "2,000 runs"]


def test_a_delayed_fault_shows_its_injection_time() -> None:
    waiting = Inject(at=0.1, fault=Kill(target="any"), boundary=Boundary("any", "send", 2))
    schedule = Schedule("x", 1, (waiting, Inject(at=0.1, fault=Kill(target="n2"))))
    strikes = (Strike(0, "kill", "struck", 0.25, 7, hosts=("n1",)), Strike(1, "kill", "struck", 0.1, 3, hosts=("n2",)))
    first, second = schedule_lines(schedule, strikes)
    assert first.endswith("injected on n1 at 0.250 s")
    assert second.endswith("injected on n2")


def test_at_most_three_recipients_of_a_call_are_named() -> None:
    asked = {0: ("n3", "n1", "n2"), 4: ("n5", "n1", "n2", "n4", "n3")}
    lines = text.run_lines(Record(SCHEDULE, "ab", 2.0, HISTORY, (), STRIKES, Statistics(), asked=asked))
    assert lines[0].endswith(" asked n3 n1 n2")
    assert next(line for line in lines if "c2 read" in line).endswith(" asked n5 n1 n2 and 2 more")


def test_a_schedule_shows_the_longest_transaction_whole():
    transaction = tuple(("append", f"k{number}", number) for number in range(1000, 1010))
    (line,) = schedule_lines(Schedule("s", 0, (Call(0.0, "c1", "txn", {"transaction": transaction}),)))
    assert line.endswith(f"c1 txn {transaction}")


def test_a_fault_that_never_ends_is_shown_without_its_duration():
    jump = Inject(0.0, ClockJump(target="n1", seconds=0.4, duration=0.5))
    assert text.action_text(jump, cut_short=True) == text.action_text(jump) == ("clock-jump n1, 0.4 s ahead", "")


@pytest.mark.parametrize(
    ("fault", "boundary", "words"),
    [
        (Hold("n1", duration=1.0), None, "hold back all messages to and from n1 for 1.0 s"),
        (Delay("n1", seconds=0.3, duration=1.0), None, "delay n1's traffic by 0.3 s during 1.0 s"),
        (Kill("n1"), Boundary("n1", "send"), "kill n1 just before it sends"),
        (Kill("n1"), Boundary("n2", "deliver", 2), "kill n1 just before n2 receives its 2nd message since 0.500 s"),
        (Kill("n1"), Boundary("n1", "disk:fsync", 3), "kill n1 just before n1's 3rd fsync since 0.500 s"),
        (Kill("n1"), Boundary("n1", "disk:unsynced"), "kill n1 just before n1's next disk operation with unsynced data"),
    ],
)
def test_a_fault_says_what_it_affects_and_from_when_it_counts(fault, boundary, words):
    assert " ".join(text.action_text(Inject(0.5, fault, boundary), at_length=True)).strip() == words
