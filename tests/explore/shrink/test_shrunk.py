"""Shrunk schedules have few actions, explicit faults instead of noise, and cannot be shrunk further."""

from itertools import pairwise
from pathlib import Path
from typing import ClassVar

import pytest
import trio
from explore_scenarios import Forgetful, OneServer, Rough

from killpoint import Client, Host, faults, operation
from killpoint.explore.calibration import InjectionPoint
from killpoint.explore.shrink import Shrunk, shrink
from killpoint.explore.shrink.denoise import disturb_calls, faults_for, shift_all_actions, shift_one_action, slow_parts
from killpoint.explore.shrink.idle_actions import without_idle
from killpoint.explore.shrink.ordering import load, size
from killpoint.report.text import run_lines
from killpoint.sim import codec
from killpoint.sim.faults import Delay, Kill, Loss, Pause, PowerLoss, SlowDisk
from killpoint.sim.host import Message
from killpoint.sim.record import Record
from killpoint.sim.scenario import Scenario
from killpoint.sim.scenario.schedule_validation import find_unknown_names
from killpoint.sim.schedule import Boundary, Call, DiskNoise, Inject, MessageNoise, Noise, Schedule, TaskNoise
from killpoint.sim.session import run

WRITE, READ = Call(0.1, "c1", "write", {"value": 1}), Call(1.0, "c1", "read")


async def early(host: Host) -> None:
    """Serve reads of data that is not durable yet."""
    value = int(await host.disk.read("value")) if await host.disk.exists("value") else None

    async def keep(message: Message, new: int) -> None:
        await host.disk.write("new", b"%d" % new)
        await host.disk.fsync("new")
        await host.disk.rename("new", "value")
        await host.disk.fsync_directory()
        message.reply("ok")

    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            match message.body:
                case ("read",):
                    message.reply(value)
                case ("write", int(new), _):
                    value = new
                    nursery.start_soon(keep, message, new)


def failing(schedule: Schedule, scenario: type[Scenario]) -> Record:
    record = run(schedule, scenario)
    assert record.failure is not None
    return record


def assert_nothing_is_left_to_shrink(shrunk: Shrunk, scenario: type[Scenario]) -> None:
    """Assert that no action can be removed, and that shrinking again changes nothing."""
    failure = shrunk.record.failure
    assert failure is not None
    assert (shrunk.spent, shrunk.stopped, shrunk.cut_short) == (False, False, False)
    actions = shrunk.schedule.actions
    for place in range(len(actions)):
        fewer = run(shrunk.schedule.replace(actions=actions[:place] + actions[place + 1 :]), scenario)
        assert fewer.failure is None or fewer.failure.signature != failure.signature
    assert shrink(scenario, shrunk.record).schedule == shrunk.schedule


# -- actions without effect ---------------------------------------------------------------------------


def test_actions_without_effect_are_identified() -> None:
    busy = Call(0.1005, "c1", "write", {"value": 2})  # its client waits for an answer
    never = Inject(0.2, Kill(target="n1"), Boundary("n1", "disk:fsync"))
    again = Inject(0.3, Pause(target="n1", duration=0.2))
    record = run(Schedule("it", 1, (WRITE, busy, never, again, Inject(0.35, Pause(target="n1")), READ)), OneServer)
    assert without_idle(record) == (WRITE, again, READ)


@pytest.mark.smoke
@pytest.mark.slow
def test_a_harmless_power_loss_becomes_a_kill_and_idle_faults_are_deleted() -> None:
    idle = Inject(0.3, Kill(target="n1"), Boundary("n1", "disk:fsync"))
    record = failing(Schedule("it", 1, (WRITE, Inject(0.2, PowerLoss(target="n1", keep="all", duration=0.1)), idle, READ)), Forgetful)
    shrunk = shrink(Forgetful, record)
    assert [type(action.fault) for action in shrunk.schedule.actions if isinstance(action, Inject)] == [Kill]
    assert shrunk.actions == 3
    assert_nothing_is_left_to_shrink(shrunk, Forgetful)


async def expiring(host: Host) -> None:
    """Forget the value after six seconds."""
    began, value = trio.current_time(), None
    while True:
        message = await host.receive()
        value = message.body[1] if message.body[0] == "write" else value
        message.reply(value if message.body[0] == "read" and trio.current_time() - began < 6.0 else None)


class Expiring(OneServer):
    """Only the final read can expose the bug."""

    hosts: ClassVar = {"n1": expiring}
    faults = faults.FaultMix()

    @operation(final=True)
    async def read(self, client: Client) -> object:
        return await client.request("n1", ("read",), timeout=1)


@pytest.mark.medium
def test_an_action_that_only_delays_recovery_is_replaced_by_calm_at(tmp_path: Path) -> None:
    idle = Inject(2.5, Kill(target="n1"), Boundary("n1", "disk:fsync"))
    assert run(Schedule("it", 1, (WRITE,)), Expiring).failure is None
    shrunk = shrink(Expiring, failing(Schedule("it", 1, (WRITE, idle)), Expiring))
    assert [type(action) for action in shrunk.schedule.actions] == [Call]
    assert shrunk.schedule.calm_at == 3.5
    assert run_lines(shrunk.record)[-1].split() == ["3.500", "s", "all", "faults", "end"]
    codec.write(tmp_path / "it.json", shrunk.schedule)
    assert run(codec.read(tmp_path / "it.json").schedule, Expiring).digest == shrunk.record.digest
    assert_nothing_is_left_to_shrink(shrunk, Expiring)


# -- noise --------------------------------------------------------------------------------------------


class Early(OneServer):
    """Without disk latency, no client can read a value that a kill then loses."""

    hosts: ClassVar = {"n1": early}
    faults = faults.kills()


@pytest.mark.slow
def test_disk_noise_becomes_a_slow_disk_fault() -> None:
    slow = tuple(DiskNoise("n1", number, 0.013) for number in range(1, 6))
    actions = (WRITE, Call(0.11, "c2", "read"), Inject(0.12, Kill(target="n1", duration=0.1)), Call(1.0, "c2", "read"))
    shrunk = shrink(Early, failing(Schedule("it", 1, actions, overrides=slow), Early))
    assert not shrunk.schedule.overrides
    assert not shrunk.schedule.noise
    assert [type(action.fault) for action in shrunk.schedule.actions if isinstance(action, Inject)] == [SlowDisk, Kill]
    assert shrunk.actions == 5
    assert_nothing_is_left_to_shrink(shrunk, Early)


NOISY = Schedule("it", 1, (WRITE, READ), noise=Noise(latency=20.0, disk=3.0), overrides=(TaskNoise("n1", 1, 1, (1, 0)),))


def test_replacement_faults_match_the_strength_of_the_noise() -> None:
    told = list(slow_parts(NOISY, OneServer))
    added = [action for form in told for action in form.actions if isinstance(action, Inject)]
    assert len(added) == len(told)
    assert {type(action.fault) for action in added} == {Delay, SlowDisk}
    assert {action.fault.seconds for action in added if isinstance(action.fault, Delay)} == {0.02, 0.06, 0.2}
    for form in (*told, *shift_one_action(NOISY), shift_all_actions(NOISY, 3)):
        assert not form.noise
        assert not form.overrides
        assert [call.operation for call in form.actions if isinstance(call, Call)] == ["write", "read"]
        assert list(find_unknown_names(form, OneServer)) == []


def test_noise_becomes_message_loss_or_crashes_around_calls() -> None:
    place = InjectionPoint("", "", "killpoint", "before-answer")
    told = [disturb_calls(NOISY, Rough, (place,), number) for number in range(60)]
    assert told == [disturb_calls(NOISY, Rough, (place,), number) for number in range(60)]
    faults = [action for form in told for action in form.actions if isinstance(action, Inject)]
    assert {Delay, Kill, Loss} <= {type(action.fault) for action in faults}
    assert "before-answer" in {action.boundary.event for action in faults if action.boundary is not None}
    for form in told:
        assert not form.noise
        assert not form.overrides
        assert [call.operation for call in form.actions if isinstance(call, Call)] == ["write", "read"]
        assert list(find_unknown_names(form, Rough)) == []
    nobody_calls = disturb_calls(NOISY.replace(actions=()), Rough, (), 1)
    assert nobody_calls.actions, "without calls it is the faults alone"


def test_a_dropped_message_becomes_a_fault_at_the_same_time() -> None:
    lost = MessageNoise("c1", "n1", 1, 0.1234, 0, drop=True)
    told = list(faults_for(lost, NOISY, Rough))
    assert {action.at for action in told} == {0.123}
    assert {type(action.fault) for action in told} == {Loss, Kill}
    assert {type(action.fault) for action in faults_for(DiskNoise("n1", 3, 0.0123), NOISY, Rough)} == {SlowDisk}
    assert list(faults_for(TaskNoise("n1", 1, 1, (1, 0)), NOISY, Rough)) == []


# -- endings ------------------------------------------------------------------------------------------


# -- the order ----------------------------------------------------------------------------------------


def test_fewer_actions_come_first_then_no_noise_then_simpler_details() -> None:
    kill = Inject(0.2, Kill(target="n1"))
    plain = Schedule("it", 1, (WRITE, kill, READ))
    power = plain.replace(actions=(WRITE, Inject(0.2, PowerLoss(target="n1")), READ))
    waiting = plain.replace(actions=(WRITE, Inject(0.2, Kill(target="n1"), Boundary("n1", "send")), READ))
    odd = plain.replace(actions=(WRITE, Inject(0.2137, Kill(target="n1")), READ))
    slow = plain.replace(actions=(Inject(0.0, SlowDisk(target="n1")), *plain.actions))
    decided = plain.replace(overrides=(MessageNoise("n1", "c1", 1, 0.1, 0, drop=True),))
    drawn = plain.replace(noise=Noise(loss=0.1))
    fewer = plain.replace(actions=(WRITE, READ))
    order = [fewer, plain, odd, power, waiting, slow, decided, drawn]
    sizes = [size(schedule, Forgetful) for schedule in order]
    assert all(one < next_one for one, next_one in pairwise(sizes))
    assert [load(schedule) for schedule in order] == [2, 3, 3, 3, 3, 4, 5, 12]
