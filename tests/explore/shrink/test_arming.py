"""Arming a fault late lowers its ordinal without changing the run."""

from killpoint import Boundary, Call, Host, Inject, Scenario, Schedule, operation
from killpoint.explore.shrink.arming import arm_late
from killpoint.sim.faults import Kill, SlowDisk
from killpoint.sim.session import run


async def keeper(host: Host) -> None:
    """Make each message durable, in three steps that take no time."""
    while True:
        message = await host.receive()
        await host.disk.append("log", message.body)
        await host.disk.fsync("log")
        await host.disk.fsync_directory()
        message.reply("kept")


class Keeping(Scenario):
    hosts = dict.fromkeys(("keeper",), keeper)
    clients = 1
    tolerates = 1

    @operation()
    async def keep(self, client):
        await client.request("keeper", b"x", timeout=0.1)


CALLS = tuple(Call(at, "c1", "keep") for at in (0.1, 0.2, 0.3, 0.4))


def at_hit(ordinal):
    fault = Inject(0.0, Kill(target="keeper", duration=0.05), Boundary("keeper", "disk", ordinal))
    return Schedule(Keeping.label(), 1, actions=(fault, *CALLS))


def test_a_fault_that_is_armed_late_is_injected_at_the_same_hit():
    for ordinal, left in ((7, 1), (8, 2), (9, 3)):
        early = run(at_hit(ordinal), Keeping)
        late = arm_late(early.schedule, Keeping, early.strikes)
        (fault,) = (action for action in late.actions if isinstance(action, Inject))
        assert (fault.boundary.ordinal, 0.3 < fault.at < early.strikes[0].time) == (left, True)
        assert run(late, Keeping).history.operations == early.history.operations


def test_earlier_actions_can_then_be_deleted():
    early = run(at_hit(8), Keeping)
    late = arm_late(early.schedule, Keeping, early.strikes)
    rest = run(late.replace(actions=late.actions[2:]), Keeping)
    assert (rest.strikes[0].struck, rest.strikes[0].time) == (True, early.strikes[0].time)


def test_a_fault_that_is_overdue_waits_for_the_next_hit():
    """Of three faults that are due at one hit, the third fires two hits later, when its count is negative."""
    slow = tuple(Inject(0.0, SlowDisk(target="keeper", seconds=0.001), Boundary("keeper", "disk", 2)) for _ in range(3))
    early = run(Schedule(Keeping.label(), 1, actions=(*slow, *CALLS)), Keeping)
    late = arm_late(early.schedule, Keeping, early.strikes)
    assert min(action.boundary.ordinal for action in late.actions if isinstance(action, Inject)) == 1
    assert [strike.time for strike in run(late, Keeping).strikes] == [strike.time for strike in early.strikes]


def test_a_fault_that_was_never_injected_is_unchanged():
    record = run(at_hit(90), Keeping)
    assert arm_late(record.schedule, Keeping, record.strikes) == record.schedule
