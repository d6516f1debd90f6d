"""The timerfd timers of a process host follow virtual time, and behave as on Linux."""

import textwrap
from pathlib import Path

import pytest
from process_runs import play, printed

from killpoint import Inject, faults

pytestmark = pytest.mark.slow

CALLS = """
import ctypes, errno, os, select, struct, subprocess, sys, threading, time
libc = ctypes.CDLL(None, use_errno=True)
ABSOLUTE, CANCEL_ON_SET = 1, 2
began = time.monotonic()

def check(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), "")
    return result

def create(clock=time.CLOCK_MONOTONIC, flags=0):
    return check(libc.timerfd_create(clock, flags))

def decode(setting):
    fields = struct.unpack("4q", setting)
    return round(fields[2] + fields[3] / 1e9, 3), fields[0] + fields[1] / 1e9

def arm(timer, value, interval=0, flags=0):
    previous = ctypes.create_string_buffer(32)
    fields = [field for seconds in (interval, value) for field in divmod(round(seconds * 1e9), 10**9)]
    check(libc.timerfd_settime(timer, flags, struct.pack("4q", *fields), previous))
    return decode(previous)

def get(timer):
    setting = ctypes.create_string_buffer(32)
    check(libc.timerfd_gettime(timer, setting))
    return decode(setting)

def read(timer):
    return struct.unpack("q", os.read(timer, 99))[0]

def attempt(call, *arguments):
    try:
        return call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]

def show(*values):
    print(round(time.monotonic() - began, 2), *values, flush=True)
"""
CASES = {
    "each clock": (
        """
        for clock in 0, 1, 7, 8, 9:
            timer = create(clock)
            arm(timer, 0.1), read(timer)
            arm(timer, time.clock_gettime(clock) + 0.2, flags=ABSOLUTE)
            show(read(timer))
        """,
        ["0.3 1", "0.6 1", "0.9 1", "1.2 1", "1.5 1"],
    ),
    "periods add up": (
        """
        timer, parts = create(), [bytearray(3), bytearray(9)]
        arm(timer, 0.5, 0.25)
        time.sleep(1.1)
        show(get(timer), read(timer))
        show(os.readv(timer, parts), parts[0][0], get(timer))
        """,
        ["1.1 (0.15, 0.25) 3", "1.25 8 1 (0.25, 0.25)"],
    ),
    "a new setting discards expirations": (
        """
        timer = create(flags=os.O_NONBLOCK)
        time.sleep(1)
        arm(timer, 1e-9, flags=ABSOLUTE)
        show(select.select([timer], [timer], [], 0) == ([timer], [], []), arm(timer, 1, 2), attempt(read, timer))
        show(arm(timer, 0), select.select([timer], [], [], 2)[0])
        """,
        ["1.0 True (0.0, 0.0) EAGAIN", "3.0 (1.0, 2.0) []"],
    ),
    "epoll reports each edge, and forgets a closed timer": (
        """
        timer, poller = create(), select.epoll()
        poller.register(timer, select.EPOLLIN | select.EPOLLET)
        arm(timer, 0.2, 0.2)
        show(len(poller.poll()), poller.poll(0.5), read(timer))
        show(len(poller.poll()), read(timer))
        os.close(timer)
        show(poller.poll(1))
        """,
        ["0.7 1 [] 3", "0.8 1 1", "1.8 []"],
    ),
    "another thread sets it": (
        """
        timer, poller = create(), select.poll()
        poller.register(timer, select.POLLIN)
        for wait in lambda: None, poller.poll:
            arm(timer, 99)
            threading.Timer(0.5, arm, (timer, 0.25)).start()
            wait()
            show(read(timer))
        """,
        ["0.75 1", "1.5 1"],
    ),
    "copies share it": (
        """
        original = create()
        timer = os.dup(original)
        os.close(original)
        if not os.fork():
            arm(timer, 0.5, 0.5)
            os._exit(0)
        show(read(timer))
        show(subprocess.check_output(["od", "-An", "-N8", "-td8"], stdin=timer, text=True).strip())
        show(read(timer))
        """,
        ["0.5 1", "1.0 1", "1.5 1"],
    ),
    "bad arguments": (
        """
        timer = create()
        show(attempt(create, time.CLOCK_PROCESS_CPUTIME_ID), attempt(create, 1, 1), attempt(arm, timer, -1), attempt(arm, timer, 1, 0, 4))
        show(attempt(os.read, timer, 7), attempt(get, os.pipe()[0]), attempt(get, 99), arm(timer, 1e18, 1e18), get(timer)[1] > 9e9)
        """,
        ["0.0 EINVAL EINVAL EINVAL EINVAL", "0.0 EINVAL EINVAL EBADF (0.0, 0.0) True"],
    ),
}


@pytest.mark.smoke("each clock")
@pytest.mark.parametrize(("source", "lines"), CASES.values(), ids=CASES)
def test_a_timer_expires_in_virtual_time(script, source, lines):
    record = play({"a": script(CALLS + textwrap.dedent(source))})
    assert printed(record) == lines
    assert not record.errors


@pytest.mark.parametrize(
    ("fault", "setting", "line"),
    [
        (faults.ClockJump(target="a", seconds=1.0), "time.time() + 3, flags=ABSOLUTE", "2.0 1"),
        (faults.ClockJump(target="a", seconds=-1.0), "time.time() + 3, flags=ABSOLUTE", "4.0 1"),
        (faults.ClockJump(target="a", seconds=1.0), "3", "3.0 1"),
        (faults.ClockJump(target="a", seconds=1.0), "time.time() + 3, flags=ABSOLUTE | CANCEL_ON_SET", "0.6 ECANCELED"),
        (faults.ClockFreeze(target="a", duration=2.0), "time.time() + 1, flags=ABSOLUTE", "2.6 1"),
    ],
)
def test_only_an_absolute_timer_follows_the_wall_clock(script, fault, setting, line):
    program = script(f"{CALLS}timer = create(time.CLOCK_REALTIME)\narm(timer, {setting})\nshow(attempt(read, timer))")
    assert printed(play({"a": program}, Inject(0.55, fault))) == [line]


WALL_WAITS = """
import signal
end = struct.pack("2q", *divmod(time.time_ns() + 2 * 10**9, 10**9))
first, second, timer = ctypes.create_string_buffer(64), ctypes.create_string_buffer(64), ctypes.c_void_p()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
libc.pthread_mutex_lock(second)
if os.fork():
    libc.sem_timedwait(first, end)
elif os.fork():
    libc.pthread_cond_timedwait(first, second, end)
elif os.fork():
    libc.pthread_mutex_timedlock(second, end)
elif os.fork():
    libc.clock_nanosleep(time.CLOCK_REALTIME, ABSOLUTE, end, None)
else:
    libc.timer_create(time.CLOCK_REALTIME, None, ctypes.byref(timer))
    libc.timer_settime(timer, ABSOLUTE, bytes(16) + end, None)
    signal.sigwait([signal.SIGALRM])
os.write(1, b"%.1f\\n" % (time.monotonic() - began))
time.sleep(99)
"""


@pytest.mark.smoke("back")
@pytest.mark.parametrize(
    ("fault", "line"),
    [
        (faults.ClockJump(target="a", seconds=100.0), "0.5"),
        (faults.ClockJump(target="a", seconds=-1.0), "3.0"),
        (faults.ClockFreeze(target="a", duration=2.0), "2.5"),
    ],
    ids=["forward", "back", "frozen"],
)
def test_waits_for_a_time_on_the_wall_clock_follow_it(script, fault, line):
    record = play({"a": script(CALLS + WALL_WAITS, preload=False)}, Inject(0.5, fault))
    assert printed(record) == [line] * 5
    assert not record.errors


def test_a_run_leaves_no_timer_open(script):
    program = script(f"{CALLS}for _ in range(50):\n    arm(create(), 1, 1e-9)\ntime.sleep(99)")
    counts = []
    for _ in range(2):
        assert play({"a": program}, Inject(2.0, faults.Kill(target="a", duration=0.1))).status == "valid"
        counts.append(len(list(Path("/proc/self/fd").iterdir())))
    assert counts[1] <= counts[0]
