"""A cancellation stops one operation at an await, and the client lives on."""

import asyncio

import pytest
import trio

from killpoint import Scenario, faults, operation
from killpoint.sim.codec import ScheduleError, decode, encode
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run


def three_steps(library, steps):
    async def idle(host):
        await library.sleep(1000)

    class Steps(Scenario):
        hosts = {"srv": idle}  # noqa: RUF012
        loop = library.__name__
        check_hangs = False  # probes would add calls to the counts

        @operation()
        async def walk(self, client):
            done = 0
            try:
                while done < 3:
                    await library.sleep(0.01)
                    done += 1
            finally:
                steps.append(done)
            return done

    return Steps


def two_calls(fault):
    return Schedule("steps", 0, (Inject(0.0, fault), Call(0.1, "c1", "walk"), Call(0.2, "c1", "walk")))


@pytest.mark.parametrize("library", [asyncio, trio])
@pytest.mark.parametrize(
    ("awaits", "after", "expected"), [(1, 0, [0, 3]), (3, 0, [2, 3]), (5, 0, [3, 1]), (1, 0.015, [1, 3]), (7, 0, [3, 3])]
)
def test_the_chosen_await_is_cancelled_and_the_client_lives_on(library, awaits, after, expected):
    steps = []
    record = run(two_calls(faults.Cancellation(awaits=awaits, after=after)), three_steps(library, steps))
    assert steps == expected
    ends = [(str(event.outcome), event.error) for event in record.history if hasattr(event, "outcome")]
    assert ends == [("ok", None) if done == 3 else ("info", "cancelled") for done in expected]
    (strike,) = record.strikes
    assert strike.effect == ("never-reached" if awaits == 7 else "struck")
    assert awaits == 7 or "test_cancellation.py:" in strike.detail


def test_cancellations_are_drawn_only_by_name():
    cast = faults.Cast(("a",))
    assert "cancellation" not in faults.chosen("all", cast).names()
    assert list(faults.chosen("cancellation", cast).names()) == ["cancellation"]


def test_a_cancellation_is_saved_and_validated():
    schedule = two_calls(faults.Cancellation(awaits=4, after=0.001))
    text = encode(schedule)
    assert decode(text.encode(), "file").schedule == schedule
    with pytest.raises(ScheduleError, match="awaits >= 1"):
        decode(text.replace('"awaits": 4', '"awaits": 0').encode(), "file")
