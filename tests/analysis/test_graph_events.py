"""The history graph has the event classes that monitors get, with the attributes of trace events."""

from typing import ClassVar

import pytest

from killpoint import Scenario, faults, operation
from killpoint.properties import Complete, Incident, Invoke, Observe, Violation, graph_property
from killpoint.properties.graph import events_of, graph_of
from killpoint.run import Run
from killpoint.sim.faults import Kill
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run


async def counter(host):
    while True:
        message = await host.receive()
        host.observe(size=1)
        message.reply(1)


class Counter(Scenario):
    hosts: ClassVar = {"n1": counter}
    faults = faults.kills()
    tolerates = 1

    @operation()
    async def ask(self, client):
        return await client.request("n1", "ask", timeout=1.0)


@pytest.fixture(scope="module")
def finished() -> Run:
    actions = (Call(0.1, "c1", "ask"), Inject(0.5, Kill(target="n1", duration=0.1)))
    return Run(run(Schedule("Counter", 0, actions=actions), Counter, trace=True), Counter)


@pytest.fixture(params=["history", "trace"])
def graph(request, finished):
    return finished.graph if request.param == "trace" else graph_of(finished.history, events=True)


@pytest.mark.parametrize("kind", [Invoke, Complete, Observe, Incident])
def test_events_equal_those_of_the_history(finished, graph, kind):
    def select(events):
        # A trace adds the effect of a fault to the details of its strike.
        return [event for event in events if isinstance(event, kind) and getattr(event, "kind", "") != "strike"]

    assert select(events_of(graph)) == select(finished.history) != []


def test_events_have_the_attributes_of_a_trace(graph):
    by_kind = {event.kind: event for event in events_of(graph)}
    invoke, complete, observe = by_kind["invoke"], by_kind["complete"], by_kind["observe"]
    assert (invoke.host, invoke.cause, invoke.detail["function"]) == ("c1", None, "ask")
    assert (complete.host, complete.cause, complete.detail["result"]) == ("c1", invoke.index, 1)
    assert (observe.host, observe.cause, observe.detail) == ("n1", None, {"size": 1})
    assert by_kind["kill"].detail["mode"] == "process"


def test_the_graph_of_a_run_keeps_every_attribute_of_its_trace(finished):
    def attributes(event):
        return event.index, event.time, event.kind, event.host, event.cause, event.detail

    assert list(map(attributes, events_of(finished.graph))) == list(map(attributes, finished.trace))


def test_a_property_that_matches_on_the_class_sees_its_events(graph):
    @graph_property(events=True)
    def stays_empty(graph):
        for event in events_of(graph):
            match event:
                case Observe(values={"size": 1}):
                    yield Violation("it grew", event)

    assert stays_empty(graph).reason == "it grew"
