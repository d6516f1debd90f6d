"""A host's settings take effect in its own process, end with it, and never reach the real one."""

import _thread
import atexit
import gc
import locale
import os
import random
import sys
import tempfile
import threading
import time
from pathlib import Path

import pytest
import trio

from killpoint.sim.world import World


def start(*programs, seed=0):
    world = World({f"n{number}": program for number, program in enumerate(programs, 1)}, trace=True, seed=seed)
    world.boot()
    world.advance(1)
    return world


def crashes(world):
    return [str(event.detail) for event in world.event_log.trace if event.kind == "crash"]


def in_host(function):
    results = []
    assert crashes(start(lambda host: results.append(function()))) == []
    return results[0]


def on_thread(function):
    return lambda host: function()


def on_trio(function):
    async def main(host):
        function()
        await trio.lowlevel.checkpoint()

    return main


def draw_after_seeding():
    random.seed("key")
    nodes = list(range(9))
    random.shuffle(nodes)
    state = random.getstate()
    first = random.random(), random.gauss()
    time.sleep(0.05)
    random.setstate(state)
    return nodes, first, random.random()


def test_a_seed_gives_the_numbers_of_cpython():
    assert in_host(draw_after_seeding) == draw_after_seeding()


@pytest.mark.parametrize("runtime", [on_thread, on_trio])
def test_a_constant_seed_repeats_ids_on_each_host_but_not_secrets(runtime):
    drawn = []

    def draw():
        random.seed(1)
        drawn.append((random.getrandbits(64), os.urandom(8)))
        random.seed()
        drawn.append(random.getrandbits(64))

    start(runtime(draw), runtime(draw))
    assert drawn[0][0] == drawn[2][0]
    assert drawn[0][1] != drawn[2][1]
    assert drawn[1] != drawn[3]


def test_the_state_of_an_unseeded_generator_can_be_restored():
    def repeat():
        state = random.getstate()
        first = random.random()
        random.setstate(state)
        return first == random.random()

    assert in_host(repeat)


def read_settings():
    identity = os.getresuid(), os.getresgid(), os.getgroups(), os.getsid(0), os.getpgrp(), os.nice(0), os.sched_getaffinity(0)
    return *identity, gc.isenabled(), gc.get_threshold(), sys.getswitchinterval(), threading.stack_size()


def change_settings():
    os.setsid()
    os.nice(3)
    os.sched_setaffinity(0, [0])
    os.setgroups([7])
    os.setgid(8)
    os.setuid(9)
    gc.disable()
    gc.set_threshold(5)
    sys.setswitchinterval(0.5)
    threading.stack_size(1 << 20)


@pytest.mark.parametrize("runtime", [on_thread, on_trio])
def test_settings_belong_to_one_incarnation(runtime):
    real, seen = read_settings(), []

    def main():
        seen.append(read_settings())
        change_settings()
        seen.append(read_settings())
        time.sleep(100)

    world = start(runtime(main))
    world.kill(world.machines["n1"])
    world.restart(world.machines["n1"])
    world.advance(2)
    assert crashes(world) == []
    assert seen[0] == seen[2]
    assert seen[1][:3] == ((9, 9, 9), (8, 8, 8), [7])
    assert seen[1][5:] == (3, {0}, False, (5, *seen[0][8][1:]), 0.5, 1 << 20)
    world.tear_down()
    assert read_settings() == real


def test_dropped_privileges_come_back_only_through_the_saved_id():
    def main():
        os.seteuid(5)
        Path("owned").touch()
        os.seteuid(0)
        os.setuid(6)
        for call in (lambda: os.setuid(0), lambda: os.setgid(3), lambda: os.setgroups([]), lambda: os.nice(-1)):
            with pytest.raises(PermissionError):
                call()
        return Path("owned").stat().st_uid

    assert in_host(main) == 5


def read_shared_settings():
    return sys.getrecursionlimit(), sys.get_int_max_str_digits(), locale.setlocale(locale.LC_ALL), tempfile.gettempdir()


def test_settings_of_the_real_interpreter_hold_only_while_their_world_runs():
    real, seen = read_shared_settings(), []

    def recurse(depth):
        return depth and 1 + recurse(depth - 1)

    def main(host):
        sys.setrecursionlimit(real[0] + 2000)
        sys.set_int_max_str_digits(0)
        locale.setlocale(locale.LC_ALL, "C")
        tempfile.tempdir = "/var/tmp"
        time.sleep(1.5)
        seen.extend((read_shared_settings(), recurse(real[0] + 500), len(str(10**5000))))

    world = start(main)
    assert read_shared_settings() == real
    world.advance(2)
    assert seen == [(real[0] + 2000, 0, "C", "/var/tmp"), real[0] + 500, 5001]
    assert read_shared_settings() == real


def test_a_setting_that_cannot_be_simulated_is_refused():
    (crash,) = crashes(start(lambda host: os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))))
    assert "it has no scheduling policies" in crash


@pytest.mark.parametrize("runtime", [on_thread, on_trio])
@pytest.mark.parametrize(
    ("mode", "buffering", "write"),
    [
        ("wb", 0, lambda file: file.write(b"x")),
        ("wb", -1, lambda file: file.write(b"x")),
        ("w+b", -1, lambda file: file.writelines([b"x"])),
        ("w", -1, lambda file: print("x", file=file)),
        ("wb", -1, lambda file: file.truncate(1)),
        ("wb", 0, lambda file: os.write(file.fileno(), b"x")),
        ("wb", 0, lambda file: os.pwrite(file.fileno(), b"x", 0)),
        ("wb", 0, lambda file: os.fsync(file.fileno())),
    ],
)
def test_writing_a_file_that_was_opened_outside_is_an_escape(tmp_path, runtime, mode, buffering, write):
    with (tmp_path / "log").open(mode, buffering) as file:
        (crash,) = crashes(start(runtime(lambda: write(file))))
    assert "escapes from the simulated host" in crash
    assert (tmp_path / "log").read_bytes() == b""


def test_interrupt_main_interrupts_the_host():
    def main():
        threading.Timer(0.1, _thread.interrupt_main).start()
        try:
            time.sleep(0.5)
        except KeyboardInterrupt:
            return "interrupted"

    assert in_host(main) == "interrupted"


@pytest.mark.parametrize("ending", ["return", "exit", "kill"])
def test_exit_hooks_run_last_unless_the_process_is_killed(ending):
    calls = []

    def main(host):
        atexit.register(calls.append, "first")
        atexit.register(lambda: calls.append(threading.current_thread().name))
        atexit.unregister(atexit.register(calls.clear))
        threading.Timer(1.5, calls.append, ["thread"]).start()
        if ending == "exit":
            sys.exit()

    world = start(main)
    if ending == "kill":
        world.kill(world.machines["n1"])
    world.advance(2)
    world.tear_down()
    assert calls == ([] if ending == "kill" else ["thread", "MainThread", "first"])


def test_closing_the_standard_descriptors_leaves_the_real_ones_open():
    in_host(lambda: [os.close(number) for number in (0, 1, 2)])
    assert all(os.fstat(number) for number in (1, 2))
