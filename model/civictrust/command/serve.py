"""`civictrust serve`: run one node or the transparency log."""

import signal
import sys
import time
from argparse import Namespace
from contextlib import suppress
from functools import partial
from pathlib import Path

import trio

from ....properties._support.atomic_write import write_atomically
from ....real.service import background
from ....real.service.client import NoAnswerError, ServiceConnection, UnreachableError
from ....real.service.host import ServiceConfig
from ....real.service.lifecycle import ServiceError, locked, run_service
from ....real.service.peers import ClusterConfig
from ....real.service.status_log import StatusLog
from ....sim.host import Host, Program
from ...transparency import transparency_log
from ...wal.ordinary import make_directory
from ...wal.segment import FIRST_FRAME, VERSION, Header
from ..damaged import DamagedNode
from ..node import program
from ..store import ContentStore
from .admission import EmptyNode, had_log, has_log, is_empty
from .arguments import ELECTION_TIMEOUT, GOOD, INTERRUPTED, PREFIX
from .errors import BadInputError, UnhealthyError
from .installation import DATA, LOCK, LOG, NEW, NODE, Node, parse_address, read, refuse_retired
from .output import show
from .served_log import LogHost, ServedLog
from .served_node import ServedNode
from .symptoms import WatchedHost

INCARNATION, OUTPUT = "incarnation", "output.txt"

RAFT = "raft"
"""The stem of a node's Raft log files: `raft.wal` and its later segments."""

JOURNAL = ("role", "term", "leader", "mode", "members", "revoked", "snapshot", "damaged", "partial", "waits", "trouble")
"""The observations that are written to the process's output when they change."""


def run(options: Namespace, *, log_host_type: type[LogHost] = LogHost) -> int:
    """Run the process until it is stopped, or start it in the background with `--detach`.  A planted bug replaces `log_host_type`."""
    folder = folder_of(options)
    node = read(folder / NODE, Node)
    refuse_retired(node, options.cluster)
    if options.detach:
        _start_in_background(node, folder, options)
        return GOOD
    with locked(folder / LOCK):
        make_directory(folder / DATA)
        _refuse_newer(folder / DATA)
        stopped = trio.run(_serve, node, folder, options, log_host_type if node.name == LOG else WatchedHost)
    return INTERRUPTED if stopped is signal.SIGINT else GOOD


def _start_in_background(node: Node, folder: Path, options: Namespace) -> None:
    """Start the process in the background unless it is already running, and wait until it answers.

    Raises:
        UnhealthyError: The process was already running but is hung or has just exited.
    """
    process = background.find_lock_holder(folder / LOCK)
    settings = {"--memory": options.memory, "--election-timeout": options.election_timeout}
    given = [flag for flag, value in settings.items() if value]
    if process is None:
        if is_serving(node):
            raise BadInputError(f"{node.name} serves at {node.listen} already, from another folder or machine; stop that process first")
        command = [sys.executable, "-m", f"{__package__}", "serve", str(folder.absolute())]
        command += [f"{flag}={settings[flag]}" for flag in given]
        try:
            process = background.start(command, folder / OUTPUT, lambda: is_serving(node), options.timeout)
        except ServiceError as error:  # it may quote the child's own message
            raise ServiceError(str(error).removeprefix(PREFIX)) from None
    elif given:
        raise BadInputError(f"{node.name} runs already as process {process}, so {given[0]} would have no effect; stop it first")
    else:
        until = time.monotonic() + options.timeout
        while not is_serving(node):
            if background.find_lock_holder(folder / LOCK) != process:
                raise UnhealthyError(f"{node.name} (process {process}) has just exited; repeat the command")
            if time.monotonic() > until:
                raise UnhealthyError(
                    f"{node.name} is hung: process {process} runs, but has not answered at {node.listen} for {options.timeout:g} s; "
                    f"end it with civictrust stop {node.name} --force, then start it again"
                )
            time.sleep(background.LOOK)
    facts = {"name": node.name, "address": node.listen, "process": process}
    show(options, facts, [f"{node.name} serves at {node.listen}, process {process}"])


def is_serving(node: Node) -> bool:
    """Return True if the process answers a request.  Connecting is not enough, because it listens before recovery, which may fail."""
    try:
        with ServiceConnection(parse_address(node.listen), node.cluster, timeout=0.5, name=node.name) as connection:
            connection.ask(("log-checkpoint",) if node.name == LOG else ("status",), timeout=0.5)
    except UnreachableError, NoAnswerError:
        return False
    return True


def folder_of(options: Namespace) -> Path:
    """Return the process's folder.  The argument is a path, or a name in the cluster's folder."""
    for folder in (Path(options.process), options.cluster / options.process):
        if (folder / NODE).exists():
            return folder
    raise BadInputError(f"{options.process} is not a process folder: there is no {NODE} in it or in {options.cluster / options.process}")


async def _serve(node: Node, folder: Path, options: Namespace, host_type: type[WatchedHost]) -> signal.Signals | None:
    members = {name: parse_address(address) for name, address in (*node.nodes.items(), (LOG, node.log))}
    identity = ServiceConfig(
        name=node.name,
        system=tuple(node.nodes),
        cluster=ClusterConfig(node.cluster, members, bytes.fromhex(node.secret)),
        operators={name: bytes.fromhex(key) for name, key in node.operators.items()},
        settings=node.settings,
        data=folder / DATA,
        incarnation=_increment_incarnation(folder / INCARNATION),
        memory_limit=options.memory and options.memory * 1_000_000,
    )
    host = host_type(identity, StatusLog(node.name, sys.stderr, JOURNAL), options.election_timeout or ELECTION_TIMEOUT)

    def announce_ready() -> None:
        show(options, {"name": node.name, "address": node.listen}, f"{node.name} serves at {node.listen}")
        sys.stdout.flush()

    return await run_service(_choose_program(node, host, folder / DATA), host, parse_address(node.listen), announce_ready)


def _choose_program(node: Node, service: WatchedHost, data: Path) -> Program:
    """Return the program to run, after checking whether any log file has shrunk.

    A node whose Raft log shrank is treated as damaged and is replaced.  A transparency log that shrank refuses to start, because it would
    contradict its own signed checkpoints.
    """
    disk = service.disk
    lost = disk.describe_shrunken_logs()
    if node.name == LOG:
        if lost:
            raise BadInputError(
                f"{next(iter(lost.values()))}; the log would contradict itself: restore the file from a copy that is complete"
            )
        return transparency_log(bytes.fromhex(node.log_secret), log=ServedLog)
    keys = node.make_key_ring()
    damage = next((what for name, what in lost.items() if name == f"{RAFT}.wal" or name.startswith(f"{RAFT}-")), None)

    async def admit(host: Host) -> bool:
        if has_log(data):
            return node.name not in node.founders
        was_reinstalled = node.name in node.founders and not data.with_name(NEW).exists()
        return await EmptyNode(host, node.founders, founded=was_reinstalled or had_log(data, disk)).wait_for_admission()

    async def run_node(host: Host) -> None:
        if damage is not None:
            await DamagedNode(host, damage, ContentStore(host.disk)).serve_until_replaced()
        await program(ServedNode, keys, bytes.fromhex(node.log_key), founders=node.founders, admit=admit)(host)

    return service.confine(run_node, partial(is_empty, data))


def _refuse_newer(data: Path) -> None:
    """Refuse logs of a newer format version, so that they are not mistaken for damaged logs and replaced."""
    for path in sorted(data.glob("*.wal")):
        with path.open("rb") as file:
            header = Header.decode(file.read(FIRST_FRAME))
        if header is not None and header.version > VERSION:
            newer = f"{path} was written in version {header.version} of the format, but this program reads version {VERSION}"
            raise BadInputError(f"{newer}: use a newer Killpoint")


def _increment_incarnation(path: Path) -> int:
    """Increment and return the process's start count.  The count is only informational, so a damaged file or a full disk stops no start."""
    try:
        count = int(path.read_bytes()[:20])  # the digits of 64 bits
    except FileNotFoundError, ValueError:
        count = 0
    with suppress(OSError):
        write_atomically(path, [b"%d\n" % (count + 1)])
    return count + 1
