"""Faults that overlap, that have several targets, or that end early leave each other's effects alone."""

import errno
import socket
import time
from random import Random

import pytest
import trio
from sim_worlds import idle, open_world

from killpoint import faults
from killpoint.sim.budget import impaired


@pytest.fixture
def world():
    with open_world(idle, idle, idle) as world:
        yield world


def inject(world, *injected):
    assert [fault.strike(world).effect for fault in injected] == ["struck"] * len(injected)


def list_arrivals(*injected, sender="n1", receiver="n2", count=1):
    """Send messages of about 1,000 bytes at 0.1 s, under faults from time 0.  Return the seconds that each delivery took."""
    arrivals = []

    async def program(host):
        if host.name == sender:
            await trio.sleep(0.1)
            for _ in range(count):
                host.send(receiver, bytes(1000))
        while True:
            await host.receive()
            arrivals.append(host.world.now - 0.1)

    with open_world(program, program, program) as world:
        inject(world, *injected)
        world.advance(9)
    return pytest.approx(arrivals, abs=0.04)


def delay(target="n1", seconds=0.5, duration=5):
    return faults.Delay(target=target, seconds=seconds, duration=duration)


def throttle(rate):
    return faults.Throttle(target="n1", bytes_per_second=rate, duration=5)


def test_delays_of_two_faults_add_up_and_one_fault_delays_each_link_once():
    assert list_arrivals(delay(), delay("n2")) == [1.0]
    assert list_arrivals(delay("all")) == [0.5]
    assert list_arrivals(delay(), sender="n2", receiver="n1") == [0.5]
    assert list_arrivals(delay(), sender="n2", receiver="n3") == [0.0]


def test_the_lowest_rate_limits_a_link_and_messages_queue_for_it():
    assert list_arrivals(throttle(2000), throttle(90_000), count=2) == [0.5, 1.0]
    assert list_arrivals(throttle(2000), delay()) == [1.0]


def test_messages_stay_held_until_the_last_hold_ends():
    hold = faults.Hold(target="n1", duration=2.1)
    assert list_arrivals(hold, delay(duration=0.5)) == [2.0]
    assert list_arrivals(hold, faults.Hold(target="n2", duration=1.1)) == [2.0]


def test_a_second_fault_does_not_weaken_a_loss_a_duplicate_or_a_reordering():
    assert list_arrivals(faults.Loss(target="n1", rate=1.0, duration=5), delay()) == []
    assert list_arrivals(faults.Duplicate(target="n1", rate=1.0, seconds=1.0, duration=5), delay()) == [0.5, 1.5]
    assert list_arrivals(faults.Reorder(target="n1", rate=1.0, seconds=1.0, duration=5), delay()) == [1.5]


def test_a_link_stays_cut_until_its_last_partition_ends(world):
    inject(world, faults.Partition(target="n1", duration=1), faults.Partition(target="n2", duration=2))
    world.advance(1.5)
    assert world.network.cuts == (("n1", "n2"), ("n2", "n1"), ("n2", "n3"), ("n3", "n2"))
    world.advance(1)
    assert world.network.cuts == ()


@pytest.mark.parametrize("shape", ["isolate", "inbound", "outbound"])
def test_a_host_without_two_way_links_is_impaired_until_the_cut_ends(world, shape):
    inject(world, faults.Partition(target="n2", shape=shape, duration=1))
    assert impaired(world) == {"n2"}
    world.advance(2)
    assert not impaired(world)


def test_a_swizzle_that_ends_early_cuts_no_further_host(world):
    inject(world, faults.Swizzle(targets=("n1", "n2", "n3"), gap=1, duration=1.5))
    world.advance(1.2)
    assert world.network.is_cut("n2", "n3")
    world.advance(9)
    assert world.network.cuts == ()

    inject(world, faults.Swizzle(targets=("n1", "n2", "n3"), gap=1, duration=0.1))
    world.advance(2.05)
    assert not world.network.is_cut("n2", "n3")


def test_a_flap_skips_its_turn_while_another_fault_uses_up_the_budget(world):
    world.tolerates = 1
    inject(world, faults.Flap(target="n1", period=1, duration=9))
    world.advance(1.5)
    inject(world, faults.Pause(target="n2", duration=1))
    world.advance(0.75)
    assert world.network.cuts == ()
    world.advance(1)
    assert world.network.is_cut("n1", "n2")


def test_a_second_pause_does_not_end_the_first(world):
    inject(world, faults.Pause(target="n1", duration=2))
    assert faults.Pause(target="n1", duration=0.5).strike(world).effect == "nothing"
    world.advance(1)
    assert impaired(world) == {"n1"}
    world.advance(2)
    assert not impaired(world)


@pytest.mark.parametrize("kind", [faults.SlowCpu, faults.MemoryLimit, faults.SlowDisk, faults.DiskFull, faults.ReadError])
def test_a_host_is_impaired_until_the_last_of_two_equal_faults_ends(world, kind):
    inject(world, kind(target="n1", duration=1), kind(target="n1", duration=3))
    world.advance(2)
    assert impaired(world) == {"n1"}
    world.advance(2)
    assert not impaired(world)


@pytest.mark.parametrize("kind", [faults.LostFsync, faults.FsyncError, faults.MisdirectedWrite, faults.DiskLoss])
def test_a_fault_that_can_lose_data_impairs_its_host_for_good(world, kind):
    inject(world, kind(target="n1", duration=1))
    world.advance(2)
    assert impaired(world) == {"n1"}


def measure_offsets(world):
    return [machine.clock.offset for machine in world.machines.values()]


def test_the_end_of_a_skew_undoes_only_its_own_shift_on_every_target(world):
    inject(world, faults.ClockJump(target="n1", seconds=100), faults.ClockSkew(target="all", seconds=-7, duration=1))
    assert measure_offsets(world) == [93, -7, -7]
    world.advance(2)
    assert measure_offsets(world) == [100, 0, 0]


@pytest.mark.parametrize("duration", [1.5, 2.5])
def test_a_strobe_leaves_a_correct_clock_in_whichever_phase_it_ends(world, duration):
    inject(world, faults.ClockStrobe(target="n1", seconds=7, period=1, duration=duration))
    assert measure_offsets(world) == [7, 0, 0]
    world.advance(3.5)
    assert measure_offsets(world) == [0, 0, 0]


def test_the_grace_of_a_finished_shutdown_does_not_kill_the_next_program(world):
    inject(world, faults.GracefulStop(target="n1", grace=2, duration=0.5))
    world.advance(5)
    assert (world.machines["n1"].alive, world.machines["n1"].incarnation) == (True, 2)


@pytest.mark.parametrize(("ends_early", "starts"), [(False, 4), (True, 2)])
def test_a_crash_loop_kills_as_often_as_it_says_unless_the_faults_end(world, ends_early, starts):
    inject(world, faults.OutOfMemory(target="n1", times=3, uptime=1, delay=0.5))
    world.advance(1)
    if ends_early:
        world.end_faults()
    world.advance(9)
    assert (world.machines["n1"].alive, world.machines["n1"].incarnation) == (True, starts)


@pytest.mark.parametrize(("target", "count"), [("minority", 1), ("majority", 3), ("all", 4), ("2", 2)])
def test_half_of_the_hosts_are_neither_a_minority_nor_a_majority(target, count):
    with open_world(idle, idle, idle, idle) as world:
        assert len(faults.Kill(target=target, duration=1).strike(world).hosts) == count


def test_the_last_host_is_never_removed(world):
    effects = [faults.RemoveHost(target=name).strike(world).effect for name in ("n1", "n2", "n3")]
    assert effects == ["struck", "struck", "nothing"]


@pytest.mark.parametrize(("connection", "broken"), [(0, [0, 1]), (1, [0]), (2, [1]), (3, [0])])
def test_a_reset_breaks_all_connections_or_the_chosen_one(connection, broken):
    found = []

    def listen(_host):
        with socket.create_server(("", 80)) as server, server.accept()[0], server.accept()[0]:
            time.sleep(9)

    def connect(_host):
        time.sleep(0.1)
        with socket.create_connection(("n1", 80)) as first, socket.create_connection(("n1", 80)) as second:
            time.sleep(1)
            for number, each in enumerate((first, second)):
                if each.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == errno.ECONNRESET:
                    found.append(number)

    with open_world(listen, connect) as world:
        world.advance(0.5)
        inject(world, faults.ConnectionReset(target="n1", connection=connection))
        world.advance(1)
    assert found == broken


def test_a_limit_on_the_offset_keeps_clocks_that_are_behind():
    mix = faults.ClockJump.mix().limit(max_offset=0.001)
    [(_kind, draw)] = mix
    assert {draw(Random(seed), faults.Cast(("n1",))).seconds for seed in range(20)} == {-0.001, 0.001}


@pytest.mark.parametrize(("size", "minority"), [(2, {"n2"}), (4, {"n2"}), (5, {"n2", "n3"})])
def test_halves_cut_off_the_largest_minority(size, minority):
    with open_world(*[idle] * size) as world:
        assert set(faults.Partition(target="n2", shape="halves", duration=1).strike(world).hosts) == minority
        assert all((sender in minority) != (receiver in minority) for sender, receiver in world.network.cuts)
        assert len(world.network.cuts) == 2 * len(minority) * (size - len(minority))


@pytest.mark.parametrize(("is_killed", "heard"), [(False, ["queued"]), (True, [])])
def test_messages_for_a_paused_host_die_with_it(is_killed, heard):
    received = []

    async def listen(host):
        while True:
            received.append((await host.receive()).body)

    with open_world(listen) as world:
        inject(world, faults.Pause(target="n1", duration=1))
        world.tell("n1", "queued")
        world.advance(0.5)
        if is_killed:
            inject(world, faults.Kill(target="n1", duration=0.1))
        world.advance(1)
        inject(world, faults.Pause(target="n1", duration=1))
        world.advance(2)
    assert received == heard
