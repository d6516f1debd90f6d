"""Judging that takes long says what is being judged, how far it is, and what would help; and it ends."""

from __future__ import annotations

import signal
from itertools import pairwise
from typing import ClassVar

import pytest
from explore_scenarios import OneServer

from killpoint.explore.campaign.check_timeout import Patience, listening, longest
from killpoint.explore.campaign.sampling_timer import ticking
from killpoint.explore.generate import crossings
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
from killpoint.properties._support.interruption import watching
from killpoint.properties.consistency import SequentiallyConsistent
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import run


class Notes(Specification):
    """Keys with values, as a beginner would specify them."""

    initial = ()

    def step(self, state, call):
        notes = dict(state)
        if call.function == "write":
            notes[call.argument[0]] = call.argument[1]
        elif call.known and notes.get(call.argument) != call.result:
            return Refusal("{} holds another note", call.argument)
        return tuple(sorted(notes.items()))


def crashed_writes(number):
    """Writes of which nobody knows whether they happened, then a reader who sees them in an order that cannot be."""
    events = [Invoke(n, n / 100, f"w{n}", n, "write", ("ab"[n % 2], n)) for n in range(1, number + 1)]
    for n, value in enumerate((2, 4, 2, 6, 4, 2), number + 1):
        events.append(Invoke(2 * n, n / 100, "r", n, "read", "a"))
        events.append(Complete(2 * n + 1, n / 100, "r", n, Outcome.OK, value))
    return History(events)


def impatient(tell=lambda _line: None, **limits):
    """One whose clock runs three seconds on whenever it is looked at."""
    clock = iter(range(0, 10**9, 3))
    return Patience(tell, clock=lambda: next(clock), **limits)


@pytest.fixture
def told():
    """What is told."""
    lines = []
    with listening(impatient(lines.append)):
        yield lines


def test_a_long_search_says_what_it_judges_and_what_would_help(told):
    Linearizable(Notes(), budget=3000).judge(crashed_writes(10).operations)
    assert told
    assert told[0].startswith("judging for 6 s: 16 operations by Notes; ")
    assert "it may help to give Notes a method `partition` (if it has parts, such as keys), `pure` (for reads), `may_enable`" in told[0]


def test_it_is_told_again_every_ten_seconds(told):
    Linearizable(Notes(), budget=200_000).judge(crashed_writes(14).operations)
    seconds = [int(line.split()[2]) for line in told]
    assert len(seconds) > 3
    assert all(8 <= later - earlier <= 12 for earlier, later in pairwise(seconds[1:]))


def test_nothing_is_told_of_what_is_decided_soon(told):
    history = History([Invoke(1, 0.0, "a", 1, "put", ("x", 1)), Complete(2, 0.1, "a", 1, Outcome.OK)])
    Linearizable(KeyValue()).judge(history.operations)
    assert told == []


def test_whoever_orders_operations_of_each_process_only_says_so(told):
    SequentiallyConsistent(Notes(), budget=30_000).judge(crashed_writes(14).operations)
    assert any("operations by Notes, in any order that each process allows; " in line for line in told)


def test_a_search_without_a_limit_of_its_own_is_ended():
    with listening(impatient(limit=60.0)):
        verdict = Linearizable(Notes(), budget=None).judge(crashed_writes(30).operations)
    assert verdict.status == "unknown", verdict
    assert verdict.reason.startswith("not decided within 60 s, which depends on the machine (KILLPOINT_JUDGING sets another limit): ")


class Endless:
    """A property whose author forgot to end a loop."""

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


def test_a_property_that_does_not_end_is_unknown_and_the_others_are_judged():
    lines = []
    patience = impatient(lines.append, limit=20.0)
    with listening(patience), ticking(patience.look):
        record = run(Schedule(scenario="Patient", seed=1), Patient)
    assert {verdict.name: verdict.status.value for verdict in record.verdicts} == {
        "NoCrash": "valid",
        "Endless": "unknown",
        "Linearizable(Notes)": "valid",
    }
    assert lines[0].startswith("judging for 6 s: the property Endless, ")
    assert signal.getsignal(signal.SIGALRM) is signal.SIG_DFL
    assert signal.getitimer(signal.ITIMER_REAL) == (0.0, 0.0)


class Stuck:
    """A property that does not come back from the first operation that ends."""

    name = "Stuck"
    kinds = (Complete,)

    def start(self):
        return self

    def feed(self, event):
        while True:
            pass

    def finish(self):
        return Verdict(self.name, Status.VALID, "it came back")


class Feeding(OneServer):
    properties: ClassVar = [Stuck(), Linearizable(Register()), Progress()]
    liveness: ClassVar = [Stuck()]
    survives_outages = True


@pytest.mark.parametrize("stopped", [False, True])
def test_a_property_that_does_not_come_back_from_an_event_is_unknown_and_the_run_goes_on(stopped, monkeypatch):
    monkeypatch.setattr(watching, "stop", lambda: stopped)
    patience = Patience(lambda _line: None, limit=float("inf") if stopped else 0.3)
    schedule = Schedule("Feeding", 1, (Call(0.1, "c1", "write", {"value": 1}), Call(0.2, "c1", "read")), budget="unlimited")
    with listening(patience), ticking(patience.look):
        record = run(schedule, Feeding)
    assert [(verdict.name, verdict.status.value) for verdict in record.verdicts] == [
        ("NoCrash", "valid"),
        ("Stuck", "unknown"),
        ("Linearizable(Register)", "valid"),
        ("Progress", "valid"),
        ("Stuck", "unknown"),
    ]
    assert record.verdicts[1].reason.startswith("not decided when it was stopped, after 1 s" if stopped else "not decided within 0.3 s")
    assert len(record.history.operations) == 2


def test_who_asks_to_stop_does_not_wait_for_what_is_judged(monkeypatch):
    monkeypatch.setattr(watching, "stop", lambda: True)
    patience = impatient()
    with listening(patience), ticking(patience.look):
        record = run(Schedule(scenario="Patient", seed=1), Patient)
    assert record.verdicts[1].reason == "not decided when it was stopped, after 3 s"


def test_somebody_elses_alarm_is_left_alone():
    def theirs(_number, _frame):
        """What another library does with it."""

    before = signal.signal(signal.SIGALRM, theirs)
    try:
        with ticking(impatient().look):
            assert signal.getsignal(signal.SIGALRM) is theirs
            assert signal.getitimer(signal.ITIMER_REAL) == (0.0, 0.0)
    finally:
        signal.signal(signal.SIGALRM, before)


def test_looking_for_places_to_strike_judges_nothing():
    assert crossings(Patient) == crossings(OneServer)


@pytest.mark.parametrize(("given", "seconds"), [("", 60.0), ("2.5", 2.5), ("0", float("inf"))])
def test_the_limit_can_be_set(given, seconds, monkeypatch):
    monkeypatch.setenv("KILLPOINT_JUDGING", given)
    assert longest() == seconds
