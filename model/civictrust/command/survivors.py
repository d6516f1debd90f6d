"""Find the processes that still run when a restore begins.  An old majority and the restored one would both acknowledge requests."""

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

from ....properties.history import Value
from ....real.service.client import NoAnswerError, RefusedError, ServiceConnection, UnreachableError
from ....real.service.host import SERVICE
from ..health import Mode
from .cluster import LOCAL
from .epochs import read_epoch
from .errors import BadInputError
from .installation import CLUSTER, DATA, LOG, NODE, Cluster, Node, parse_address, read

__all__ = ["RunningNode", "Survivors", "describe_moves", "find_survivors", "refuse_moves", "refuse_old_majority", "refuse_shared_log"]

Place = tuple[str, str]
"""The name and the address of a process."""


class RunningNode(NamedTuple):
    """A node that takes part in Raft.  `has_leader` shows that it is in contact with a majority, which may be out of our reach."""

    epoch: int
    members: tuple[str, ...]
    has_leader: bool


class Survivors(NamedTuple):
    """The processes that answer.

    Attributes:
        nodes: The nodes at this folder's addresses, by name.
        log_nodes: The nodes at the transparency log's addresses.  The log stops them when it learns of a later epoch.
        log_places: Those addresses, or none if the log does not answer.
        log_epoch: The log's epoch, or 0 if it is unknown.
    """

    nodes: Mapping[str, RunningNode]
    log_nodes: Mapping[str, RunningNode]
    log_places: Sequence[Place]
    log_epoch: int


def find_survivors(home: Path, nodes: Sequence[Node]) -> Survivors:
    """Ask every address in `cluster.json` and in the configurations of `nodes`, which may differ.  Then ask those that the log uses."""
    files: list[Node | Cluster] = [*nodes]
    if (home / CLUSTER).exists():
        files.append(read(home / CLUSTER, Cluster))
    places = list(dict.fromkeys(place for file in files for place in (*file.nodes.items(), (LOG, file.log))))
    reports = _request_all(nodes[0].cluster, places)
    log_epoch = read_epoch(home / LOG / DATA, LOG).number
    log_places: list[Place] = []
    for (name, _), facts in reports.items():
        match {"epoch": 0, "nodes": (), **facts}:
            case {"epoch": int(epoch), "nodes": tuple(addresses)} if name == LOG:
                log_epoch = max(log_epoch, epoch)
                log_places += addresses
    all_reports = reports | _request_all(nodes[0].cluster, [place for place in log_places if place not in reports])
    log_nodes = _read_nodes({place: all_reports[place] for place in log_places})
    return Survivors(_read_nodes(reports), log_nodes, log_places, log_epoch)


def refuse_old_majority(nodes: Mapping[str, RunningNode], epoch: int) -> None:
    """Raise `BadInputError` if nodes outside the restore's `epoch` can still issue documents."""
    if names := _find_old_majority(nodes, epoch):
        raise BadInputError(
            f"nothing was restored: a majority of the nodes still serves ({names} answered), and would go on issuing; "
            "stop them first, or repair a single node as in DEAD DISK in recovery-runbook.txt"
        )


def refuse_shared_log(log_nodes: Mapping[str, RunningNode], epoch: int) -> None:
    """Raise `BadInputError` if the restore's `epoch` would stop a working cluster through its transparency log."""
    if names := _find_old_majority(log_nodes, epoch):
        raise BadInputError(
            f"nothing was restored: a majority at other addresses still serves with the same log ({names} answered), "
            f"and would stop for good; for a trial, copy {LOG}/{NODE} here and run civictrust address {LOG}=HOST:PORT; "
            "to replace those nodes, stop them or add --stop-old-nodes"
        )


def describe_moves(home: Path, nodes: Sequence[Node], log_places: Sequence[Place]) -> str:
    """Return the step that tells the transparency log where `nodes` are, or "" if it knows.  Its answers go only to its own addresses."""
    known = dict(log_places) or _read_log_addresses(home)
    addresses = {node.name: node.nodes.get(node.name, node.listen) for node in nodes}
    moved = [f"{name}={address}" for name, address in addresses.items() if known and known.get(name) != address]
    if not moved:
        return ""
    problem = "the transparency log has other addresses for the nodes, and anchors nothing unless those reach them"
    return f"{problem}; on its machine, run civictrust address {' '.join(moved)} and restart it"


def refuse_moves(home: Path, nodes: Sequence[Node], log_places: Sequence[Place]) -> None:
    """Raise `BadInputError` if the running log has addresses that no file here has.  Its own file may name other routes to the nodes."""
    moves = describe_moves(home, nodes, log_places)
    if moves and log_places and dict(log_places) != _read_log_addresses(home):
        raise BadInputError(f"nothing was restored: {moves}, then repeat this command; to keep its addresses, add --stop-old-nodes")


def _read_log_addresses(home: Path) -> dict[str, str]:
    return dict(read(home / LOG / NODE, Node).nodes) if (home / LOG / NODE).exists() else {}


def _find_old_majority(nodes: Mapping[str, RunningNode], epoch: int) -> str:
    """Name the nodes outside `epoch` that can still issue documents, or return ""."""
    for node in nodes.values():
        if node.epoch == epoch:
            continue
        peers = [name for name, other in nodes.items() if other.epoch == node.epoch and name in node.members]
        if node.has_leader or 2 * len(peers) > len(node.members):
            return ", ".join(peers or nodes)
    return ""


def _read_nodes(reports: Mapping[Place, Mapping[str, Value]]) -> dict[str, RunningNode]:
    running = {}
    for (name, _), facts in reports.items():
        match {"epoch": 0, **facts}:
            case {"epoch": int(epoch), "members": tuple(members), "leader": leader, "mode": mode}:
                running[name] = RunningNode(epoch, members, leader is not None and mode != Mode.MINORITY)
    return running


def _request_all(cluster: str, places: Sequence[Place]) -> dict[Place, dict[str, Value]]:
    with ThreadPoolExecutor(max(1, len(places))) as threads:
        return dict(zip(places, threads.map(partial(_request_facts, cluster), places), strict=True))


def _request_facts(cluster: str, place: Place) -> dict[str, Value]:
    name, address = place
    try:
        with ServiceConnection(parse_address(address), cluster, timeout=LOCAL, name=name) as connection:
            reply = connection.ask(SERVICE if name == LOG else ("status",), timeout=LOCAL)
    except UnreachableError, NoAnswerError, RefusedError:
        return {}
    return dict(reply) if isinstance(reply, tuple) else {}
