"""Each condition of a trigger moves its fault to the documented event."""

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, Trigger, Unknown, operation
from killpoint.faults import Pause, SlowDisk
from killpoint.sim.session import run


async def talk(host):
    """Send one message each second from second 1 on, and become the leader before the fifth."""
    for number, word in enumerate(["beat", "beat", "vote", "beat", "commit", "beat"], 1):
        await trio.sleep(1)
        host.observe(role="leader" if number >= 5 else "follower")
        host.send("b", (word,))
    await trio.sleep_forever()


async def listen(host):
    while True:
        await host.receive()


class Trio(Scenario):
    hosts = {"a": talk, "b": listen, "c": listen}  # noqa: RUF012
    roles = ("leader",)
    check_hangs = False
    calm = 0.1

    @operation(is_ok=[True])
    async def ask(self, client, is_ok):
        if not is_ok:
            raise Unknown


def follow(event="send", host="any", *, fault=None, **conditions):
    return Inject(0.5, fault or SlowDisk(target="any", duration=0.1), Trigger(host, event, **{"within": 20.0} | conditions))


def play(*actions):
    return run(Schedule("Trio", 0, actions, budget="unlimited"), Trio)


def list_times(*actions):
    return [round(strike.time, 1) for strike in play(*actions).strikes if strike.struck]


@pytest.mark.parametrize(
    ("conditions", "time"),
    [
        ({}, 1),
        ({"ordinal": 2}, 2),
        ({"ordinal": 2, "distinct": True}, 3),
        ({"after": 2.0}, 3),
        ({"after": 1.0, "quiet": 1.5}, 3),
        ({"host": "leader"}, 5),
        ({"host": "b"}, 20.5),
        ({"event": "role", "after": 1.0}, 5),
        ({"delay": 2.5}, 3.5),
        ({"delay": 2.5, "effects": 2}, 3),
        ({"delay": 2.5, "within": 1.0}, 3.5),
    ],
)
def test_a_condition_chooses_the_event(conditions, time):
    assert list_times(follow(**conditions)) == [time]


@pytest.mark.parametrize(("conditions", "time"), [({}, 4), ({"novel": True}, 5)])
def test_a_novel_message_has_a_kind_that_was_not_seen_before_the_first_fault(conditions, time):
    assert list_times(follow(ordinal=3), follow(**conditions)) == [3, time]


@pytest.mark.parametrize(("target", "time"), [("a", 2), ("c", 21)])
def test_again_counts_only_the_events_of_the_previous_target(target, time):
    assert list_times(follow(fault=SlowDisk(target=target, duration=0.1)), follow(again=True)) == [1, time]


@pytest.mark.parametrize(("first", "time"), [(True, 3), (False, 5)])
def test_served_counts_only_successful_calls(first, time):
    calls = Call(2.5, "c1", "ask", {"is_ok": first}), Call(4.5, "c1", "ask", {"is_ok": True})
    assert list_times(follow(served=1), *calls) == [time]


@pytest.mark.parametrize(("aim", "target"), [("host", "b"), ("peer", "a"), ("other", "c")])
def test_the_aim_chooses_the_target(aim, target):
    assert [play(follow("deliver", aim=aim, ordinal=ordinal)).strikes[0].hosts for ordinal in (1, 2)] == [(target,)] * 2


@pytest.mark.parametrize(("replaces", "seconds"), [(False, 9), (True, 1)])
@pytest.mark.parametrize("conditions", [{}, {"event": "time", "within": 1.0}])
def test_a_fault_ends_the_earlier_ones_only_if_it_replaces_them(conditions, replaces, seconds):
    pause = play(
        follow(fault=Pause(target="c", duration=9.0)), follow(replaces=replaces, **conditions), Call(11, "c1", "ask", {"is_ok": True})
    ).strikes[0]
    assert round(pause.ended - pause.time, 1) == seconds
