"""Find the processes that still run when a restore begins.  An old majority and the restored one would both acknowledge requests."""

from __future__ import annotations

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
from .installation import CLUSTER, DATA, LOG, Cluster, Node, parse_address, read

__all__ = ["RunningNode", "Survivors", "find_survivors", "refuse_old_majority"]


class RunningNode(NamedTuple):
    """A node that takes part in Raft.  `has_leader` shows that it is in contact with a majority, which may be out of our reach."""

    epoch: int
    members: tuple[str, ...]
    has_leader: bool


class Survivors(NamedTuple):
    """The nodes that answer, by name, and the transparency log's epoch, which is 0 if it is unknown."""

    nodes: Mapping[str, RunningNode]
    log_epoch: int


def find_survivors(home: Path, nodes: Sequence[Node]) -> Survivors:
    """Ask every address in `cluster.json` and in the configurations of `nodes`, which may differ."""
    files: list[Node | Cluster] = [*nodes]
    if (home / CLUSTER).exists():
        files.append(read(home / CLUSTER, Cluster))
    places = list(dict.fromkeys(place for file in files for place in (*file.nodes.items(), (LOG, file.log))))
    with ThreadPoolExecutor(len(places)) as threads:
        reports = list(threads.map(partial(_request_facts, nodes[0].cluster), places))
    running = {}
    log_epoch = read_epoch(home / LOG / DATA, LOG).number
    for (name, _), facts in zip(places, reports, strict=True):
        match {"epoch": 0, **facts}:
            case {"epoch": int(epoch)} if name == LOG:
                log_epoch = max(log_epoch, epoch)
            case {"epoch": int(epoch), "members": tuple(members), "leader": leader, "mode": mode}:
                running[name] = RunningNode(epoch, members, leader is not None and mode != Mode.MINORITY)
    return Survivors(running, log_epoch)


def refuse_old_majority(nodes: Mapping[str, RunningNode], epoch: int) -> None:
    """Raise `BadInputError` if nodes outside the restore's `epoch` can still issue documents."""
    for node in nodes.values():
        if node.epoch == epoch:
            continue
        peers = [name for name, other in nodes.items() if other.epoch == node.epoch and name in node.members]
        if node.has_leader or 2 * len(peers) > len(node.members):
            raise BadInputError(
                f"nothing was restored: a majority of the nodes still serves ({', '.join(peers)} answered), and would go on issuing; "
                "stop them first, or repair a single node as in DEAD DISK in recovery-runbook.txt"
            )


def _request_facts(cluster: str, place: tuple[str, str]) -> dict[str, Value]:
    name, address = place
    try:
        with ServiceConnection(parse_address(address), cluster, timeout=LOCAL, name=name) as connection:
            reply = connection.ask(SERVICE if name == LOG else ("status",), timeout=LOCAL)
    except (UnreachableError, NoAnswerError, RefusedError):
        return {}
    return dict(reply) if isinstance(reply, tuple) else {}
