"""`civictrust address`: show or change the listening addresses in all of a cluster's configuration files.

An unknown name creates a folder for a new node.  Running processes keep their old addresses until they are restarted.
"""

from __future__ import annotations

import os
from argparse import Namespace
from collections.abc import Mapping
from typing import TypeVar

import msgspec

from .arguments import GOOD
from .errors import BadInputError
from .installation import CLUSTER, DATA, LOG, NODE, Cluster, Node, parse_address, read, write
from .output import show

Kind = TypeVar("Kind", Cluster, Node)


def run(options: Namespace) -> int:
    """Apply any address changes, then print all addresses."""
    cluster = read(options.cluster / CLUSTER, Cluster)
    changes = dict(_parse_address_change(change) for change in options.changes)
    if changes:
        _refuse_shared({**cluster.nodes, LOG: cluster.log, **changes})
        folders = [path.parent for path in sorted(options.cluster.glob(f"*/{NODE}"))]
        found = {folder.name: read(folder / NODE, Node) for folder in folders}
        found = {name: node for name, node in found.items() if node.log_key == cluster.log_key}  # Leave other clusters alone.
        nodes = [node for node in found.values() if node.name != LOG]
        pattern = max(nodes, key=lambda node: node.generation, default=None)  # A stolen node keeps its old secrets.
        fresh = [name for name in changes if name != LOG and name not in cluster.nodes]
        if pattern is None and fresh:
            raise BadInputError(
                f"{options.cluster} has no node folder to copy {fresh[0]}'s secrets from; use a cluster folder that contains a node"
            )
        for name in fresh:
            assert pattern is not None
            if name in found and found[name].name == name:
                continue  # An interrupted attempt created it.
            if os.path.lexists(options.cluster / name / NODE) or any((options.cluster / name / DATA).glob("*")):
                raise BadInputError(f"nothing was changed: {options.cluster / name} holds other data; move it, or choose another name")
            found[name] = msgspec.structs.replace(pattern, name=name)
        for name, node in found.items():
            write(
                options.cluster / name / NODE,
                _change_addresses(msgspec.structs.replace(node, listen=changes.get(name, node.listen)), changes),
            )
        cluster = _change_addresses(msgspec.structs.replace(cluster, spares=(*cluster.spares, *fresh)), changes)
        write(options.cluster / CLUSTER, cluster)
    addresses = {**cluster.nodes, LOG: cluster.log}
    text = "\n".join(f"{name:6}{address}" for name, address in addresses.items())
    show(options, {"addresses": addresses}, f"{text}\nrestart the processes one at a time" if changes else text)
    return GOOD


def _refuse_shared(addresses: Mapping[str, str]) -> None:
    owners: dict[str, str] = {}
    for name, address in addresses.items():
        if owners.setdefault(address, name) != name:
            raise BadInputError(f"nothing was changed: {owners[address]} and {name} would both listen at {address}; choose another port")


def _change_addresses(file: Kind, changes: Mapping[str, str]) -> Kind:
    nodes = {name: address for name, address in changes.items() if name != LOG}
    return msgspec.structs.replace(file, nodes={**file.nodes, **nodes}, log=changes.get(LOG, file.log))


def _parse_address_change(change: str) -> tuple[str, str]:
    name, equals, address = change.partition("=")
    if not equals or not name.isidentifier():
        raise BadInputError(f"{change!r} is not an address change: write NAME=HOST:PORT, for example n2=10.0.0.2:7102")
    return name, str(parse_address(address))
