"""A server that starts processes is refused with advice for that server."""

import gc

import pytest

from killpoint import app
from killpoint.sim.world import World


def run(program):
    world = World({"web": program}, trace=True)
    world.boot()
    world.advance(1)
    return [event.detail for event in world.event_log.trace if event.kind == "crash"]


@pytest.mark.smoke
@pytest.mark.slow
def test_gunicorn_exits_with_the_advice_in_its_last_output():
    pytest.importorskip("gunicorn")
    [crash] = run(app("gunicorn", args=["wsgiref.simple_server:demo_app"]))
    assert crash["error"] == "SystemExit"
    assert "process=True" in crash["output"][-1]


def test_a_callback_of_the_garbage_collector_does_not_outlive_its_host():
    calls = []
    assert run(lambda host: gc.callbacks.append(lambda *_: calls.append(host))) == []
    gc.collect(0)
    assert calls == []
