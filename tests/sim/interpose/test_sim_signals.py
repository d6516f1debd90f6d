"""Signals that a host sends itself, and alarms that it sets."""

import os
import signal

import pytest
import trio
from sim_worlds import idle, open_world


def crashes(world):
    return [event.detail["message"] for event in world.event_log.trace if event.kind == "crash"]


def noted(program, seconds=10.0):
    """Run a program.  Return its timestamped notes and its crashes."""
    notes = []

    async def main(host):
        start = trio.current_time()
        await program(lambda *what: notes.append((*what, round(trio.current_time() - start, 6))))

    with open_world(main, idle, trace=True) as world:
        world.advance(seconds)
        return notes, crashes(world)


@pytest.mark.parametrize(
    "send",
    [signal.raise_signal, lambda number: os.kill(os.getpid(), number)],
    ids=["raise_signal", "os.kill"],
)
def test_a_handler_is_called_at_once_and_in_this_host_only(send):
    real = signal.getsignal(signal.SIGTERM)

    async def program(note):
        assert signal.signal(signal.SIGTERM, lambda number, frame: note(number, frame.f_lineno > 0)) == signal.SIG_DFL
        send(signal.SIGTERM)
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        send(signal.SIGTERM)
        send(signal.SIGCHLD)
        note("goes on", signal.getsignal(signal.SIGTERM))

    assert noted(program) == ([(signal.SIGTERM, True, 0.0), ("goes on", signal.SIG_IGN, 0.0)], [])
    assert signal.getsignal(signal.SIGTERM) is real


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL, signal.SIGUSR1])
def test_an_unhandled_signal_kills_only_its_host(number):
    async def program(note):
        try:
            signal.raise_signal(number)
        finally:
            await trio.sleep(1)
            note("clean-up code")

    assert noted(program) == ([], [f"the program sent itself {number.name}, for which it has no handler"])


def test_a_host_may_interrupt_itself():
    async def program(note):
        with pytest.raises(KeyboardInterrupt):
            signal.raise_signal(signal.SIGINT)
        note("caught")
        signal.raise_signal(signal.SIGINT)

    notes, (crash,) = noted(program)
    assert notes == [("caught", 0.0)]
    assert crash == ""


def test_handlers_die_with_their_program():
    async def program(host):
        host.observe(before=signal.getsignal(signal.SIGHUP) == signal.SIG_DFL)
        signal.signal(signal.SIGHUP, lambda *_: None)
        await trio.sleep_forever()

    with open_world(program, idle) as world:
        for _ in range(2):
            world.advance(1)
            assert world.machines["n1"].observed == {"before": True}
            world.kill(world.machines["n1"])
            world.restart(world.machines["n1"])


def test_the_signals_of_trio_are_received():
    async def program(note):
        with trio.open_signal_receiver(signal.SIGUSR1, signal.SIGALRM) as signals:
            signal.raise_signal(signal.SIGUSR1)
            signal.alarm(3)
            note(await anext(signals))
            note(await anext(signals))

    assert noted(program) == ([(signal.SIGUSR1, 0.0), (signal.SIGALRM, 3.0)], [])


def test_alarms_ring_in_virtual_time():
    async def program(note):
        signal.signal(signal.SIGALRM, lambda *_: note("ring"))
        signal.setitimer(signal.ITIMER_REAL, 0.5, 1.0)
        await trio.sleep(2.0)
        left, interval = signal.getitimer(signal.ITIMER_REAL)
        assert (round(left, 6), interval) == (0.5, 1.0)
        assert signal.alarm(5) == 1
        assert signal.alarm(0) == 5
        await trio.sleep(6.0)

    assert noted(program) == ([("ring", 0.5), ("ring", 1.5)], [])


def test_there_are_no_other_processes_to_signal():
    async def program(note):
        os.kill(os.getpid(), 0)
        with pytest.raises(ProcessLookupError):
            os.kill(os.getpid() + 1, 0)
        with pytest.raises(ValueError, match="only works in main thread"):
            await trio.to_thread.run_sync(signal.signal, signal.SIGTERM, signal.SIG_IGN)
        with pytest.raises(OSError, match="Invalid argument"):
            signal.signal(signal.SIGKILL, signal.SIG_IGN)
        note("done")

    assert noted(program) == ([("done", 0.0)], [])
