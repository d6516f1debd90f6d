"""`civictrust init`: create a cluster's folders, keys and configuration."""

import shlex
import socket
from argparse import Namespace
from collections.abc import Iterable
from contextlib import suppress
from errno import EACCES, EADDRINUSE
from pathlib import Path
from secrets import randbelow

from ....properties._support.syncing import sync_path
from ....real.service.auth import new_secret, public_key
from ....real.service.protocol import Address
from ..keys import KeyRing
from .errors import BadInputError
from .installation import CLUSTER, LOG, NEW, NODE, OPERATOR, Cluster, Node, Operator, write
from .output import show

OPERATOR_NAME = "operator"

SNAPSHOT_EVERY = 10_000
"""The number of log entries between snapshots.  Snapshots keep restarts fast."""

FREE = range(10_240, 32_768)
"""The range searched for free ports.  Higher ports are ephemeral, so an outgoing connection could take one while its process is down."""


def run(options: Namespace) -> int:
    """Create the cluster's files and print its addresses."""
    folder = options.folder
    target = folder.resolve()  # as the writes resolve it, also through a missing folder
    if target.exists() and (not target.is_dir() or any(target.iterdir())):
        raise BadInputError(f"{folder} is not an empty folder: choose a new or empty one")
    names = [f"n{number}" for number in range(1, options.nodes + 1)]
    addresses = {name: str(Address(options.host, port)) for name, port in zip((LOG, *names), _choose_ports(options), strict=True)}
    try:
        _write_files(folder, addresses, options)
    except OSError:
        _remove_files(folder, addresses)
        raise
    listing = "\n".join(f"{name:6}{address}" for name, address in addresses.items())
    hint = f"next: civictrust serve {shlex.quote(str(folder / LOG))}, then the same for each node"
    show(options, {"folder": str(folder), "addresses": addresses}, f"{listing}\n{hint}")
    return 0


def _write_files(folder: Path, addresses: dict[str, str], options: Namespace) -> None:
    """Create the secrets, and write the files of the cluster and of each process."""
    nodes = {name: address for name, address in addresses.items() if name != LOG}
    cluster, secret, seal, log_secret, operator = (new_secret() for _ in range(5))
    keys = KeyRing(options.issuers, seal.hex())
    log_key = public_key(log_secret).hex()
    for name, address in addresses.items():
        process = Node(
            name=name,
            cluster=cluster.hex()[:16],
            founders=tuple(nodes),
            listen=address,
            nodes=nodes,
            log=addresses[LOG],
            log_key=log_key,
            secret=secret.hex(),
            # The transparency log gets only its own key, and the nodes get only the issuers' keys.
            seal="" if name == LOG else seal.hex(),
            log_secret=log_secret.hex() if name == LOG else "",
            issuers=options.issuers,
            settings={} if name == LOG else {"snapshot_every": SNAPSHOT_EVERY},
            operators={OPERATOR_NAME: public_key(operator).hex()},
        )
        write(folder / name / NODE, process)
        if name != LOG:
            (folder / name / NEW).touch()
            sync_path(folder / name)
    write(folder / OPERATOR, Operator(OPERATOR_NAME, operator.hex()))
    public = {issuer: key.hex() for issuer, key in keys.public.items()}
    registrar = keys.registrar_public.hex()
    write(folder / CLUSTER, Cluster(cluster.hex()[:16], nodes, addresses[LOG], log_key, registrar, public))


def _remove_files(folder: Path, names: Iterable[str]) -> None:
    """Remove what `_write_files` has left, so that the command can be repeated.  Ignore errors, which would hide the first."""
    for name in names:
        with suppress(OSError):
            (folder / name / NODE).unlink(missing_ok=True)
            (folder / name / NEW).unlink(missing_ok=True)
            (folder / name).rmdir()
    for name in (OPERATOR, CLUSTER):
        with suppress(OSError):
            (folder / name).unlink()


def _choose_ports(options: Namespace) -> list[int]:
    """Return the transparency log's port, followed by one port per node."""
    count = options.nodes + 1
    if options.port:
        return [*range(options.port, options.port + count)]
    family = socket.AF_INET6 if ":" in options.host else socket.AF_INET
    ports: list[int] = []
    while len(ports) < count:
        port = FREE.start + randbelow(len(FREE))
        with socket.socket(family) as attempt:
            try:
                attempt.bind((options.host, port))
            except OSError as error:
                if error.errno not in (EADDRINUSE, EACCES):
                    raise BadInputError(f"cannot listen at {options.host}: {error.strerror or error}") from None
                continue
        if port not in ports:
            ports.append(port)
    return ports
