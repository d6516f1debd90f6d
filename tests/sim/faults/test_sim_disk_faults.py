"""The effect of each disk fault, and a bug that it exposes."""

import errno
import os
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import ClassVar

import pytest
import trio
from sim_worlds import idle, open_world

from killpoint.explore.generate import generate
from killpoint.explore.shrink import shrink
from killpoint.properties import Durable
from killpoint.sim import faults
from killpoint.sim.codec import decode, encode
from killpoint.sim.disk import DiskImage
from killpoint.sim.fault import Cast, FaultMix
from killpoint.sim.faults import BitRot, DiskFull, FsyncError, LostFsync, PowerLoss, ReadError, SlowDisk, TruncatedFile, WriteError
from killpoint.sim.scenario import Failed, Scenario, operation, unique
from killpoint.sim.schedule import Inject, Noise, Schedule
from killpoint.sim.session import run

KINDS = (SlowDisk, DiskFull, ReadError, WriteError, FsyncError, LostFsync, BitRot)
MIXES = faults.slow_disks() | faults.full_disks() | faults.disk_errors() | faults.lost_fsyncs() | faults.bit_rot()
OPERATIONS = {
    "write": ("a", b"new"),
    "append": ("a", b"more"),
    "truncate": ("a", 1),
    "rename": ("b", "c"),
    "read": ("a",),
    "fsync": ("a",),
    "fsync_directory": ("",),
    "exists": ("a",),
    "list": ("",),
    "remove": ("c",),
}


def outcomes_under(fault):
    """Return the errno, or None, of each disk operation during the fault."""
    found = {}

    async def program(host):
        for path in ("a", "b", "c"):
            await host.disk.write(path, b"old")
            await host.disk.fsync(path)
        await host.disk.fsync_directory()
        await trio.sleep(1.0)
        for name, arguments in OPERATIONS.items():
            try:
                await getattr(host.disk, name)(*arguments)
                found[name] = None
            except OSError as error:
                found[name] = error.errno
        await trio.sleep_forever()

    with open_world(program, idle) as world:
        world.advance(0.5)
        assert fault.strike(world).hosts == ("n1",)
        world.advance(5.0)
        return found, world.machines["n1"].disk


@pytest.mark.parametrize(
    ("kind", "failing", "number"),
    [
        (DiskFull, {"append"}, errno.ENOSPC),
        (ReadError, {"read"}, errno.EIO),
        (WriteError, {"write", "append", "truncate"}, errno.EIO),
        (FsyncError, {"fsync", "fsync_directory"}, errno.EIO),
        (LostFsync, set(), None),
        (SlowDisk, set(), None),
    ],
)
def test_exactly_these_operations_fail_and_change_nothing(kind, failing, number):
    found, disk = outcomes_under(kind(target="n1", duration=60.0))
    assert found == {name: number if name in failing else None for name in OPERATIONS}
    if kind in (DiskFull, WriteError):
        assert disk.read("a") == (b"old" if kind is WriteError else b"n"), "on a full disk what was there can be overwritten and cut"


def test_a_disk_fault_affects_one_host_and_ends():
    times = {}

    async def program(host):
        while True:
            began = trio.current_time()
            await host.disk.append("log", b"x")
            times.setdefault(host.name, []).append(round(trio.current_time() - began, 6))
            await trio.sleep(0.05)

    with open_world(program, program) as world:
        world.advance(0.1)
        SlowDisk(target="n1", seconds=0.2, duration=0.5).strike(world)
        SlowDisk(target="n1", seconds=0.1, duration=0.5).strike(world)
        world.advance(2.0)
    assert set(times["n2"]) == {0.0}
    assert set(times["n1"]) == {0.0, 0.3}
    assert times["n1"][-5:] == [0.0] * 5


def saved_by(program):
    """Return the observations of a program that uses ordinary files while each disk operation takes 0.2 s."""
    with open_world(program, idle) as world:
        SlowDisk(target="n1", seconds=0.2, duration=9.0).strike(world)
        world.advance(5.0)
        return world.machines["n1"].observed


def save(path):
    """Save a file durably, by syncing its content and then its name."""
    with Path(path).open("wb") as file:
        file.write(b"content")
        file.flush()
        os.fsync(file.fileno())
    folder = os.open(".", os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)


def test_ordinary_fsyncs_in_a_row_wait_once_for_a_slow_disk_and_stop_their_event_loop():
    async def program(host):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.sleep, 0.1)
            save("a")
            host.observe(synced=trio.current_time())
        host.observe(woke=trio.current_time())
        await trio.sleep_forever()

    assert saved_by(program) == {"synced": pytest.approx(0.2), "woke": pytest.approx(0.3)}


def test_fsync_in_a_thread_does_not_block_the_event_loop():
    async def program(host):
        async def wake():
            await trio.sleep(0.1)
            host.observe(woke=trio.current_time())

        async with trio.open_nursery() as nursery:
            nursery.start_soon(wake)
            await trio.to_thread.run_sync(save, "a")
            host.observe(synced=trio.current_time())
        await trio.sleep_forever()

    assert saved_by(program) == {"synced": pytest.approx(0.4), "woke": pytest.approx(0.1)}


def test_ordinary_reads_and_writes_do_not_wait_for_a_slow_disk():
    def written_and_read():
        Path("a").write_bytes(b"content")
        return Path("a").read_bytes()

    async def program(host):
        host.observe(content=written_and_read(), at=trio.current_time())
        await trio.sleep_forever()

    assert saved_by(program) == {"content": b"content", "at": 0.0}


def test_a_disk_fault_survives_a_restart_and_ends_on_time():
    async def program(host):
        await trio.sleep(0.2)
        await host.disk.write("a", b"x")
        host.observe(done=True)
        await trio.sleep_forever()

    with open_world(program) as world:
        world.advance(0.1)
        machine = world.machines["n1"]
        DiskFull(target="n1", duration=1.0).strike(world)
        world.kill(machine)
        world.restart(machine)
        world.advance(0.5)
        assert not machine.alive, "it crashed on an unhandled ENOSPC"
        world.advance(1.0)
        world.restart(machine)
        world.advance(0.5)
        assert machine.observed == {"done": True}


def test_after_an_fsync_error_the_next_fsync_succeeds_and_the_data_is_read_and_lost():
    seen = []

    async def program(host):
        if host.incarnation == 1:
            await host.disk.write("a", b"old")
            await host.disk.fsync("a")
            await host.disk.fsync_directory()
            await trio.sleep(0.5)
            await host.disk.write("a", b"new")
            with pytest.raises(OSError, match="Input/output error"):
                await host.disk.fsync("a")
            await trio.sleep(1.0)
            await host.disk.fsync("a")
        seen.append(await host.disk.read("a"))
        await trio.sleep_forever()

    with open_world(program) as world:
        world.advance(0.2)
        FsyncError(target="n1", duration=0.5).strike(world)
        world.advance(2.0)
        PowerLoss(target="n1", keep="all", duration=0.1).strike(world)
        world.advance(1.0)
    assert seen == [b"new", b"old"]


@pytest.mark.medium
def test_a_flipped_bit_is_one_bit_of_one_file_and_stays():
    async def program(host):
        if host.incarnation == 1:
            for path, content in (("a", b"\x00" * 3), ("b", b"\x00" * 5)):
                await host.disk.write(path, content)
                await host.disk.fsync(path)
            await host.disk.fsync_directory()
        await trio.sleep_forever()

    places = set()
    for place in range(64, 130):
        with open_world(program) as world:
            assert BitRot(target="n1", place=place).strike(world).effect == "nothing", "there is no file yet"
            world.advance(0.1)
            outcome = BitRot(target="n1", place=place).strike(world)
            PowerLoss(target="n1", duration=0.1).strike(world)
            world.advance(1.0)
            disk = world.machines["n1"].disk
            content = disk.read("a") + disk.read("b")
            assert sum(byte.bit_count() for byte in content) == 1
            assert outcome.effect == "struck"
            places.add((outcome.detail, content))
    assert len(places) == 64


@pytest.mark.parametrize("kind", [BitRot, TruncatedFile])
@pytest.mark.parametrize("place", [70, 77, 100, -1])
def test_damage_counted_from_the_end_is_unaffected_by_earlier_writes(kind, place):
    def damage(fault, beginning):
        disk = stored(beginning)
        return fault.damage_file(disk, fault.choice(disk))

    def stored(beginning):
        disk = DiskImage()
        for path, content in (("a", beginning), ("b", b"12345"), ("c", b"678")):
            disk.write(path, None, content)
        return disk

    fault = kind(target="n1", place=place)
    counted = fault.from_end(stored(b"long ago"))
    assert counted.place < 0
    assert damage(counted, b"") == damage(counted, b"long ago") == damage(fault, b"long ago")


def test_disk_faults_skip_dead_hosts_and_vacant_roles_but_bit_rot_hits_dead_hosts():
    async def program(host):
        await host.disk.write("a", b"x")
        await trio.sleep_forever()

    with open_world(program, idle) as world:
        world.advance(0.1)
        world.kill(world.machines["n1"])
        for kind in KINDS:
            assert kind(target="leader").strike(world).effect == "nothing"
            assert kind(target="n1").strike(world).effect == ("struck" if kind is BitRot else "nothing")


@pytest.mark.parametrize("kind", KINDS)
def test_disk_faults_respect_the_budget(kind):
    async def program(host):
        await host.disk.write("a", b"x")
        await trio.sleep_forever()

    with open_world(program, program, program, tolerates=1) as world:
        world.advance(0.1)
        assert kind(target="n1", duration=0.5).strike(world).effect == "struck"
        assert kind(target="n1", duration=0.5).strike(world).effect == "struck"
        assert kind(target="n2", duration=0.5).strike(world).effect == "over-budget"
        assert PowerLoss(target="n2", duration=0.1).strike(world).effect == "over-budget"
        world.advance(1.0)
        later = kind(target="n2", duration=0.5).strike(world).effect
        assert later == ("over-budget" if kind in (FsyncError, LostFsync, BitRot) else "struck")


def test_all_kinds_are_drawn_written_and_read():
    cast, random = Cast(("n1", "n2"), ("leader",)), Random(1)
    drawn = [draw(random, cast) for _, draw in MIXES for _ in range(50)]
    assert {fault.kind() for fault in drawn} == {kind.kind() for kind in KINDS} == set(MIXES.names())
    schedule = Schedule("nowhere", seed=1, actions=tuple(Inject(0.1 * place, fault) for place, fault in enumerate(drawn)))
    assert decode(encode(schedule).encode(), "here").schedule == schedule
    with pytest.raises(ValueError, match=r"seconds is 0\.0: it must be above 0, and finite"):
        SlowDisk(target="n1", seconds=0.0)


class Careful:
    """A log of bytes that handles disk errors correctly, but has no checksums or replicas."""

    def __init__(self, host):
        self.disk = host.disk
        self.known = b""

    async def load(self):
        if await self.disk.exists("log"):
            self.known = await self.disk.read("log")

    async def put(self, value):
        await self.disk.write("log", bytes([value]), offset=len(self.known))
        await self.sync()
        self.known += bytes([value])

    async def sync(self):
        await self.disk.fsync("log")
        await self.disk.fsync_directory()


class Swallows(Careful):
    """Ignores write errors."""

    async def put(self, value):
        with suppress(OSError):
            await super().put(value)


class Repeats(Careful):
    """Retries a failed sync, and assumes that nothing was lost."""

    async def sync(self):
        while True:
            with suppress(OSError):
                return await super().sync()
            await trio.sleep(0.05)


class TakesForMissing(Careful):
    """Treats an unreadable file as missing."""

    async def load(self):
        with suppress(OSError):
            await super().load()


class InAHurry(Careful):
    """Times out too early and reports success."""

    async def put(self, value):
        with trio.move_on_after(0.02):
            await super().put(value)


def server(log_type):
    async def program(host):
        log = log_type(host)
        while True:
            with suppress(OSError):
                await log.load()
                break
            await trio.sleep(0.1)
        while True:
            message = await host.receive()
            try:
                if message.body == "all":
                    message.reply(tuple(await host.disk.read("log")) if await host.disk.exists("log") else ())
                else:
                    await log.put(message.body)
                    message.reply("done")
            except OSError:
                message.reply(None)

    return program


class Store(Scenario):
    """One server that keeps bytes."""

    hosts: ClassVar = {"db": server(Careful)}
    tolerates = 1
    calm = 0.5
    properties: ClassVar = [Durable("put", "audit")]

    @operation(value=unique)
    async def put(self, client, value):
        if await client.request("db", value, timeout=1.0) is None:
            raise Failed

    @operation(final=True)
    async def audit(self, client):
        return await client.request("db", "all", timeout=1.0)


PLANTED = {
    "slow-disk": (InAHurry, faults.slow_disks() | faults.power_losses()),
    "disk-full": (Swallows, faults.full_disks()),
    "write-error": (Swallows, faults.disk_errors()),
    "read-error": (TakesForMissing, faults.disk_errors() | faults.kills()),
    "fsync-error": (Repeats, faults.disk_errors() | faults.power_losses()),
    "lost-fsync": (Careful, faults.lost_fsyncs() | faults.power_losses()),
    "bit-rot": (Careful, faults.bit_rot()),
}


def failing(scenario, number):
    schedules = (generate(scenario, 5, n).replace(noise=Noise(), budget="unlimited") for n in range(number))
    return next((record for record in (run(schedule, scenario) for schedule in schedules) if record.failure is not None), None)


@pytest.mark.smoke("slow-disk")
@pytest.mark.slow
@pytest.mark.parametrize("kind", PLANTED)
def test_each_disk_fault_breaks_a_system_that_ignores_it(kind):
    log_type, mix = PLANTED[kind]
    mix = FaultMix(pair for pair in mix if pair[0] in (kind, "power-loss", "kill"))
    scenario = type("Planted", (Store,), {"hosts": {"db": server(log_type)}, "faults": mix})
    others = FaultMix(pair for pair in mix if pair[0] != kind)
    # otherwise the default nemesis still slows some disks
    without = type("Without", (scenario,), {"faults": others, "chosen_faults": True})
    assert failing(without, 8) is None
    if log_type is not Careful:
        assert failing(type("Sound", (scenario,), {"hosts": Store.hosts}), 8) is None
    found = failing(scenario, 150)
    small = shrink(scenario, found)
    struck = {action.fault.kind() for action in small.schedule.actions if isinstance(action, Inject)}
    assert kind in struck
    assert len(small.schedule.actions) <= 5
    assert run(small.schedule, scenario).digest == small.record.digest
