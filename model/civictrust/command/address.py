"""`civictrust address`: show or change the listening addresses in all of a cluster's configuration files.

An unknown name, or that of a removed node, creates a folder for a new node.  The address of a removed node is free.
Running processes keep their old addresses until they are restarted.
"""

import os
from argparse import Namespace
from collections.abc import Collection, Mapping
from pathlib import Path

import msgspec

from .arguments import GOOD
from .errors import BadInputError
from .installation import CLUSTER, DATA, LOG, NODE, Cluster, Node, parse_address, read, write
from .output import show


def run(options: Namespace) -> int:
    """Apply any address changes, then print all addresses."""
    cluster = read(options.cluster / CLUSTER, Cluster)
    changes = dict(_parse_address_change(change) for change in options.changes)
    notes: list[str] = []
    if changes:
        cluster, notes = _apply_changes(options.cluster, cluster, changes)
        notes.append("restart the processes one at a time")
    addresses = {**cluster.nodes, LOG: cluster.log}
    show(options, {"addresses": addresses}, [*(f"{name:6}{address}" for name, address in addresses.items()), *notes])
    return GOOD


def _apply_changes(home: Path, cluster: Cluster, changes: Mapping[str, str]) -> tuple[Cluster, list[str]]:
    """Rewrite the configuration files in `home`.  Return the new contents of `cluster.json`, and the notes to show."""
    removed = [name for name, member in cluster.member_changes.items() if not member]
    _refuse_shared(_change_addresses(cluster, changes, removed))
    found = {path.parent.name: read(path, Node) for path in sorted(home.glob(f"*/{NODE}"))}
    found = {name: node for name, node in found.items() if node.log_key == cluster.log_key}  # Leave other clusters alone.
    nodes = [node for node in found.values() if node.name != LOG]
    pattern = max(nodes, key=lambda node: node.generation, default=None)  # A stolen node keeps its old secrets.
    fresh = [name for name in changes if name != LOG and name not in cluster.nodes]
    notes = []
    for name in changes:
        if name in found and found[name].name == name:
            continue  # It exists, or an interrupted attempt created it.
        if pattern is not None and name in (*fresh, *removed):
            if os.path.lexists(home / name / NODE) or any((home / name / DATA).glob("*")):
                raise BadInputError(f"nothing was changed: {home / name} holds other data; move it, or choose another name")
            found[name] = msgspec.structs.replace(pattern, name=name)
            notes.append(f"{home / name} is the folder of the new node")
        elif name in fresh:
            raise BadInputError(f"{home} has no node folder to copy {name}'s secrets from; use a cluster folder that contains a node")
        elif name != LOG:
            notes.append(f"{name} has no folder here; to get a new one, run civictrust members remove {name} and repeat this beside a node")
    for name, node in found.items():
        moved = msgspec.structs.replace(node, listen=changes.get(name, node.listen))
        write(home / name / NODE, _change_addresses(moved, changes, [other for other in removed if other != node.name]))
    cluster = _change_addresses(msgspec.structs.replace(cluster, spares=(*cluster.spares, *fresh)), changes, removed)
    write(home / CLUSTER, cluster)
    return cluster, notes


def _refuse_shared(cluster: Cluster) -> None:
    owners: dict[str, str] = {}
    for name, address in (*cluster.nodes.items(), (LOG, cluster.log)):
        if owners.setdefault(address, name) != name:
            advice = "choose another port, or first remove the node that is gone with civictrust members remove"
            raise BadInputError(f"nothing was changed: {owners[address]} and {name} would both listen at {address}; {advice}")


def _change_addresses[Kind: (Cluster, Node)](file: Kind, changes: Mapping[str, str], removed: Collection[str]) -> Kind:
    """Return the file with the new addresses.  A `removed` node is dropped if another process takes its address."""
    displaced = [name for name in removed if name not in changes and file.nodes.get(name) in changes.values()]
    kept = {name: address for name, address in file.nodes.items() if name not in displaced}
    nodes = {name: address for name, address in changes.items() if name != LOG}
    return msgspec.structs.replace(file, nodes={**kept, **nodes}, log=changes.get(LOG, file.log))


def _parse_address_change(change: str) -> tuple[str, str]:
    name, equals, address = change.partition("=")
    if not equals or not name.isidentifier():
        raise BadInputError(f"{change!r} is not an address change: write NAME=HOST:PORT, for example n2=10.0.0.2:7102")
    return name, str(parse_address(address))
