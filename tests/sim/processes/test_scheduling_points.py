"""The processes of a host overlap at their scheduling points, and faults strike there."""

import re
import socket

import pytest
from process_runs import declare, play, printed

from killpoint import Noise, Schedule, Unknown, faults, operation
from killpoint.explore.explain.failure import explain_failure
from killpoint.explore.generate import calibrate, generate
from killpoint.explore.shrink.shrinker import shrink
from killpoint.properties import UniqueIds
from killpoint.sim import codec
from killpoint.sim.record import CodeUse
from killpoint.sim.schedule import Boundary, Inject, StepNoise
from killpoint.sim.session import run

pytestmark = pytest.mark.slow

CLAIM = """
    import os, sys
    for _ in range(2):
        if not os.fork():
            try:
                if not os.path.exists("claim"):
                    open("claim", sys.argv[1]).close()
                    with open("winners", "a") as file:
                        file.write("x")
            finally:
                os._exit(0)
    os.wait(), os.wait()
    assert open("winners").read() == "x"
"""

COUNTER = """
    import contextlib, os, socket, sqlite3, tempfile
    os.makedirs("data", exist_ok=True)
    tempfile.mkstemp(dir="/dev/shm")
    with contextlib.closing(sqlite3.connect("data/db")) as db:
        db.execute("create table if not exists counter as select 0 as n")
    listener = socket.create_server(("", 80))
    os.fork()
    db = sqlite3.connect("data/db", isolation_level=None)
    while True:
        with contextlib.suppress(OSError), listener.accept()[0] as connection:
            with tempfile.NamedTemporaryFile() as scratch:
                scratch.truncate(1)
            [(n,)] = db.execute("select n from counter")
            db.execute("update counter set n = ?", [n + 1])
            connection.send(bytes([n]))
"""


def declare_counter(program, **attributes):
    @operation()
    def generate(self, client):
        try:
            with socket.create_connection(("a", 80), timeout=1) as connection:
                return connection.recv(1)[0]
        except (OSError, IndexError) as error:
            raise Unknown from error

    return declare({"a": program}, None, clients=2, generate=generate, properties=[UniqueIds()], **attributes)


def search(scenario, count):
    records = (run(generate(scenario, 0, number), scenario) for number in range(count))
    return next((record for record in records if record.failure), None)


def play_noisy(program, noise, seed=0, **options):
    return run(Schedule("hosts", seed, noise=noise), declare({"a": program}), **options)


@pytest.mark.smoke
def test_a_race_is_found_and_shrinks_to_one_named_delay(script):
    scenario = declare({"a": script(CLAIM, args=["w"])})
    record = shrink(scenario, search(scenario, 12)).record
    assert not record.schedule.noise
    assert len(record.schedule.overrides) == 1
    report = "\n".join(explain_failure(record, scenario).lines("Schedule"))
    assert "delay child 1 of a by 0.05 s before it creates /srv/host/claim" in report
    assert re.search(r"child 2 looks up /srv/host/claim\n.*create .*/srv/host/claim.* by child 2", report)


def test_the_corrected_race_passes(script):
    assert search(declare({"a": script(CLAIM, args=["x"])}), 12) is None


def test_preemption_false_turns_the_delays_off(script):
    assert search(declare({"a": script(CLAIM, args=["w"])}, preemption=False), 12) is None


def test_a_lost_update_shrinks_to_two_calls_and_a_delay_at_their_time(script):
    scenario = declare_counter(script(COUNTER))
    schedule = shrink(scenario, search(scenario, 20)).schedule
    assert not schedule.noise
    assert len(schedule.actions) == 2
    (delay,) = schedule.overrides
    assert 0 < delay.time - schedule.actions[0].at < 0.01


def test_the_search_slows_the_disk_and_spares_the_first_start_and_scratch_files(script):
    scenario = declare_counter(script(COUNTER), faults=faults.kills(), tolerates=1)
    events = {point.event for point in calibrate(scenario).points}
    assert {"disk:write_at", "disk:fsync", "disk:remove"} <= events
    assert not {"disk:mkdir", "disk:truncate"} & events
    actions = [action for number in range(8, 15) for action in generate(scenario, 0, number).actions]
    assert any(isinstance(action, Inject) and isinstance(action.fault, faults.SlowDisk) for action in actions)


@pytest.mark.parametrize("noise", [Noise(steps=0.5), Noise(step_time=2.0)])
def test_saved_delays_repeat_a_noisy_run(script, noise):
    program = script(CLAIM, args=["x"])
    noisy = play_noisy(program, noise, keep_noise=True)
    assert noisy.noise
    saved = codec.decode(codec.encode(Schedule("hosts", 0, overrides=noisy.noise)).encode(), "saved.json").schedule
    assert run(saved, declare({"a": program}), trace=True).digest == noisy.digest


def test_only_calls_that_other_processes_can_notice_are_scheduling_points(script):
    source = """
        import ctypes, os, socket, threading
        print(len(open(__file__).read()), os.listdir(), flush=True)
        with threading.Lock(), socket.socket(type=socket.SOCK_DGRAM) as datagrams:
            datagrams.sendto(b"x", ("a", 9))
        near, far = (end.detach() for end in socket.socketpair())
        os.write(near, b"x")
        os.close(os.pipe()[0])
        libc = ctypes.CDLL(None)
        libc.fopen.restype = ctypes.c_void_p
        stream = ctypes.c_void_p(libc.fopen(b"log", b"w"))
        libc.fputs(b"x", stream)
        libc.fflush(stream)
    """
    trace = play_noisy(script(source), Noise(), trace=True).trace
    assert [(event.kind, event.detail["operation"], event.detail["path"]) for event in trace if "step" in event.detail] == [
        ("step", "write", "a Unix socket"),
        ("disk", "create", "/srv/host/log"),
        ("disk", "write", "/srv/host/log"),
        ("step", "exit", ""),
    ]


PIPE_USES = {
    "threads": ("threading.Thread(target=os.read, args=(reader, 1)).start()", 0),
    "a child has it": ("os.fork() or time.sleep(9)", 2),
    "a child has closed it": ("os.fork() or (os.close(reader), os.close(writer), time.sleep(9))", 0),
    "a child closes it later": ("os.fork() or (time.sleep(1.5), os.close(reader), os.close(writer), time.sleep(9))", 1),
    "a child ends": ("os.fork() or (time.sleep(1.5), os._exit(0))", 1),
    "exec has closed it": ("child = subprocess.Popen(['sleep', '9'])", 0),
    "exec has kept it": ("os.posix_spawnp('sleep', ['sleep', '9'], os.environ, file_actions=[(os.POSIX_SPAWN_DUP2, reader, 0)])", 2),
    "a child receives it later": (
        """socket.send_fds(near, [b'x'], [reader])
os.fork() or (os.close(reader), os.close(writer), time.sleep(1.5), socket.recv_fds(far, 1, 1), time.sleep(9))""",
        1,
    ),
    "it has a name": ("os.mkfifo('fifo'); writer = os.open('fifo', os.O_RDWR)", 2),
    "eventfd": ("writer = os.eventfd(0)", 0),
}
"""What a process does with its pipe, and how many of its two later writes are scheduling points."""


@pytest.mark.parametrize(("use", "count"), PIPE_USES.values(), ids=PIPE_USES)
def test_a_pipe_is_a_scheduling_point_only_between_processes(script, use, count):
    source = f"""
import os, socket, subprocess, threading, time
(reader, writer), (near, far) = os.pipe(), socket.socketpair()
os.write(writer, b"x")
{use}
for _ in range(2):
    time.sleep(1)
    os.write(writer, bytes(8))
"""
    record = play_noisy(script(source), Noise(), trace=True)
    assert record.status == "valid"
    points = [(event.detail["operation"], event.detail["path"]) for event in record.trace if "step" in event.detail]
    assert points.count(("write", "a pipe")) == count


def test_many_delays_do_not_add_up(script):
    source = """
        import time
        began = time.monotonic()
        with open("log", "wb", buffering=0) as log:
            for _ in range(1000):
                log.write(b"x")
        print(time.monotonic() - began)
    """
    (seconds,) = printed(play_noisy(script(source), Noise(steps=0.5)))
    assert 0.05 < float(seconds) < 0.15


def test_a_signal_during_a_delay_interrupts_the_blocking_call(script):
    source = """
        import os, signal, socket, time
        near, far = socket.socketpair()
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        began = time.monotonic()
        signal.setitimer(signal.ITIMER_REAL, 0.005)
        try:
            near.recv(1)
        except KeyboardInterrupt:
            print(round(time.monotonic() - began, 2))
    """
    schedule = Schedule("hosts", 0, overrides=(StepNoise("a", 1, 0, "read", "a Unix socket", 0, 0.05),))
    assert printed(run(schedule, declare({"a": script(source)}))) == ["0.05"]


def test_threads_can_share_a_stream_of_c(script):
    source = """
        import concurrent.futures, ctypes
        libc = ctypes.CDLL(None)
        libc.fopen.restype = ctypes.c_void_p
        stream = ctypes.c_void_p(libc.fopen(b"log", b"w"))
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            pool.map(lambda _: (libc.fputs(b"x", stream), libc.fflush(stream)), range(4))
        print(open("log").read())
    """
    assert printed(play_noisy(script(source), Noise(step_time=2.0))) == ["xxxx"]


@pytest.mark.parametrize("kind", [faults.Kill, faults.PowerLoss])
def test_a_crash_strikes_before_the_change(script, kind):
    source = """
        import os, time
        with open("data", "ab", buffering=0) as file:
            print(file.tell(), flush=True)
            for _ in range(3):
                file.write(b"x")
                os.sync()
        time.sleep(9)
    """
    crash = Inject(0.0, kind(target="a", duration=0.1), Boundary("a", "disk:write", 3))
    assert printed(play({"a": script(source)}, crash)) == ["0", "2"]


def test_a_kill_during_a_delay_shrinks_to_a_kill_at_the_change(script):
    source = """
        import os
        assert not os.path.exists("data") or os.path.getsize("data")
        open("data", "w").write("x")
    """
    scenario = declare({"a": script(source)})
    kill = Inject(0.03, faults.Kill(target="a", duration=0.1))
    delay = StepNoise("a", 1, 0, "write", "/srv/host/data", 0, 0.05)
    record = run(Schedule("hosts", 0, (kill,), overrides=(delay,), budget="unlimited"), scenario)
    schedule = shrink(scenario, record).schedule
    assert not schedule.overrides
    assert schedule.actions[0].boundary.event == "disk:write_at"


@pytest.mark.smoke
def test_the_child_at_a_scheduling_point_dies_before_it(script):
    source = """
        import os, time
        reader, writer = os.pipe()
        if not os.fork():
            time.sleep(9)
        if not os.fork():
            for byte in b"abc":
                os.write(writer, bytes([byte]))
            os._exit(0)
        print(os.wait()[1], os.read(reader, 9))
    """
    kill = Inject(0.0, faults.KillChild(target="a", running=True), Boundary("a", "child:step", 3))
    assert printed(play({"a": script(source)}, kill)) == ["9 b'ab'"]


def test_a_run_records_which_hosts_could_have_races_in_memory(script):
    threads = script("import threading; threading.Thread().start()")
    uses = play({"a": threads, "b": script("pass", name="alone.py")}).statistics.threaded_code
    assert [host for use, host in uses if use == CodeUse.CONCURRENT_PROCESSES] == ["a"]
