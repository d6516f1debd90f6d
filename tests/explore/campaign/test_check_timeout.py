"""A slow check reports its progress, and ends at its time limit."""

import signal
from itertools import pairwise
from typing import ClassVar

import pytest
from explore_scenarios import OneServer

from killpoint.explore.campaign.check_timeout import CheckTimer, check_time_limit, monitor_checks
from killpoint.explore.campaign.sampling_timer import sample_main_thread
from killpoint.explore.generate import calibrate
from killpoint.explore.support.limits import Limits
from killpoint.properties import (
    Complete,
    History,
    Invoke,
    KeyValue,
    Linearizable,
    Outcome,
    Progress,
    Refusal,
    Register,
    Specification,
    Status,
    Verdict,
)
from killpoint.properties.consistency import SequentiallyConsistent
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import run


class Notes(Specification):
    """A key-value specification as a beginner would write it."""

    initial = ()

    def step(self, state, call):
        notes = dict(state)
        if call.function == "write":
            notes[call.argument[0]] = call.argument[1]
        elif call.known and notes.get(call.argument) != call.result:
            return Refusal("{} holds another note", call.argument)
        return tuple(sorted(notes.items()))


def crashed_writes(number):
    """Return writes with unknown outcomes, followed by reads that see them in an impossible order."""
    events = [Invoke(n, n / 100, f"w{n}", n, "write", ("ab"[n % 2], n)) for n in range(1, number + 1)]
    for n, value in enumerate((2, 4, 2, 6, 4, 2), number + 1):
        events.append(Invoke(2 * n, n / 100, "r", n, "read", "a"))
        events.append(Complete(2 * n + 1, n / 100, "r", n, Outcome.OK, value))
    return History(events)


def impatient(tell=lambda _line: None, **limits):
    """Return a `CheckTimer` whose clock advances three seconds on every reading."""
    clock = iter(range(0, 10**9, 3))
    return CheckTimer(tell, clock=lambda: next(clock), **limits)


@pytest.fixture
def told():
    """Collect the progress lines."""
    lines = []
    with monitor_checks(impatient(lines.append)):
        yield lines


def test_a_long_search_reports_its_progress_with_a_hint(told):
    Linearizable(Notes(), budget=3000).judge(crashed_writes(10).operations)
    assert told
    assert told[0].startswith("checking for 6 s: 16 operations by Notes; ")
    assert "it may help to give Notes a method `partition` (if it has parts, such as keys), `pure` (for reads), `may_enable`" in told[0]


@pytest.mark.smoke
@pytest.mark.slow
def test_progress_is_repeated_every_ten_seconds(told):
    Linearizable(Notes(), budget=200_000).judge(crashed_writes(14).operations)
    seconds = [int(line.split()[2]) for line in told]
    assert len(seconds) > 3
    assert all(8 <= later - earlier <= 12 for earlier, later in pairwise(seconds[1:]))


def test_a_quick_check_reports_no_progress(told):
    history = History([Invoke(1, 0.0, "a", 1, "put", ("x", 1)), Complete(2, 0.1, "a", 1, Outcome.OK)])
    Linearizable(KeyValue()).judge(history.operations)
    assert told == []


@pytest.mark.medium
def test_a_sequential_consistency_search_names_its_model(told):
    SequentiallyConsistent(Notes(), budget=30_000).judge(crashed_writes(14).operations)
    assert any("operations by Notes, in any order that each process allows; " in line for line in told)


@pytest.mark.slow
def test_a_search_without_a_limit_of_its_own_is_ended():
    with monitor_checks(impatient(limit=60.0)):
        verdict = Linearizable(Notes(), budget=None).judge(crashed_writes(30).operations)
    assert verdict.status == "unknown", verdict
    assert verdict.reason.startswith("not decided within 60 s, which depends on the machine (KILLPOINT_JUDGING sets another limit): ")


class Endless:
    """A property with an infinite loop."""

    name = "Endless"
    kinds = ()

    def start(self):
        return self

    def feed(self, event):
        return None

    def finish(self):
        while True:
            pass


class Patient(OneServer):
    properties: ClassVar = [Endless(), Linearizable(Notes())]


@pytest.mark.medium
def test_an_endless_property_is_unknown_and_the_others_are_checked():
    lines = []
    patience = impatient(lines.append, limit=20.0)
    with monitor_checks(patience), sample_main_thread(patience.enforce_limit):
        record = run(Schedule(scenario="Patient", seed=1), Patient)
    assert {verdict.name: verdict.status.value for verdict in record.verdicts} == {
        "NoCrash": "valid",
        "Endless": "unknown",
        "Linearizable(Notes)": "valid",
    }
    assert lines[0].startswith("checking for 6 s: the property Endless, ")
    assert signal.getsignal(signal.SIGALRM) is signal.SIG_DFL
    assert signal.getitimer(signal.ITIMER_REAL) == (0.0, 0.0)


class Stuck:
    """A property that hangs on the first completed operation."""

    name = "Stuck"
    kinds = (Complete,)

    def start(self):
        return self

    def feed(self, event):
        while True:
            pass

    def finish(self):
        return Verdict(self.name, Status.VALID, "it came back")


@pytest.fixture
def limits():
    with Limits() as entered:
        yield entered


class Feeding(OneServer):
    properties: ClassVar = [Stuck(), Linearizable(Register()), Progress()]
    liveness: ClassVar = [Stuck()]
    survives_outages = True


@pytest.mark.slow
@pytest.mark.parametrize("stopped", [False, True])
def test_a_hanging_monitor_is_unknown_and_the_run_continues(stopped, limits):
    if stopped:
        limits.interrupt()
    patience = CheckTimer(lambda _line: None, limit=float("inf") if stopped else 0.3)
    schedule = Schedule("Feeding", 1, (Call(0.1, "c1", "write", {"value": 1}), Call(0.2, "c1", "read")), budget="unlimited")
    with monitor_checks(patience), sample_main_thread(patience.enforce_limit):
        record = run(schedule, Feeding)
    assert [(verdict.name, verdict.status.value) for verdict in record.verdicts] == [
        ("NoCrash", "valid"),
        ("Stuck", "unknown"),
        ("Linearizable(Register)", "valid"),
        ("Progress", "valid"),
        ("Stuck", "unknown"),
    ]
    assert record.verdicts[1].reason.startswith("not decided when it was stopped, after " if stopped else "not decided within 0.3 s")
    assert len(record.history.operations) == 2


def test_a_stop_request_interrupts_the_check(limits):
    limits.interrupt()
    patience = impatient()
    with monitor_checks(patience), sample_main_thread(patience.enforce_limit):
        record = run(Schedule(scenario="Patient", seed=1), Patient)
    assert record.verdicts[1].reason == "not decided when it was stopped, after 3 s"


def test_an_existing_alarm_handler_is_left_alone():
    def theirs(_number, _frame):
        """Stand in for another library's signal handler."""

    before = signal.signal(signal.SIGALRM, theirs)
    try:
        with sample_main_thread(impatient().enforce_limit):
            assert signal.getsignal(signal.SIGALRM) is theirs
            assert signal.getitimer(signal.ITIMER_REAL) == (0.0, 0.0)
    finally:
        signal.signal(signal.SIGALRM, before)


@pytest.mark.medium
def test_calibration_checks_no_properties():
    assert calibrate(Patient).points == calibrate(OneServer).points


@pytest.mark.parametrize(("given", "seconds"), [("", 60.0), ("2.5", 2.5), ("0", float("inf"))])
def test_the_limit_can_be_set(given, seconds, monkeypatch):
    monkeypatch.setenv("KILLPOINT_JUDGING", given)
    assert check_time_limit() == seconds
