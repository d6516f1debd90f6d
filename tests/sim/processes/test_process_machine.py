"""A process host sees its own clocks, devices and interfaces, also by the routes that servers in other languages take."""

import platform
import signal
import subprocess
import uuid

import pytest
from process_runs import play, printed

from killpoint.report.failures.notes import note_lines

pytestmark = pytest.mark.slow

needs_x86 = pytest.mark.skipif(platform.machine() != "x86_64", reason="only x86-64 traps the cycle counter")


@pytest.mark.smoke
def test_each_handle_of_the_c_library_has_the_virtual_clock(script):
    source = """
        import ctypes, time
        path = next(line.split()[-1] for line in open("/proc/self/maps") if "/libc.so" in line)
        for name in "libc.so.6", path, "librt.so.1", "libm.so.6":
            library = ctypes.CDLL(name)
            print(library.time(None) - int(time.time()), library.strlen(b"abc"), hasattr(library, "lockstep_serve"))
    """
    assert printed(play({"a": script(source)})) == ["0 3 False"] * 4


def test_only_shared_memory_looks_like_memory(script):
    source = """
        import os, subprocess
        os.mkdir("/dev/shm/inner")
        open("/dev/shm/inner/file", "w"), open("log", "w"), os.symlink("/dev/shm", "link")
        for path in "/dev/shm/", "/dev/shm/inner/file", "link", "log", ".":
            by_statx = int(subprocess.check_output(["stat", "-Lc%d", path]))
            (device,) = {os.stat(path).st_dev, os.fstat(os.open(path, os.O_RDONLY)).st_dev, by_statx}
            print(device == os.stat("/dev/shm").st_dev, b"tmpfs" in subprocess.check_output(["stat", "-fc%T", path]))
    """
    assert printed(play({"a": script(source)})) == ["True True"] * 3 + ["False False"] * 2


def test_a_relative_path_leads_from_a_real_folder_into_the_hosts_own(script):
    source = """
        import os, subprocess
        subprocess.run(["mkdir", "-p", "/srv/host/data/a", "/var/tmp/data/b"], check=True)
        os.mkdir("tmp/data/c", dir_fd=os.open("/var", os.O_RDONLY))
        os.chdir("/")
        print(*os.listdir("srv/host/data"), *sorted(os.listdir("/var/tmp/data")), "usr" in os.listdir())
    """
    assert printed(play({"a": script(source)})) == ["a b c True"]


def test_native_asynchronous_io_is_absent(script):
    source = """
        import ctypes, errno, os
        io_setup = {"x86_64": 206, "aarch64": 0}[os.uname().machine]
        print(ctypes.CDLL(None, use_errno=True).syscall(io_setup, 1, ctypes.byref(ctypes.c_long())), errno.errorcode[ctypes.get_errno()])
    """
    assert printed(play({"a": script(source)})) == ["-1 ENOSYS"]


def test_only_the_caller_can_own_a_descriptor(script):
    source = """
        import fcntl, os, socket, struct, time
        FIOSETOWN = 0x8901
        left, right = socket.socketpair()
        child = os.fork() or time.sleep(99)
        for owner in os.getpid(), child, 0:
            for call, *arguments in (fcntl.fcntl, fcntl.F_SETOWN, owner), (fcntl.ioctl, FIOSETOWN, struct.pack("i", owner)):
                try:
                    call(left, *arguments)
                    print(fcntl.fcntl(left, fcntl.F_GETOWN) == owner)
                except PermissionError:
                    print("refused")
    """
    record = play({"a": script(source)})
    assert printed(record) == ["True", "True", "refused", "refused", "True", "True"]
    assert any("SIGIO" in line for line in note_lines(record))


def test_each_host_has_its_own_interface(script):
    source = """
        import fcntl, glob, socket, uuid
        SIOCGIFADDR = 0x8915
        address = fcntl.ioctl(socket.socket(), SIOCGIFADDR, b"eth0".ljust(40, bytes(1)))[20:24]
        assert socket.inet_ntoa(address) == socket.gethostbyname(socket.gethostname())
        assert uuid.uuid1().node.to_bytes(6) == bytes([2, 0]) + address
        assert not glob.glob("/sys/class/net/*/address")
        print(uuid.uuid1().node)
    """
    pytest.importorskip("_uuid")
    assert len(set(printed(play(dict.fromkeys("ab", script(source)))))) == 2


def test_a_loop_that_only_reads_a_clock_lets_time_pass(script):
    source = """
        import ctypes, time
        libc = ctypes.CDLL(None)
        for read in time.monotonic, time.perf_counter, lambda: libc.time(None):
            time.sleep(0.99 - time.time() % 1)
            start, end = time.monotonic(), read() + 0.02
            while read() < end:
                pass
            print(0 < time.monotonic() - start < 0.05)
    """
    assert printed(play({"a": script(source)})) == ["True"] * 3


def test_the_length_of_a_spin_does_not_depend_on_cached_bytecode(script):
    source = """
        import importlib, os, sys, time
        sys.dont_write_bytecode = False
        sys.pycache_prefix = None  # the host inherits it, and may not write there
        sys.path.insert(0, "/run")
        with open("/run/fresh.py", "w") as file:
            file.write("pass")
        for _ in range(2):
            time.sleep(1)
            importlib.import_module("fresh")
            start, rounds = time.monotonic(), 0
            while time.monotonic() == start:
                rounds += 1
            print(rounds)
            assert os.path.exists(sys.modules.pop("fresh").__spec__.cached)
    """
    compiled, cached = printed(play({"a": script(source)}))
    assert compiled == cached


CYCLES = r"""
#define _GNU_SOURCE
#include <aio.h>
#include <assert.h>
#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>
static sigjmp_buf back;
static void show(void) { unsigned processor; dprintf(1, "%llu %llu\n", __builtin_ia32_rdtsc(), __builtin_ia32_rdtscp(&processor)); }
static void handle(int number) { show(); }
static void recover(int number) { show(); siglongjmp(back, 1); }
static void destroy(void *value) { show(); }
static void *work(void *key) { show(); pthread_setspecific(*(pthread_key_t *)key, key); return 0; }
static void crash(void) { *(volatile int *)8 = 0; }
int main(int count, char **arguments) {
    if (count > 1) { show(); return 0; }
    struct sigaction action = {.sa_handler = handle};
    sigfillset(&action.sa_mask);
    BODY
}
"""
SITUATIONS = {
    "time": ("long start = __builtin_ia32_rdtsc(); sleep(2); assert((__builtin_ia32_rdtsc() - start + 9999) / 1000000000 == 2);", 0, 0),
    "blocked": (
        """sigset_t seen; pthread_t id; pthread_key_t key;
        sigprocmask(SIG_BLOCK, &action.sa_mask, 0); usleep(1); show();
        pthread_sigmask(SIG_BLOCK, 0, &seen); assert(sigismember(&seen, SIGSEGV));
        pthread_key_create(&key, destroy); pthread_create(&id, 0, work, &key); pthread_join(id, 0);""",
        3,
        0,
    ),
    "other handler": ("sigaction(SIGALRM, &action, 0); alarm(1); sigdelset(&action.sa_mask, SIGALRM); sigsuspend(&action.sa_mask);", 1, 0),
    "own handler": ("assert(signal(SIGSEGV, recover) == SIG_DFL); show(); if (!sigsetjmp(back, 1)) crash(); show();", 3, 0),
    "handler for one crash": ("action.sa_flags = SA_RESETHAND; sigaction(SIGSEGV, &action, 0); show(); crash();", 2, -signal.SIGSEGV),
    "ignored": ("signal(SIGSEGV, SIG_IGN); raise(SIGSEGV); show(); crash();", 1, -signal.SIGSEGV),
    "fork": ("pthread_atfork(show, show, show); fork(); wait(0);", 3, 0),
    "exec": ('execl("/none", "x", NULL); show(); system("./cycles x"); show(); execle("cycles", "x", "x", NULL, environ);', 4, 0),
    "exec by descriptor": ('fexecve(open("cycles", O_CLOEXEC), (char *[]){"x", "x", 0}, environ);', 1, 0),
    "thread of glibc": (
        """struct aiocb request = {.aio_fildes = open("cycles", 0), .aio_buf = back, .aio_nbytes = 1};
        aio_read(&request); aio_suspend((const struct aiocb *[]){&request}, 1, 0); sleep(1); show();""",
        1,
        0,
    ),
}
"""The body of `main`, the number of lines that it prints, and its exit status."""


@needs_x86
@pytest.mark.parametrize(("body", "count", "status"), SITUATIONS.values(), ids=SITUATIONS)
def test_the_cycle_counter_repeats_and_leaves_signals_working(script, tmp_path, body, count, status):
    program = script("import subprocess\nprint(subprocess.call('./cycles'))", preload=False)
    command = ["cc", "-x", "c", "-", "-o", tmp_path / "project/cycles", "-pthread", "-lrt"]
    subprocess.run(command, input=CYCLES.replace("BODY", body), text=True, check=True)
    first, second = ([line.text for line in play({"a": program}).logs if line.level == "print"] for _ in range(2))
    assert first == second
    assert first[count:] == [str(status)]


def test_a_loop_that_polls_a_non_blocking_descriptor_lets_other_processes_run(script):
    source = """
        import contextlib, os, time
        reader, writer = os.pipe2(os.O_NONBLOCK)
        if os.fork() == 0:
            time.sleep(0.02)
            os.write(writer, b"!")
            os._exit(0)
        data = None
        while data is None:
            with contextlib.suppress(BlockingIOError):
                data = os.read(reader, 1)
        print(data)
    """
    assert printed(play({"a": script(source)})) == ["b'!'"]


def test_a_process_reads_and_sets_its_capabilities_by_its_own_id(script):
    source = """
        import ctypes, os
        libc, sets = ctypes.CDLL(None), (ctypes.c_uint32 * 6)()
        header = (ctypes.c_uint32 * 2)(0x20080522, os.getpid())
        print(libc.capget(header, sets), libc.capset(header, sets))
    """
    assert printed(play({"a": script(source)})) == ["0 0"]


def test_an_executable_begins_with_the_default_action_for_sigpipe(script):
    source = "(yes; echo $? >status) | head -n 1; cat status"
    assert printed(play({"a": script(source, "start.sh", preload=False)})) == ["y", "141"]


def test_the_uuids_of_the_kernel_follow_the_seed(script):
    hosts = {"a": script("for name in uuid uuid boot_id boot_id; do cat /proc/sys/kernel/random/$name; done", "start.sh", preload=False)}
    first, again, other = (printed(play(hosts, seed=seed)) for seed in (1, 1, 2))
    assert first == again
    assert {uuid.UUID(text).version for text in first} == {4}
    assert first[0] != first[1]
    assert first[2] == first[3] != other[2]


@needs_x86
def test_each_way_to_list_proc_shows_logical_ids(script):
    source = """
        import ctypes, os, time
        child = os.fork() or time.sleep(9)
        wanted = [str(os.getpid()), str(child)]
        folder, buffer = os.open("/proc", os.O_RDONLY), ctypes.create_string_buffer(999)
        raw = []
        while size := ctypes.CDLL(None).syscall(217, folder, buffer, 999):
            place = 0
            while place < size:
                raw.append(ctypes.string_at(ctypes.addressof(buffer) + place + 19).decode())
                place += int.from_bytes(buffer[place + 16 : place + 18], "little")
        os.chdir("/proc")
        listings = [raw, os.listdir("."), os.listdir(os.open(".", os.O_RDONLY))]
        print([sorted(filter(str.isdigit, names)) == sorted(wanted) for names in listings])
        print(os.readlink("/proc/self") == wanted[0], open(f"{child}/stat").read().split()[0] == wanted[1])
    """
    assert printed(play({"a": script(source)})) == ["[True, True, True]", "True True"]


def test_the_settings_of_a_search_do_not_reach_a_host(script, monkeypatch):
    for name in ("KILLPOINT_SHRINKING", "KILLPOINT_VERBOSE", "KILLPOINT_COLOUR"):
        monkeypatch.setenv(name, "1")
    names = {line.partition("=")[0] for line in printed(play({"a": script("env", "start.sh", preload=False)}))}
    assert "KILLPOINT_COLOUR" in names
    assert not names & {"KILLPOINT_SHRINKING", "KILLPOINT_VERBOSE"}
