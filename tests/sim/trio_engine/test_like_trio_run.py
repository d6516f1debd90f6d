"""Signals, deadlines and waits for descriptors in a host, beside the same program under the real `trio.run`."""

import os
import signal
import socket
import subprocess
import sys
import time

import pytest
import trio
import trio.testing
from sim_worlds import open_world


def run_in_host(program, **options):
    results = []
    with open_world(lambda _host: results.append(program()), trace=True, **options) as world:
        world.advance(60)
        assert not [event.detail for event in world.event_log.trace if event.kind == "crash"]
        return results.pop()


async def checkpoint_after_a_blocking_call():
    passed = 0
    with trio.move_on_after(0.005):
        await trio.lowlevel.checkpoint()
        time.sleep(0.02)  # noqa: ASYNC251
        for _ in range(5):
            await trio.lowlevel.checkpoint()
            passed += 1
    return passed


async def sends_after_a_blocking_call():
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with listener, await trio.open_tcp_stream(*listener.socket.getsockname()) as stream, await listener.accept():
        sent = 0
        with trio.move_on_after(0.005):
            time.sleep(0.02)  # noqa: ASYNC251
            for _ in range(5):
                await stream.send_all(b"x")
                sent += 1
    return sent


async def waits_by_number_and_by_object():
    async def wait(what):
        try:
            await trio.lowlevel.wait_readable(what)
        except trio.ClosedResourceError:
            seen.append("closed")
        else:
            seen.append("readable")

    seen = []
    with trio.socket.socket(type=socket.SOCK_DGRAM) as sock:
        await sock.bind(("127.0.0.1", 0))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait, sock)
            await trio.testing.wait_all_tasks_blocked()
            trio.lowlevel.notify_closing(sock.fileno())
        await sock.sendto(b"x", sock.getsockname())
        await wait(sock.fileno())
    return seen


@pytest.mark.parametrize("uptime", [0, 32_768])
@pytest.mark.parametrize(
    ("main", "expected"),
    [(checkpoint_after_a_blocking_call, 0), (sends_after_a_blocking_call, 1), (waits_by_number_and_by_object, ["closed", "readable"])],
)
def test_a_host_gives_the_result_of_trio(main, expected, uptime):
    assert run_in_host(lambda: trio.run(main), uptime=uptime) == expected == trio.run(main)


def interrupt(step, **options):
    """Return the steps that a program completes before it gets KeyboardInterrupt."""
    done = []

    async def main():
        done.append(await step())
        await trio.sleep(1)
        done.append("slept")

    with pytest.raises(KeyboardInterrupt):
        trio.run(main, **options)
    return done


async def unprotected():
    signal.raise_signal(signal.SIGINT)
    return "done"


@trio.lowlevel.enable_ki_protection
async def protected():
    signal.raise_signal(signal.SIGINT)
    return "done"


async def in_thread():
    def job():
        os.kill(os.getpid(), signal.SIGINT)
        time.sleep(0.05)
        return "done"

    return await trio.to_thread.run_sync(job)


@pytest.mark.parametrize(("step", "expected"), [(unprotected, []), (protected, ["done"]), (in_thread, ["done"])])
def test_sigint_waits_for_protected_code(step, expected):
    assert run_in_host(lambda: interrupt(step)) == expected


def test_sigint_can_be_restricted_to_checkpoints():
    assert run_in_host(lambda: interrupt(unprotected, restrict_keyboard_interrupt_to_checkpoints=True)) == ["done"]


def test_a_sigint_that_is_pending_at_the_end_is_a_crash_and_not_the_users():
    async def main(_host):
        await protected()

    with open_world(main, trace=True) as world:
        world.advance(1)
        assert [event.detail["error"] for event in world.event_log.trace if event.kind == "crash"] == ["HostInterrupt"]


ABANDONED = """
import signal, sys, trio

async def main():
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(0))
    signal.setitimer(signal.ITIMER_REAL, 0.2)
    try:
        await trio.sleep_forever()
    except SystemExit:
        print("caught")
    finally:
        print("closing")
        await trio.sleep(0)
        print("flushed")

try:
    trio.run(main)
except SystemExit:
    print("left")
"""


def test_an_exception_from_a_handler_abandons_the_run():
    with open_world(lambda _host: exec(ABANDONED, {})) as world:
        world.advance(1)
        assert sorted(line.text for line in world.event_log.logs) == ["closing", "left"]


@pytest.mark.slow
def test_that_is_what_trio_does():
    output = subprocess.run([sys.executable, "-c", ABANDONED], capture_output=True, text=True, check=True).stdout
    assert sorted(output.split()) == ["closing", "left"]


def test_an_abandoned_task_cannot_await_the_disk():
    async def main(host):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        try:
            await trio.sleep_forever()
        finally:
            await host.disk.write("flushed", b"")

    with open_world(main) as world:
        world.advance(1)
        world.terminate(world.machines["n1"])
        world.advance(1)
        assert not world.machines["n1"].alive
        assert not world.machines["n1"].disk.files()
