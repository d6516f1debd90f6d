"""Deliveries that are late, duplicated or across a pause stay visible in the explanation and in the diagram."""

from pathlib import Path
from typing import ClassVar

import pytest
import trio
from browser import asked, needs_browser

from killpoint import Inject, Run, Scenario, Schedule, faults
from killpoint.report.messages import arrows
from killpoint.sim.schedule import MessageNoise, Noise
from killpoint.sim.session import run

BEAT = 0.125


async def beats(host):
    while True:
        host.send("n2", "beat")
        await trio.sleep(BEAT)


async def counts(host):
    host.observe(role="starting")
    for _ in range(200):
        await host.receive()
        await host.disk.exists("file")
    raise ValueError


class Beats(Scenario):
    """All heartbeats have the same body."""

    hosts: ClassVar = {"n1": beats, "n2": counts}
    tolerates = 1
    calm = 60.0


def beating(*actions, noise=None, **override):
    overrides = (MessageNoise("n1", "n2", 1, 8 * BEAT, 0, **override),) if override else ()
    return Run(run(Schedule("beats", seed=1, actions=actions, overrides=overrides, noise=noise or Noise()), Beats, trace=True), Beats)


def pause(seconds):
    return Inject(1.0005, faults.Pause(target="n2", duration=seconds))


def marks(found):
    return [arrow.describe_irregular() for arrow in arrows(found.trace) if arrow.irregular]


@pytest.mark.medium
@pytest.mark.parametrize(
    ("found", "mark"),
    [
        (lambda: beating(delay=0.002), "late: 0.003 s after it was sent"),
        (lambda: beating(duplicate=0.01), "duplicate: 0.011 s after it was sent"),
        (lambda: beating(pause(0.1)), "across a pause: 0.1005 s after it was sent"),
    ],
)
def test_one_irregular_heartbeat_long_before_the_violation_has_its_own_line(found, mark):
    failed = found()
    assert marks(failed) == [mark]
    assert f"n1's beat ({mark})" in str(failed.explain())
    assert mark in str(failed.explain(limit=5))


def test_ordinary_jitter_is_not_late_and_a_link_that_is_always_slow_is():
    assert len(marks(beating(Inject(9.0, faults.Pause(target="n1", duration=0.01)), noise=Noise(latency=2.0)))) <= 2
    assert len(marks(beating(Inject(0.0, faults.Delay(target="n1", seconds=0.05, duration=100.0))))) == 9


@pytest.mark.medium
def test_many_irregular_deliveries_do_not_fill_the_story():
    failed = beating(pause(7.0), Inject(9.0, faults.Pause(target="n1", duration=0.01)))
    assert len(marks(failed)) == 57
    assert 0 < str(failed.explain()).count("(across a pause") < 15


@pytest.mark.slow
@needs_browser
def test_the_diagram_draws_and_labels_an_irregular_heartbeat_among_folded_ones(tmp_path: Path):
    script = """
        document.querySelector(".scroll").scrollTop = 0;
        dispatchEvent(new Event("beforeprint"));
        const count = (selector) => document.querySelectorAll(selector).length;
        return { label: text("text.irregular"), arrows: count(".chunks path.i:not(.r)"), folds: count(".fold") };
    """
    found = asked(beating(delay=0.05).timeline().html(), script, tmp_path)
    assert found == {"label": "beat late: 0.051 s", "arrows": 1, "folds": 2}
