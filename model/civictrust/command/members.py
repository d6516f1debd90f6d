"""`civictrust members`: list or change the voting members, one at a time.

Changes are also recorded in `cluster.json`, so that restoring an older checkpoint does not undo them.
"""

from argparse import Namespace
from collections.abc import Sequence
from pathlib import Path

import msgspec

from ....real.service.host import SERVICE
from .arguments import FAILED, GOOD
from .cluster import Client, find_members
from .errors import BadInputError, UnknownOutcomeError
from .installation import CLUSTER, Cluster, read, write
from .output import show


def run(options: Namespace) -> int:
    """List the members, or add or remove one."""
    client = Client(options)
    if options.action == "list":
        members = _list_members(client)
        show(options, {"members": members}, "\n".join(members))
        return GOOD
    if options.node not in client.cluster.nodes:
        raise BadInputError(f"there is no node {options.node!r}; create it with civictrust address NAME=HOST:PORT")
    signer = client.load_signer()
    adding = options.action == "add"
    why = _check_addition(client, options.node) if adding else _check_removal(client, options.node)
    notes: list[str] = []
    if not why:
        match client.ask((f"{options.action}-member", options.node), signer, attempt=options.timeout):
            case ("members", tuple(names)):
                notes = _record_change(options.cluster, options.node, member=adding)
                show(options, {"done": True, "members": names, "notes": notes}, [f"the members are {', '.join(map(str, names))}", *notes])
                return GOOD
            case answer:
                why = str(answer[-1])
        if (options.node in _list_members(client)) == adding:  # An earlier attempt or another operator made the change.
            notes = _record_change(options.cluster, options.node, member=adding)
    show(options, {"done": False, "why": why, "notes": notes}, [f"nothing was changed: {why}", *notes])
    return FAILED


def choose_restored_members(folder: Path, saved: Sequence[str], present: Sequence[str]) -> tuple[str, ...]:
    """Return a checkpoint's `saved` members with the recorded changes.  Every machine gets the same ones.  One must be `present`."""
    changes = read(folder / CLUSTER, Cluster).member_changes if (folder / CLUSTER).exists() else {}
    members = {name for name in saved if changes.get(name, True)}
    members.update(name for name, added in changes.items() if added)
    if members.isdisjoint(present):
        raise BadInputError(f"{folder} has the folder of no member; use a newer checkpoint, or the {CLUSTER} with which nodes were added")
    return tuple(sorted(members))


def _list_members(client: Client) -> tuple[str, ...]:
    for _ in client.iterate_attempts():
        if members := find_members(client.request_from_each(("status",))):
            return members
    raise UnknownOutcomeError("there is no leader, so the current members are unknown; see civictrust status")


def _check_addition(client: Client, node: str) -> str:
    """Return the reason not to add a node, or "".  A member of an earlier release exits if it lacks another member's address."""
    members = _list_members(client)
    outdated = []
    for name, report in client.request_from_each(SERVICE).items():
        if name == node or name not in members:
            continue
        if isinstance(report, tuple) and node not in dict(dict(report)["heard"]):
            outdated.append(name)
    if outdated:
        return f"{', '.join(outdated)} started without the address of {node}; set it with civictrust address, and restart one at a time"
    return ""


def _check_removal(client: Client, node: str) -> str:
    """Return the reason not to remove a node, or "".  Without a majority of the remaining members, no further change is possible."""
    remaining = [name for name in _list_members(client) if name != node]
    silent: list[str] = []
    for _ in client.iterate_attempts():
        answers = client.request_from_each(("status",))
        silent = [name for name in remaining if isinstance(answers.get(name), Exception)]
        if not silent or 2 * len(silent) < len(remaining):
            return ""
    return f"without {node}, no majority would be running; start or remove {', '.join(silent)} first"


def _record_change(folder: Path, node: str, *, member: bool) -> list[str]:
    """Record a change in `cluster.json`.  Return a warning if that fails."""
    cluster = read(folder / CLUSTER, Cluster)
    try:
        write(folder / CLUSTER, msgspec.structs.replace(cluster, member_changes={**cluster.member_changes, node: member}))
    except OSError as error:
        return [f"{folder / CLUSTER} cannot record this ({error.strerror}); take a checkpoint, because older ones undo the change"]
    return []
