"""Calls of process hosts that `tests/sim/conformance` cannot compare, because they involve a search, a fault, the project or other hosts."""

import os
import socket
import subprocess
import sys
import time

import pytest
from process_runs import declare, play, printed

from killpoint import Inject, Schedule, faults
from killpoint.explore.campaign.sampling_timer import sample_main_thread
from killpoint.report.failures.notes import note_lines
from killpoint.sim.schedule import StepNoise
from killpoint.sim.session import run

pytestmark = pytest.mark.slow


def compile_library(source, target, *flags):
    target.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", target, *flags], input=source, text=True, check=True)


@pytest.mark.smoke
def test_a_blocked_process_is_unknown_while_a_search_samples_itself(script):
    samples = []
    with sample_main_thread(lambda _frame: samples.append(None)):
        record = play({"a": script("import os, time\ntime.sleep(7)\nos.mkfifo('f')\nopen('f')")}, seconds=8)
    assert samples
    assert record.status == "unknown"
    assert any("waits in the system call openat" in verdict.reason for verdict in record.verdicts)


def test_a_library_of_the_project_loads_and_finds_its_plugin(script, tmp_path):
    compile_library("int unused;", tmp_path / "project/native/plugins/libplugin.so")
    loader = '#include <dlfcn.h>\nint load(void) { return dlopen("libplugin.so", RTLD_NOW) != 0; }'
    compile_library(loader, tmp_path / "project/native/loader.so", "-Wl,-rpath,$ORIGIN/plugins", "-ldl")
    assert printed(play({"a": script("import ctypes\nprint(ctypes.CDLL('/srv/host/native/loader.so').load())")})) == ["1"]


def test_a_handler_in_c_gets_the_logical_id_of_the_sender(script, tmp_path):
    source = """
        #include <signal.h>
        static volatile int sender;
        static void handle(int number, siginfo_t *details, void *context) { sender = details->si_pid; }
        int find_sender(void) {
            struct sigaction action = {.sa_sigaction = handle, .sa_flags = SA_SIGINFO}, seen;
            sigaction(SIGUSR1, &action, 0);
            sigaction(SIGUSR1, 0, &seen);
            raise(SIGUSR1);
            return seen.sa_sigaction == handle ? sender : -1;
        }
    """
    compile_library(source, tmp_path / "project/handler.so")
    assert printed(play({"a": script("import ctypes, os\nprint(ctypes.CDLL('./handler.so').find_sender() - os.getpid())")})) == ["0"]


def test_a_thread_is_not_delayed_while_it_holds_the_lock_of_a_stream(script):
    source = """
        import ctypes, threading
        libc = ctypes.CDLL(None)
        libc.fopen.restype = ctypes.c_void_p
        stream = ctypes.c_void_p(libc.fopen(b"log", b"w"))
        def write():
            libc.fputs(b"x", stream), libc.fflush(stream)
        other = threading.Timer(0.01, write)
        other.start(), write(), other.join()
        print(open("log").read())
    """
    schedule = Schedule("hosts", 0, overrides=(StepNoise("a", 1, 0, "write", "/srv/host/log", 0, 0.05),))
    assert printed(run(schedule, declare({"a": script(source)}))) == ["xx"]


def test_grpc_resolves_the_name_of_a_host(script):
    source = """
        import concurrent.futures, socket, grpc
        if socket.gethostname() == "backend":
            server = grpc.server(concurrent.futures.ThreadPoolExecutor(1))
            server.add_insecure_port("0.0.0.0:1")
            server.start()
            server.wait_for_termination()
        try:
            grpc.insecure_channel("backend:1").unary_unary("/No/Method")(b"", timeout=3, wait_for_ready=True)
        except grpc.RpcError as error:
            print(error.code().name)
    """
    assert printed(play(dict.fromkeys(("backend", "frontend"), script(source)))) == ["UNIMPLEMENTED"]


def test_extended_attributes_stay_inside_one_run_of_the_host(script, tmp_path):
    source = """
        import os, sys
        for file, follows in (sys.argv[1], True), (sys.argv[1], False), (os.open(sys.argv[1], os.O_RDONLY), True):
            for call, *arguments in (os.setxattr, "user.new", b""), (os.removexattr, "user.old"):
                try:
                    call(file, *arguments, follow_symlinks=follows)
                except PermissionError:
                    print("refused")
        for own in "/srv/host", "/srv/host/given":
            before = "user.own" in os.listxattr(own)
            os.setxattr(own, "user.own", b"1")
            print(before, os.getxattr(own, "user.own"))
    """
    real = tmp_path / "real"
    real.touch()
    try:
        os.setxattr(real, "user.old", b"")
    except OSError:
        pytest.skip("the file system has no extended attributes")
    before = os.listxattr(real)
    program = script(source, args=[str(real)], files={"given": "x"})
    for _ in range(2):
        record = play({"a": program})
        if any("Operation not supported" in line.text for line in record.logs):
            pytest.skip("the file system of hosts has no extended attributes")
        assert printed(record) == ["refused"] * 6 + ["False b'1'"] * 2
    assert os.listxattr(real) == before


def test_many_readings_do_not_put_a_clock_ahead_of_other_hosts(script):
    def receive(_host):
        with socket.socket(type=socket.SOCK_DGRAM) as datagrams:
            datagrams.bind(("", 1))
            print(float(datagrams.recv(99)) < time.time())

    source = """
        import socket, time
        end = time.time() + 0.2
        while time.time() < end:
            pass
        socket.socket(type=socket.SOCK_DGRAM).sendto(str(time.time()).encode(), ("b", 1))
    """
    assert printed(play({"a": script(source), "b": receive})) == ["True"]


def test_readings_of_a_frozen_clock_are_equal(script):
    program = script("import time\nfor _ in range(3):\n    print(time.time_ns() == time.time_ns())\n    time.sleep(1)")
    assert printed(play({"a": program}, Inject(0.5, faults.ClockFreeze(target="a", duration=1.0)))) == ["False", "True", "False"]


@pytest.mark.parametrize(
    ("call", "words"),
    [
        ("list(Path().rglob('*.sql'))", "folders are links"),
        ("list(os.walk(os.getcwd()))", "folders are links"),
        ("os.system('find sql')", "folders are links"),
        ("open('/proc/self/smaps')", "the real machine's threads, memory maps"),
        ("signal.setitimer(signal.ITIMER_PROF, 1)", "never expire"),
        ("os.listdir(), os.listdir('sql'), Path('sql/a.sql').resolve()", None),
    ],
)
def test_a_report_names_only_the_differences_that_its_run_met(script, tmp_path, call, words):
    (tmp_path / "project/sql").mkdir(parents=True)
    lines = note_lines(play({"a": script(f"import os, signal\nfrom pathlib import Path\n{call}")}))
    assert [words in line for line in lines] == ([True] if words else [])


def test_a_port_without_reuse_is_named_only_after_a_restart(script):
    hosts = {"a": script("import socket, time\nsocket.socket().bind(('', 80))\ntime.sleep(99)")}
    assert not note_lines(play(hosts))
    assert "SO_REUSEADDR" in note_lines(play(hosts, Inject(1.0, faults.Kill(target="a", duration=1.0))))[0]


def test_pytest_prints_a_difference(tmp_path):
    (tmp_path / "main.py").write_text("import time\nopen('/proc/self/smaps')\ntime.sleep(1e6)")
    (tmp_path / "test_it.py").write_text(
        "from killpoint import Scenario, app, machine\n"
        "class One(Scenario):\n    hosts = {'web': app('main.py', process=True)}\n"
        "TestOne = machine(One).TestCase\n"
    )
    output = subprocess.check_output([sys.executable, "-m", "pytest", "--killpoint-examples=2"], cwd=tmp_path, text=True)
    assert "On web, unlike on Linux, /proc shows" in " ".join(output.split())
