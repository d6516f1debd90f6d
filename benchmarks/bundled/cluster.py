"""Compare the throughput and failover time of real three-node CivicTrust and etcd clusters, on loopback with fsync.

    python -m benchmarks.bundled.cluster [--etcd PATH/TO/etcd]
    python -m benchmarks.bundled.cluster --entries 100000

The first command alternates between the two systems, on the same disk and with the same number of Python client threads.  An etcd write has
the size of a document.  etcd uses its default election timeout of 1 s, and CivicTrust uses 0.15 to 0.3 s.

The second command measures the startup of a node with that many log entries, killed just before its next snapshot.
"""

import json
import os
import signal
import statistics
import subprocess
import tempfile
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPException
from itertools import count, pairwise
from pathlib import Path
from socket import socket
from threading import Thread

import trio

from benchmarks.support.command import Parser
from benchmarks.support.optional import has_program
from killpoint.model.civictrust.command import main as civictrust
from killpoint.model.civictrust.command.installation import CLUSTER, NODE, OPERATOR, Cluster, Node, Operator, parse_address, read
from killpoint.model.civictrust.document import Document, issue_document
from killpoint.model.civictrust.keys import KeyRing
from killpoint.model.civictrust.ledger import Ledger
from killpoint.model.civictrust.recovery import issue_command, session_of
from killpoint.model.civictrust.store import ContentStore
from killpoint.model.raft import Entry, Persist, RaftStorage, Request, SessionTable, Snapshot
from killpoint.real.service import background
from killpoint.real.service.auth import Signer
from killpoint.real.service.client import NoAnswerError, RefusedError, ServiceConnection, UnreachableError
from killpoint.real.service.disk import FreshDisk

SUBJECT = "lot 7 belongs to Ada, who bought it from Bob for a price that both have agreed upon"


class CivicTrust:
    """A running CivicTrust cluster."""

    name = "civictrust"

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.cluster = read(folder / CLUSTER, Cluster)
        operator = read(folder / OPERATOR, Operator)
        self._signer = Signer(operator.name, bytes.fromhex(operator.secret))

    def client(self, number: int) -> Callable[[], bool]:
        """Return a function that issues one document and returns True on success."""
        connection: ServiceConnection | None = None
        names = [*self.cluster.nodes]
        turn, documents = 0, count()

        def issue() -> bool:
            nonlocal connection, turn
            body = ("issue", f"{time.monotonic_ns()}-{number}-{next(documents)}", "registry", SUBJECT, 0.0)
            try:
                if connection is None:
                    address = parse_address(self.cluster.nodes[names[turn % len(names)]])
                    connection = ServiceConnection(address, self.cluster.name, self._signer, timeout=0.5)
                match connection.ask(body, timeout=2.0):
                    case ("issued", _):
                        return True
                    case ("redirect", str(leader)):
                        turn = names.index(leader)
                    case _:
                        turn += 1
            except UnreachableError, NoAnswerError, RefusedError:
                turn += 1
            if connection is not None:
                connection.close()
            connection = None
            return False

        return issue

    def kill_leader(self) -> None:
        """Send SIGKILL to the leader."""
        for name, address in self.cluster.nodes.items():
            with ServiceConnection(parse_address(address), self.cluster.name) as connection:
                status = dict(connection.ask(("status",), timeout=2.0))  # type: ignore[call-overload]  # pairs
            if status["role"] == "leader":
                process = background.find_lock_holder(self.folder / name / "lock")
                assert process is not None
                os.kill(process, signal.SIGKILL)
                return


@contextmanager
def running_civictrust(folder: Path) -> Iterator[CivicTrust]:
    """Run a CivicTrust cluster inside the block."""
    quiet = ["--cluster", str(folder)]
    civictrust(["init", str(folder), "--port", "0"])
    names = [path.parent.name for path in sorted(folder.glob(f"*/{NODE}"))]
    try:
        for name in names:
            assert civictrust(["serve", name, "--detach", *quiet]) == 0
        yield CivicTrust(folder)
    finally:
        for name in names:
            background.stop(folder / name / "lock", 30.0)


class Etcd:
    """A running etcd cluster.  Clients use its JSON gateway."""

    name = "etcd"

    def __init__(self, processes: list[subprocess.Popen[bytes]], ports: list[int]) -> None:
        self._processes = processes
        self._ports = ports

    def client(self, number: int) -> Callable[[], bool]:
        """Return a function that writes one value and returns True on success."""
        turn, values = number, count()
        connection = HTTPConnection("127.0.0.1", self._ports[turn % 3], timeout=2.0)

        def put() -> bool:
            nonlocal connection, turn
            key, value = (b64encode(text.encode()).decode() for text in (f"{number}-{next(values)}", SUBJECT * 4))
            try:
                connection.request("POST", "/v3/kv/put", json.dumps({"key": key, "value": value}))
                answer = connection.getresponse()
                answer.read()
            except OSError, HTTPException:
                connection.close()
                turn += 1
                connection = HTTPConnection("127.0.0.1", self._ports[turn % 3], timeout=2.0)
                return False
            return answer.status == 200

        return put

    def kill_leader(self) -> None:
        """Send SIGKILL to the leader."""
        for process, port in zip(self._processes, self._ports, strict=True):
            connection = HTTPConnection("127.0.0.1", port, timeout=2.0)
            connection.request("POST", "/v3/maintenance/status", "{}")
            status = json.loads(connection.getresponse().read())
            connection.close()
            if status["leader"] == status["header"]["member_id"]:
                process.kill()
                return


@contextmanager
def running_etcd(program: Path, folder: Path) -> Iterator[Etcd]:
    """Run an etcd cluster inside the block."""
    sockets = [socket() for _ in range(6)]
    for each in sockets:
        each.bind(("127.0.0.1", 0))
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    members = ",".join(f"e{number}=http://127.0.0.1:{ports[3 + number]}" for number in range(3))
    processes = []
    for number in range(3):
        client, peer = f"http://127.0.0.1:{ports[number]}", f"http://127.0.0.1:{ports[3 + number]}"
        options = {
            "name": f"e{number}",
            "data-dir": str(folder / f"e{number}"),
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": members,
            "log-level": "error",
        }
        command = [str(program), *(f"--{name}={value}" for name, value in options.items())]
        processes.append(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    try:
        yield Etcd(processes, ports)
    finally:
        for process in processes:
            process.kill()
            process.wait()


System = CivicTrust | Etcd


def load(system: System, clients: int, seconds: float, during: Callable[[], None] = lambda: None) -> list[float]:
    """Run client threads for `seconds`, and return the time of each successful request in seconds since the start."""
    began = time.monotonic()
    done: list[float] = []

    def ask(number: int) -> None:
        request = system.client(number)
        while time.monotonic() - began < seconds:
            if request():
                done.append(time.monotonic() - began)

    threads = [Thread(target=ask, args=(number,)) for number in range(clients)]
    for thread in threads:
        thread.start()
    during()
    for thread in threads:
        thread.join()
    return sorted(done)


def throughput(system: System, clients: int, seconds: float) -> float:
    """Return the successful requests per second, after one second of warm-up."""
    return sum(moment > 1.0 for moment in load(system, clients, seconds + 1.0)) / seconds


def failover(system: System) -> float:
    """Kill the leader under the load of four clients, and return the longest gap between two successes in seconds."""
    killed = 0.0

    def kill() -> None:
        nonlocal killed
        time.sleep(1.0)
        killed = 1.0
        system.kill_leader()

    moments = load(system, 4, 8.0, kill)
    return max(later - earlier for earlier, later in pairwise(moments) if later > killed)


def until_it_works(system: System) -> None:
    """Wait until a request succeeds."""
    request = system.client(0)
    while not request():
        time.sleep(0.05)


def compare(etcd: Path, clients: int, seconds: float, rounds: int) -> None:
    """Print the median results of both systems and their ratio, or CivicTrust's alone if etcd is missing."""
    has_etcd = has_program(str(etcd), "etcd-server")
    rates: dict[str, list[float]] = {"civictrust": [], "etcd": []}
    gaps: dict[str, list[float]] = {"civictrust": [], "etcd": []}
    for _ in range(rounds):
        with tempfile.TemporaryDirectory() as folder:
            systems = [running_civictrust(Path(folder, "civictrust"))]
            if has_etcd:
                systems.append(running_etcd(etcd, Path(folder)))
            for running in systems:
                with running as system:
                    until_it_works(system)
                    rates[system.name].append(throughput(system, clients, seconds))
                    gaps[system.name].append(failover(system))
    for what, unit, found in (("documents or values per second", "", rates), ("failover time", " s", gaps)):
        ours = statistics.median(found["civictrust"])
        line = f"{what}: civictrust {ours:,.2f}{unit}"
        if has_etcd:
            theirs = statistics.median(found["etcd"])
            line += f", etcd {theirs:,.2f}{unit}, ratio {ours / theirs:.2f}"
        print(line)


async def fill(folder: Path, entries: int) -> None:
    """Write the disk of a node that has issued `entries` documents and was killed just before its next snapshot."""
    node = read(folder / NODE, Node)
    keys = KeyRing(node.issuers, node.seal)
    disk = FreshDisk(folder / "data")
    store, storage, ledger, sessions = ContentStore(disk), RaftStorage(disk), Ledger(keys.public), SessionTable()
    covered = entries - int(node.settings["snapshot_every"]) + 1
    tail = []
    for index in range(1, entries + 1):
        signed = issue_document(Document(f"request-{index}", "registry", SUBJECT, 1.0), keys.secrets["registry"])
        await store.write(signed)
        request = Request(session_of(signed), 0, issue_command(signed, 1.0))
        if index <= covered:
            sessions.record_result(request, ledger.apply(index, request.command))
        else:
            tail.append(Entry(1, request))
    await storage.restore(Snapshot(covered, 1, "benchmark", ("n1",), sessions.rows(), ledger.snapshot()))
    for first in range(0, len(tail), 64):
        await storage.save(Persist(None, covered + 1 + first, tuple(tail[first : first + 64])))
    disk.finish()  # otherwise the first start would wait for these writes


def start(entries: int) -> None:
    """Print how long a node with `entries` log entries takes to respond, and to issue its first document."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name, "civictrust")
        civictrust(["init", str(folder), "--port", "0", "--nodes", "1"])
        trio.run(fill, folder / "n1", entries)
        answers, issues = [], []
        for _ in range(3):
            began = time.monotonic()
            assert civictrust(["serve", "n1", "--detach", "--timeout", "60", "--cluster", str(folder)]) == 0
            answers.append(time.monotonic() - began)
            until_it_works(CivicTrust(folder))
            issues.append(time.monotonic() - began)
            process = background.find_lock_holder(folder / "n1" / "lock")
            assert process is not None
            os.kill(process, signal.SIGKILL)
            while background.find_lock_holder(folder / "n1" / "lock") is not None:
                time.sleep(0.01)
    told = f"answers after {statistics.median(answers):.2f} s, issues after {statistics.median(issues):.2f} s"
    print(f"a node with {entries:,} entries in its log {told}")


def main() -> None:
    """Run the benchmark that the options select."""
    parser = Parser(__doc__)
    parser.add_argument("--etcd", type=Path, default="etcd", metavar="FILE", help="the etcd executable (default: from the path)")
    parser.add_argument("--clients", type=int, default=32)
    parser.add_argument("--seconds", type=float, default=5.0)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--entries", type=int, help="measure the start of a node with this many log entries instead")
    options = parser.parse_args()
    if options.entries:
        start(options.entries)
    else:
        compare(options.etcd, options.clients, options.seconds, options.rounds)


if __name__ == "__main__":
    main()
