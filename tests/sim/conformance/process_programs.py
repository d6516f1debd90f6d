"""Programs that use processes, shell tools and the C library."""

import ctypes
import fcntl
import os
import resource
import select
import shutil
import signal
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path

import psutil
from both_kernels import attempt, with_processes

LIBC = ctypes.CDLL(None)
LIBC.popen.restype = ctypes.c_void_p
PR_SET_PDEATHSIG, IN_CREATE = 1, 0x100


def start(function, *args):
    pid = os.fork()
    if pid == 0:
        try:
            function(*args)
        finally:
            os._exit(0)
    return pid


def shell(script):
    return subprocess.run(script, shell=True, stdout=subprocess.PIPE, text=True, check=True).stdout.split()


@with_processes
def streams_wait_for_input():
    return shell("{ echo b:1; sleep 0.05; echo a:2; } | sed s/a/c/ | cut -d: -f1 | sort -r")


@with_processes
def streams_wait_for_room():
    return shell("seq 50000 | { sleep 0.05; sed -n '$p'; }")


@with_processes
def pipes_to_commands():
    line = ctypes.create_string_buffer(20)
    source = ctypes.c_void_p(LIBC.popen(b"sleep 0.05; echo late; exit 3", b"r"))
    sink = ctypes.c_void_p(LIBC.popen(b"cat > copy", b"w"))
    LIBC.fgets(line, len(line), source)
    LIBC.fputs(line, sink)
    return LIBC.pclose(source), LIBC.pclose(sink), Path("copy").read_bytes()


@with_processes
def tools_take_absolute_paths():
    Path("f").write_text("b\na\nb\n")
    return shell('sort -o "$PWD/g" "$PWD/f" && uniq "$PWD/g" "$PWD/h" && cp -a "$PWD/h" "$PWD/i" && sed -i s/a/c/ "$PWD/i" && cat i')


@with_processes
def command_in_an_own_folder_of_the_path():
    Path("greet").write_text("#!/bin/sh\necho $1\n")
    os.chmod("greet", 0o755)
    return shell('PATH="$PWD:$PATH"; env greet one; echo two | xargs greet')


@with_processes
def entropy_in_a_pipeline():
    return shell("tr -dc a < /dev/urandom | head -c 1000 | wc -c")


@with_processes
def library_in_an_own_folder():
    shutil.copy(psutil._psutil_linux.__file__, "own.so")
    return hasattr(ctypes.CDLL(os.path.abspath("own.so")), "PyInit__psutil_linux")


@with_processes
def watching_an_own_folder():
    watcher = LIBC.inotify_init()
    LIBC.inotify_add_watch(watcher, os.getcwdb(), IN_CREATE)
    start(os.mkdir, "new")
    return os.read(watcher, 100)[16:].rstrip(b"\0")


@with_processes
def waiting_for_a_group():
    outsider = start(int)
    members = [subprocess.Popen(["sleep", "0.05"], process_group=0) for _ in range(2)]
    first, second = (member.pid for member in members)
    found = [os.getsid(first) == os.getsid(0), os.waitpid(-first, 0)[0] == first, attempt(os.waitpid, -first, 0)]
    return found, os.waitid(os.P_PGID, second, os.WEXITED).si_pid == second, os.waitpid(0, 0)[0] == outsider


@with_processes
def sender_of_a_signal():
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1, signal.SIGCHLD})
    sender = start(os.kill, os.getpid(), signal.SIGUSR1)
    os.wait()
    return [signal.sigwaitinfo({number}).si_pid == sender for number in (signal.SIGUSR1, signal.SIGCHLD)]


@with_processes
def holder_of_a_lock_and_peer_of_a_socket():
    def hold():
        fcntl.lockf(file, fcntl.LOCK_EX)
        with socket.socket(socket.AF_UNIX) as client:
            client.connect("socket")
            client.recv(1)

    region = struct.Struct("hhqqi4x")
    with open("lock", "w") as file, socket.create_server("socket", family=socket.AF_UNIX) as listener:
        child = start(hold)
        with listener.accept()[0] as peer:
            holder = region.unpack(fcntl.fcntl(file, fcntl.F_GETLK, region.pack(fcntl.F_WRLCK, 0, 0, 0, 0)))[-1]
            return holder == child, peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED) == child


@with_processes
def address_of_a_unix_socket():
    found = []
    for address in (os.path.abspath("s"), f"\0{os.getcwd()[-20:]}".encode()):
        with socket.create_server(address, family=socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as client:
            client.connect(listener.getsockname())
            found += [listener.getsockname() == address, client.getpeername() == address]
    return found


@with_processes
def signal_at_the_death_of_the_parent():
    def supervise():
        subprocess.Popen(["sleep", "9"], stdout=writer, preexec_fn=lambda: LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL))  # noqa: PLW1509

    reader, writer = os.pipe()
    start(supervise)
    os.close(writer)
    return select.select([reader], [], [], 5)[0] == [reader]


@with_processes
def process_tree_in_proc():
    worker = start(time.sleep, 9)
    [child] = psutil.Process().children(recursive=True)
    found = [child.pid == worker, child.parent().pid == os.getpid(), f"\nPid:\t{worker}\n" in Path(f"/proc/{worker}/status").read_text()]
    found.append(abs(child.create_time() - time.time()) < 30)
    child.kill()
    return found, child.wait(), worker in psutil.pids()


@with_processes
def low_limit_on_open_files():
    resource.prlimit(os.getpid(), resource.RLIMIT_NOFILE, (64, 100))
    inherited = shell(f"ulimit -Sn; ulimit -Hn; '{sys.executable}' -c 'print(1)'")
    return inherited, [attempt(os.dup, 1) for _ in range(64)][-1]


@with_processes
def own_priority():
    os.setpriority(os.PRIO_PROCESS, os.getpid(), 19)
    return os.getpriority(os.PRIO_PROCESS, os.getpid())


@with_processes
def duration_of_a_computation():
    before = time.perf_counter()
    sum(range(1000))
    return time.perf_counter() > before


@with_processes
def own_sockets_in_proc():
    def list_sockets():
        time.sleep(0.1)
        found = psutil.Process().net_connections()
        return sorted((each.status, int(each.type), each.laddr.ip, each.laddr.port == address[1], len(each.raddr)) for each in found)

    listener = socket.create_server(("127.0.0.1", 0))
    address = listener.getsockname()
    with listener, socket.create_connection(address) as client, listener.accept()[0], socket.socket(type=socket.SOCK_DGRAM) as datagrams:
        datagrams.bind(address)
        before = list_sockets()
        client.shutdown(socket.SHUT_WR)
        listener.close()
        return before, list_sockets(), [Path("/proc/self/net", name).read_text().splitlines()[0].split() for name in ("tcp", "udp")]
