"""The summary of an exploration."""

import json
from io import StringIO

import msgspec
import pytest
from report_records import raft_record
from rich.console import Console

from killpoint.properties.history import History, Incident
from killpoint.properties.judged import Judged
from killpoint.properties.verdict import Status, Verdict
from killpoint.report.campaigns.checked import describe_judged
from killpoint.report.campaigns.stats import Tally, as_json
from killpoint.report.campaigns.summary import short_summary, summary_table
from killpoint.report.formatting import format_speed
from killpoint.sim.faults import Duplicate, Kill, PartialBroadcast
from killpoint.sim.record import FailoverTime, Record
from killpoint.sim.schedule import Inject
from killpoint.testing.summary import describe_explored

RECORDS = [raft_record(seed=seed, until=1.6, violation=seed == 3) for seed in range(4)]


def tally_of(records: list[Record]) -> Tally:
    tally = Tally()
    for record in records:
        tally.add(record)
    return tally


def messages(tally: Tally) -> list[str]:
    return [doubt.message for doubt in tally.doubts]


def drawn(tally: Tally, width: int) -> str:
    out = StringIO()
    Console(file=out, width=width, color_system=None).print(summary_table(tally))
    return out.getvalue()


def test_counts_are_those_of_the_records() -> None:
    tally = tally_of(RECORDS)
    assert tally.schedules == 4
    assert tally.virtual_seconds == sum(record.ended for record in RECORDS)
    strikes = [strike for record in RECORDS for strike in record.strikes]
    assert sum(sum(phases.values()) for phases in tally.struck.values()) == sum(strike.struck for strike in strikes)
    assert sum(sum(reasons.values()) for reasons in tally.idle.values()) == sum(not strike.struck for strike in strikes)
    assert tally.struck["power-loss"] == {"idle": 4}
    operations = [operation for record in RECORDS for operation in record.history.operations]
    assert tally.operations == {"issue": {outcome: sum(o.outcome.value == outcome for o in operations) for outcome in ("ok", "info")}}
    assert tally.boundaries["after-cas-store"] == 48
    assert tally.properties["NoDuplicates"] == {"valid": 4}
    assert tally.status is Status.INVALID


def test_merging_halves_is_counting_the_whole() -> None:
    left, right = tally_of(RECORDS[:1]), tally_of(RECORDS[1:])
    left.merge(right)
    assert left == tally_of(RECORDS)
    assert right == tally_of(RECORDS[1:])


def test_a_tally_travels_between_processes() -> None:
    tally = tally_of(RECORDS)
    assert msgspec.json.decode(msgspec.json.encode(tally), type=Tally) == tally


def test_two_tallies_share_nothing() -> None:
    first, second = Tally(), Tally()
    first.add(RECORDS[0])
    assert second == Tally()


def test_uninjected_faults_and_unsuccessful_operations_get_doubts() -> None:
    tally = tally_of([record for record in RECORDS if record.failure is None])
    assert messages(tally) == []
    tally.expect(faults=["pause", "kill"], functions=["read"])
    assert messages(tally) == ["pause was never injected: it was never tried.", "No read was ok: it was never called."]
    tally.struck["kill"] = {}
    tally.idle["kill"] = {"over-budget": 1_200}
    tally.operations["issue"] = {"info": 7}
    assert "kill was never injected in 1,200 attempts." in messages(tally)
    assert "No issue was ok of 7." in messages(tally)


def test_roles_and_phases_that_never_occur_get_warnings() -> None:
    tally = Tally()
    tally.expect(aims=["role leader", "role leadr", "phase idling", "kill point send", "kill point sned"])
    tally.merge(tally_of([]))
    for _ in range(25):
        tally.add(next(record for record in RECORDS if record.failure is None))
    assert [warning.partition(",")[0] for warning in messages(tally)] == [
        "The scenario names the role leadr",
        "The scenario names the phase idling",
        "The scenario names the kill point sned",
    ]


def test_an_early_failure_suppresses_coverage_warnings() -> None:
    tally = tally_of(RECORDS)
    assert tally.status is Status.INVALID
    tally.expect(faults=["pause"], functions=["read"])
    assert messages(tally) == []
    tally.idle["pause"] = {"nothing": 1, "run-ended": 3}
    assert messages(tally) == ["pause was never injected in 1 attempt."]
    tally.idle["pause"] = {"run-ended": 3}
    tally.schedules = 300
    assert messages(tally) == ["pause was never injected: it was never tried.", "No read was ok: it was never called."]


def test_every_fault_of_a_schedule_is_in_one_column() -> None:
    """Faults that were due after a violation ended the run have their own column."""
    failed = next(record for record in RECORDS if record.failure is not None)
    ahead = tuple(Inject(90.0 + number, Kill(target="n1")) for number in range(3))
    tally = Tally()
    tally.add(msgspec.structs.replace(failed, schedule=failed.schedule.replace(actions=(*failed.schedule.actions, *ahead))))
    before = tally_of([failed])
    assert tally.idle["kill"]["run-ended"] == before.idle.get("kill", {}).get("run-ended", 0) + 3
    injected = sum(isinstance(action, Inject) for action in failed.schedule.actions) + 3
    counted = [sum(counts.values()) for kinds in (tally.struck, tally.idle) for counts in kinds.values()]
    assert sum(counted) == injected
    text = " ".join(drawn(tally, 100).split())
    assert "run ended: a violation ended the run before the fault was due" in text


def test_in_short_counts_injected_faults_and_successful_operations() -> None:
    tally = Tally(struck={"pause": {}, "kill": {"": 1_000, "leading": 2}}, operations={"read": {"ok": 90, "info": 3}})
    assert tally.in_short == "kill 1,002, pause 0; read 90 of 93 ok"
    assert Tally().in_short == ""


def test_a_tally_of_nothing_is_vacuous() -> None:
    assert messages(Tally()) == ["No schedule was run to its end."]
    assert messages(Tally(schedules=3)) == ["No operation was called."]
    assert "No schedule was run to its end." in drawn(Tally(), 80)


@pytest.mark.parametrize(
    ("statuses", "overall"),
    [
        (["valid", "valid"], Status.VALID),
        (["valid", "unknown"], Status.UNKNOWN),
        (["unknown", "invalid"], Status.INVALID),
        ([], Status.VALID),
    ],
)
def test_the_verdict_over_all_runs(statuses: list[str], overall: Status) -> None:
    verdicts = tuple(Verdict(f"P{place}", Status(status), "why") for place, status in enumerate(statuses))
    tally = tally_of([msgspec.structs.replace(RECORDS[0], verdicts=verdicts)])
    assert tally.status is overall
    assert set(tally.reasons) == {verdict.name for verdict in verdicts if verdict.status is not Status.VALID}


def test_json_has_the_verdict_the_warnings_and_the_counts() -> None:
    tally = tally_of(RECORDS)
    data = json.loads(as_json(tally))
    assert data["verdict"] == "invalid"
    assert data["warnings"] == []
    assert data["struck"] == tally.struck
    assert as_json(tally) == as_json(tally_of(RECORDS))


@pytest.mark.parametrize(
    ("runs", "closing"),
    [
        ([["valid", "valid"], ["valid", "valid"]], "verdict valid 2 of 2 properties held"),
        ([["valid", "valid"], ["unknown", "invalid"]], "verdict invalid 1 of 2 properties failed: P1"),
        ([["unknown", "valid"], ["valid", "valid"]], "verdict unknown none of 2 properties failed, but doubts remain: undecided"),
        ([["invalid"]], "verdict invalid 1 of 1 property failed: P0"),
        ([[]], "verdict valid no property was checked"),
    ],
)
def test_the_closing_line_is_true(runs: list[list[str]], closing: str) -> None:
    records = [
        msgspec.structs.replace(
            RECORDS[0], verdicts=tuple(Verdict(f"P{place}", Status(status), "why") for place, status in enumerate(statuses))
        )
        for statuses in runs
    ]
    assert " ".join(drawn(tally_of(records), 120).splitlines()[-1].split()) == closing


def closing(tally: Tally) -> str:
    return " ".join(drawn(tally, 120).splitlines()[-1].split())


def test_the_verdict_line_of_a_vacuous_campaign_claims_nothing() -> None:
    tally = Tally(schedules=3, operations={"read": {"fail": 4}}, properties={"P": {"valid": 3}})
    assert closing(tally) == "verdict unknown vacuous: no operation was ever ok, so the properties were not tested"
    tally.properties["P"]["invalid"] = 1
    assert closing(tally) == "verdict invalid 1 of 1 property failed: P"


def test_the_verdict_line_points_to_the_warnings() -> None:
    tally = Tally(schedules=3, operations={"read": {"ok": 4}}, properties={"P": {"valid": 3}})
    assert closing(tally) == "verdict valid 1 of 1 property held"
    tally.expect(faults=["kill"])
    assert closing(tally) == "verdict valid 1 of 1 property held, but not everything was tested (see above)"


def lives(*kinds: str) -> Record:
    """Return a run with these incidents on n1, and none on n2 or the client."""
    events = [Incident(place + 3, 0.1 * place, kind, "n1") for place, kind in enumerate(kinds)]
    history = History([Incident(1, 0.0, "start", "n2"), Incident(2, 0.0, "start", "c1"), *events])
    return msgspec.structs.replace(RECORDS[0], history=history)


def test_a_host_whose_program_had_returned_when_runs_ended_is_named() -> None:
    tally = Tally()
    tally.expect(hosts=["n1", "n2"])
    for record in (lives("start", "exit"), lives("start", "exit", "restart"), lives("start", "exit", "restart", "exit")):
        tally.add(record)
    tally.add(lives("start", "kill"))  # the next one may have been stopped by a violation
    assert tally.absent == {"n1": 2, "n2": 0}
    assert messages(tally)[-1] == "n1 was not running at the end of 2 of 4 runs: its program had returned."
    other = Tally()
    other.add(lives("start", "exit"))
    assert other.absent == {}, "hosts that may end are not named"
    other.merge(tally)
    assert other.absent == tally.absent


def test_the_short_summary_keeps_warnings_and_earlier_unknown_verdicts_beside_a_failure() -> None:
    properties = {"Broken": {"invalid": 1}, "Slow": {"unknown": 2}, "Stopped": {"unknown": 1}}
    reasons = {"Broken": "wrong", "Slow": "timed out", "Stopped": "the run was stopped"}
    tally = Tally(schedules=30, struck={"kill": {}}, operations={"read": {"ok": 1}}, properties=properties, reasons=reasons)
    console = Console(width=140, color_system=None)
    with console.capture() as printed:
        console.print(short_summary(tally))
    assert printed.get().splitlines()[2:] == [
        "unknown [undecided]: Slow: timed out.  Remove the cause to decide 2 of 30 runs.",
        "warning [fault-never-injected]: kill was never injected: it was never tried.  Run more schedules, or remove it from `faults`.",
        "verdict invalid  1 of 3 properties failed: Broken",
    ]


def test_nonzero_columns_are_explained() -> None:
    tally = Tally(schedules=1, struck={"kill": {"no phase": 2}}, idle={"kill": {"over-budget": 1}}, operations={"read": {"ok": 1}})
    text = drawn(tally, 120)
    assert "  over budget: a quorum-safe run may not impair this many hosts" in text.splitlines()[5]
    assert not any(word in text for word in ("no effect:", "not reached:", "info:", "no phase"))
    tally.operations["read"]["info"] = 1
    assert "  info: the client did not learn whether the operation took effect" in drawn(tally, 120)


def test_a_property_that_is_given_twice_is_counted_once_by_its_worst_verdict() -> None:
    verdicts = (Verdict("Twice", Status.VALID, ""), Verdict("Twice", Status.INVALID, "worst"), Verdict("Twice", Status.UNKNOWN, "x"))
    tally = tally_of([msgspec.structs.replace(RECORDS[0], verdicts=verdicts)])
    assert tally.properties == {"Twice": {"invalid": 1}}
    assert tally.reasons == {"Twice": "worst"}


def test_a_campaign_without_a_successful_operation_is_not_valid() -> None:
    tally = Tally(schedules=3, operations={"read": {"fail": 1_200}, "write": {}}, properties={"P": {"valid": 3}})
    assert tally.status is Status.UNKNOWN
    assert messages(tally)[0] == ("The system never served a client: none of 1,200 operations was ok, so nothing was tested.")
    tally.properties["P"]["invalid"] = 1
    assert tally.status is Status.INVALID
    tally.operations["write"]["ok"] = 1
    assert tally.dead is None


@pytest.mark.parametrize("width", [80, 120])
def test_the_table_fits_the_terminal_and_says_everything(width: int) -> None:
    tally = tally_of(RECORDS)
    tally.idle["clock-jump"] = {"nothing": 2}
    tally.expect(faults=["clock-jump"])
    tally.wall_seconds = 2.0
    text = drawn(tally, width)
    assert all(len(line) <= width for line in text.splitlines())
    flat = " ".join(text.split())
    for words in (
        "civictrust 4 schedules",
        "power-loss",
        "in phase effect budget reached",
        "issue",
        "after-cas-store 48",
        "NoDuplicates",
    ):
        assert words in flat
    assert "warning [fault-never-injected]: clock-jump was never injected in 2 attempts." in text
    assert "verdict invalid 1 of 2 properties failed: " in flat
    assert "no order of the operations explains it" in flat
    assert "times real time" in flat
    tally.wall_seconds = 3 * tally.virtual_seconds
    assert "times real time" not in " ".join(drawn(tally, width).split())


@pytest.mark.parametrize(("schedules", "seconds", "text"), [(25, 2.0, "12.5 schedules/s"), (2, 50.0, "25.0 s per schedule")])
def test_a_slow_speed_is_shown_as_seconds_per_schedule(schedules, seconds, text):
    assert format_speed(schedules, seconds) == text


def test_a_wide_terminal_puts_operations_and_properties_side_by_side() -> None:
    tally = tally_of(RECORDS)
    assert any("operation" in line and "property" in line for line in drawn(tally, 120).splitlines())


def test_a_note_explains_properties_checked_in_fewer_runs() -> None:
    tally = Tally(schedules=2, properties={"NoCrash": {"valid": 2}, "Converges": {"valid": 1}})
    assert "fewer verdicts than runs" in drawn(tally, 120)
    tally.properties["Converges"] = {"valid": 1, "unknown": 1}
    assert "in fewer runs" not in drawn(tally, 120)


def test_the_kinds_beyond_the_mix_are_named() -> None:
    struck = {"duplicate": {"idle": 3}, "partial-broadcast": {}, "slow-disk": {}, "kill": {}}
    nemeses = {"late-messages": 3, "partial-broadcasts": 1}
    tally = Tally(schedules=30, struck=struck, ineffective={"duplicate": 3}, nemeses=nemeses, operations={"read": {"ok": 1}})
    tally.merge(Tally(mix=["kill", "slow-disk"]))
    assert tally.background_kinds == [Duplicate.kind(), PartialBroadcast.kind()]
    assert messages(tally) == [
        "kill was never injected: it was never tried.",
        "slow-disk was never injected: it was never tried.",
    ]
    assert "mix: duplicate, partial-broadcast.  To turn off those of the default nemeses, set `extra_faults = False`" in drawn(tally, 200)
    tally.merge(Tally(has_chosen_nemeses=True))
    assert "duplicate was injected 3 times, but never changed anything." in messages(tally)


def test_a_split_counts_as_a_partition_and_the_end_of_a_fault_as_no_fault() -> None:
    struck = {"split": {}, "heal": {}, "delay": {}}
    assert Tally(struck=struck, nemeses={"any": 1}, mix=["partition"]).background_kinds == ["delay"]
    assert Tally(struck=struck, nemeses={"any": 1}, mix=["kill"]).background_kinds == ["delay", "split"]


@pytest.mark.parametrize(("kind", "is_mentioned"), [("kill", True), ("power-loss", True), ("pause", False)])
def test_a_missing_failover_is_mentioned_only_with_kills(kind, is_mentioned):
    tally = Tally(schedules=1, struck={kind: {"no phase": 1}}, failover=FailoverTime(role="", seconds=None, calm=1.0))
    assert ("No failover" in drawn(tally, 120)) is is_mentioned


def test_a_pass_counts_its_exceptions_and_an_unknown_verdict_lists_them():
    for verdict, expected in (("valid", "; 2 exceptions failed nothing"), ("unknown", "Logged: KeyError (2 times)")):
        tally = Tally(schedules=1, properties={"P": {verdict: 1}}, reasons={"P": "slow"}, errors={"logged": {"KeyError": 2}})
        tally.operations["read"] = {"ok": 1}
        out = StringIO()
        Console(file=out, width=200).print(short_summary(tally))
        assert expected in out.getvalue()


def test_a_pass_shows_all_checks_with_the_users_own_first():
    own = [f"balance_of_account_{number}_is_positive" for number in range(8)]
    judged = dict.fromkeys(["NoCrash", "Linearizable(Register)", *own], Judged(1, "run"))
    _, line = describe_explored([("test", {"summary": "", "checked": describe_judged(judged)})], is_verbose=False)
    assert line.startswith(f"    Checked: {own[0]} (1 run)")
    assert line.endswith("Linearizable(Register) (1 run)")
