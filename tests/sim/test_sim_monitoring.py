"""An error in a property or specification is reported on one line, with the user's source location."""

import re
from typing import ClassVar

import pytest
from sim_worlds import call, idle, open_world

from killpoint.properties import Linearizable, Specification, UniqueIds
from killpoint.properties.history import Complete, Incident, Invoke, Observe, Outcome
from killpoint.properties.specification import SpecificationError
from killpoint.properties.verdict import Status, Verdict, verdict_of
from killpoint.sim.recording.monitoring import PropertyError, verdict_after_stop
from killpoint.sim.scenario import Scenario, operation
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run

FINE = Verdict("Broken", Status.VALID, "fine")


class Sound:
    def feed(self, event):
        return None

    def finish(self):
        return FINE


class FailsOnCall(Sound):
    def feed(self, event):
        if getattr(event, "function", "") == "ask":
            return {}["missing"]
        return None


class FailsAtTheEnd(Sound):
    def finish(self):
        return 1 // 0


class SaysNothing(Sound):
    def finish(self):
        pass


class SaysTrue(Sound):
    def feed(self, event):
        return isinstance(event, Incident) or None


class SaysItHolds(Sound):
    def feed(self, event):
        return FINE


class Counting(Sound):
    kinds = (Invoke,)

    def __init__(self):
        self.given = []

    def feed(self, event):
        self.given.append(type(event))


class CountingMore(Counting):
    def feed(self, event):
        super().feed(event)


class CountingForItself(Counting):
    kinds = ("small", "large")

    def feed(self, event):
        super().feed(event)


class NoMonitor:
    def feed(self, event):
        return None


class Property:
    name = "Broken"

    def __init__(self, monitor):
        self.monitor = monitor

    def start(self):
        return self.monitor()


class Asked(Scenario):
    hosts: ClassVar = {"n1": idle}

    @operation()
    async def ask(self, client):
        return 7


def judged_by(*properties):
    kind = type("Judged", (Asked,), {"properties": properties})
    return run(Schedule(scenario="Judged", seed=1, actions=(call(0.1, "c1", "ask"),)), kind)


def line(function, down=1):
    return f"{__file__}:{function.__code__.co_firstlineno + down} in {function.__name__}"


def refuses(*properties):
    with pytest.raises(PropertyError) as refused:
        judged_by(*properties)
    return str(refused.value)


def test_an_exception_in_feed_names_property_line_and_event():
    assert refuses(Property(FailsOnCall)) == (
        f"the property Broken failed to check the run: KeyError: 'missing' ({line(FailsOnCall.feed, 2)}), "
        "when it was fed the invocation ask() of c1 (event 5, at 0.100000 s)"
    )


def test_an_exception_in_feed_writes_several_arguments_as_evidence_does():
    class Pair(Asked):
        properties = (Property(FailsOnCall),)

        @operation(key=["x"], value=[4])
        async def ask(self, client, key, value):
            return None

    with pytest.raises(PropertyError, match=r"the invocation ask\('x', 4\) of c1"):
        run(Schedule(scenario="Pair", seed=1, actions=(call(0.1, "c1", "ask", key="x", value=4),)), Pair)


def test_an_exception_in_finish_says_that_it_was_at_the_end():
    told = refuses(Property(FailsAtTheEnd))
    assert "ZeroDivisionError: " in told
    assert f" by zero ({line(FailsAtTheEnd.finish)}), at the end, after" in told


@pytest.mark.parametrize(
    ("monitor", "words"),
    [
        (SaysNothing, r"finish\(\) of the property Broken returned None .*in SaysNothing.finish\): it must return a Verdict"),
        (SaysTrue, r"feed\(\) of the property Broken returned True .*in SaysTrue.feed\), after the incident start of n1 \(event 1"),
        (SaysItHolds, r"feed\(\) of the property Broken returned a verdict that is valid .* it must return an invalid Verdict"),
        (NoMonitor, r"start\(\) of the property Broken returned <.*NoMonitor.*it must return a monitor, with feed\(\) and finish\(\)"),
        (lambda: Sound, r"start\(\) of the property Broken returned the class Sound"),
        (lambda: 1 // 0, r"the property Broken cannot start: ZeroDivisionError"),
    ],
)
def test_an_invalid_verdict_or_monitor_is_reported(monitor, words):
    assert re.match(words, refuses(Property(monitor)))


class Broken(Specification):
    @property
    def initial(self):
        return 0

    def step(self, state, call):
        return call.result["key"]


def test_an_exception_in_a_specification_names_its_line_and_the_call():
    told = refuses(Linearizable(Broken()))
    assert "Broken.step failed, asked for ask() -> 7 in the state 0: " in told
    assert f"TypeError: 'int' object is not subscriptable ({line(Broken.step)}), when it was fed the completion" in told
    assert told.count(line(Broken.step)) == 1


def test_an_unknown_operation_is_reported_with_its_property():
    class Deaf(Broken):
        def step(self, state, call):
            raise SpecificationError("I know nothing")

    assert refuses(Linearizable(Deaf())).startswith("the property Linearizable(Deaf) failed to check the run: I know nothing (")


@pytest.mark.parametrize(("given", "words"), [(Broken, "not its class: Broken()"), ("register", "'register'")])
def test_linearizable_of_a_class_is_refused_where_it_is_written(given, words):
    with pytest.raises(SpecificationError, match=re.escape(words)):
        Linearizable(given)


def test_a_monitor_that_was_added_by_hand_is_known_by_its_class():
    with open_world(idle, boot=False) as world:
        world.event_log.monitors = [SaysTrue()]
        with pytest.raises(PropertyError, match="of the property SaysTrue returned True"):
            world.boot()


@pytest.mark.parametrize(("ids", "status"), [((1, 1), Status.INVALID), ((1, 2), Status.UNKNOWN)])
def test_a_periodic_monitor_reports_when_another_stops_the_run(ids: tuple[int, int], status: Status) -> None:
    prop = UniqueIds()
    monitor = prop.start()
    for place, number in enumerate(ids):
        assert monitor.feed(Invoke(2 * place, 0.0, "c1", place, "generate")) is None
        assert monitor.feed(Complete(2 * place + 1, 0.0, "c1", place, Outcome.OK, number)) is None
    assert verdict_after_stop(prop, monitor).status is status
    assert verdict_after_stop(prop, Sound()).status is Status.UNKNOWN


@pytest.mark.parametrize("kind", [Counting, CountingMore, CountingForItself])
def test_a_monitor_gets_only_its_declared_event_kinds(kind):
    invoke, incident = Invoke(0, 0.0, "c1", 0, "ask"), Incident(1, 0.5, "calm")

    class Counted:
        name = "Counted"

        def start(self):
            return monitors[-1]

    monitors = [kind()]
    with open_world(idle) as world:
        world.event_log.monitors = monitors
        world.event_log.record(invoke)
        world.event_log.record(incident)
    assert {*monitors[0].given} == ({Invoke} if kind is Counting else {Invoke, Incident})
    monitors.append(kind())
    assert verdict_of(Counted(), [invoke, incident]) == FINE
    assert monitors[1].given == monitors[0].given


class Roles(Sound):
    observations = ("role", "term")

    def __init__(self):
        self.given = []

    def feed(self, event):
        self.given.append(event)


class Own(Roles):
    """Uses that attribute name for its own state."""

    observations = ()


class All(Roles):
    def feed(self, event):
        super().feed(event)


@pytest.mark.parametrize(("kind", "seen"), [(Roles, [0, 1, 3]), (Own, [0, 1, 2, 3]), (All, [0, 1, 2, 3])])
def test_a_monitor_gets_only_its_declared_observations(kind, seen):
    told = [{"term": 3}, {"phase": "idle"}, {"phase": "election", "role": "leader"}]
    events = [Incident(0, 0.0, "calm"), *(Observe(place, 0.1, "n1", 1, values) for place, values in enumerate(told, 1))]
    prop = Property(kind)
    monitor = prop.start()
    prop.monitor = lambda: monitor
    with open_world(idle) as world:
        world.event_log.monitors = [monitor]
        for event in events:
            world.event_log.record(event)
    assert [event.index for event in monitor.given] == seen
    monitor.given.clear()
    verdict_of(prop, events)
    assert [event.index for event in monitor.given] == seen
