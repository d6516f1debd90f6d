"""`civictrust secrets`: replace every secret that a copy of a node's folder holds, and the operator's key, which a backup holds.

The new secrets travel in files, because the thief can read whatever the old ones protect.  Each action is safe to repeat:

1. `new` writes them to a folder, and then the new registrar to `cluster.json`.  The cluster also gets a new name, so that commands do not
   use a process that still has the old secrets.  The operator's new key stays out of that folder, which travels to the nodes.
2. `install` replaces them in one `node.json`.  The process's data stays as it is.
3. `finish` revokes the earlier keys, and then logs a marker.  Nodes sign nothing while their ledger lacks that marker.
"""

import os
import shlex
from argparse import Namespace
from collections.abc import Collection, Sequence
from pathlib import Path

from msgspec.structs import asdict, replace

from ....real.service.auth import new_secret, public_key
from ....real.service.clock import format_utc_time, now
from ....real.service.lifecycle import locked
from ..keys import KeyRing, rotation_marker
from .arguments import GOOD
from .clocks import read_clocks
from .cluster import Client
from .documents import documents_of
from .errors import BadInputError, UnknownOutcomeError
from .installation import (
    CLUSTER,
    ENDORSED,
    LOCK,
    LOG,
    NODE,
    OPERATOR,
    Cluster,
    Endorsed,
    Node,
    Operator,
    Revocation,
    Rotation,
    Secrets,
    read,
    read_endorsed,
    write,
)
from .keys import mark_suspects, parse_since, read_keys, send_key_change
from .output import count, show
from .revocations import read_revocations, record_revocation
from .serve import folder_of
from .suspects import find_suspects

NODE_SECRETS, LOG_SECRETS = "node.key", "log.key"

KEPT = "WARNING: these secrets are from an earlier release and keep the operator's key; if it may be stolen, start again in a new folder"

AGAIN = "repeat the command"


def run(options: Namespace) -> int:
    """Run the selected action."""
    {"new": _create_secrets, "install": _install_secrets, "finish": _finish_rotation}[options.action](options)
    return GOOD


def _create_secrets(options: Namespace) -> None:
    """Write the new secrets and update `cluster.json`, or complete an interrupted attempt."""
    cluster = read(options.cluster / CLUSTER, Cluster)
    since = parse_since(options.since)
    if since > now():
        raise BadInputError(f"nothing was changed: --since {options.since} is in the future, it is now {format_utc_time(now())}")
    for_nodes, for_log = options.folder / NODE_SECRETS, options.folder / LOG_SECRETS
    key_file = options.key or options.cluster / OPERATOR
    draft = key_file.with_name(f"{key_file.name}.new")
    keys = {path: read(path, Operator) for path in (key_file, draft) if os.path.lexists(path)}
    if os.path.lexists(for_nodes):
        secrets = read(for_nodes, Secrets)
        operator = next((key for key in keys.values() if _describe_operator(key) == secrets.operators), None)
    else:
        operator = Operator(f"operator-{len(cluster.rotations) + 1}", new_secret().hex())
        secrets = _generate_secrets(cluster, operator)
    repeated = secrets.cluster == cluster.name
    if repeated:
        # Secrets that have been in service may be the stolen ones.
        usable = read_endorsed(options.cluster).registrar != cluster.registrar
    else:
        usable = secrets.first_keys == cluster.issuers and secrets.generation > len(cluster.rotations)
    unsealed = replace(secrets, seal="")
    if os.path.lexists(for_log) and read(for_log, Secrets) != unsealed:
        usable = False
    if not usable:
        raise BadInputError(f"nothing was changed: {options.folder} holds the secrets of another rotation; choose a new folder")
    if secrets.operators and operator is None:
        raise BadInputError(f"nothing was changed: {key_file} is not the key for {options.folder}; give --key, or choose a new folder")
    if operator is not None:
        write(draft, operator)  # first, because the secrets are useless without it
    write(for_nodes, secrets)
    write(for_log, unsealed)
    rotations = [*cluster.rotations]
    if not repeated:
        rotations.append(Rotation(cluster.registrar, KeyRing((), secrets.seal).registrar_public.hex(), since))
    last = rotations[-1] = replace(rotations[-1], since=min(since, rotations[-1].since))
    write(options.cluster / CLUSTER, replace(cluster, name=secrets.cluster, registrar=last.registrar, rotations=tuple(rotations)))
    lines = [f"{options.folder} has the new secrets; the theft is dated {format_utc_time(last.since)}"]
    if operator is None:
        lines.append(KEPT)
    else:
        _replace_operator_key(key_file, keys.get(key_file), operator, secrets.generation)
        draft.unlink()
        lines.append(f"{key_file} has the operator's new key: back it up, and give it to the other operators")
    if repeated:
        lines.append("an earlier run created them; if they may be stolen too, choose a new folder")
    lines.append(f"next, for the log and each node: civictrust secrets install PROCESS {shlex.quote(str(options.folder))}")
    show(options, {"done": True, "generation": secrets.generation, "repeated": repeated}, lines)


def _replace_operator_key(path: Path, old: Operator | None, new: Operator, generation: int) -> None:
    """Write the new key.  Keep the old one beside it, in case `--key` named the key of another cluster."""
    if old is not None and old != new:
        write(path.with_name(f"{path.name}.before-{generation}"), old)
    write(path, new)


def _describe_operator(operator: Operator) -> dict[str, str]:
    """Return the value of `Node.operators` that admits only this operator."""
    return {operator.name: public_key(bytes.fromhex(operator.secret)).hex()}


def _generate_secrets(cluster: Cluster, operator: Operator) -> Secrets:
    generation = len(cluster.rotations) + 1
    name = f"{_get_original_name(cluster.name)}.{generation}.{new_secret().hex()[:8]}"
    return Secrets(name, new_secret().hex(), new_secret().hex(), generation, cluster.issuers, _describe_operator(operator))


def _get_original_name(cluster: str) -> str:
    return cluster.partition(".")[0]


def _install_secrets(options: Namespace) -> None:
    """Replace the secrets of one stopped process."""
    folder = folder_of(options)
    with locked(folder / LOCK):
        node = read(folder / NODE, Node)
        path = options.folder / (LOG_SECRETS if node.name == LOG else NODE_SECRETS)
        if not path.exists():
            raise BadInputError(f"{path} does not exist; copy it from the folder that civictrust secrets new wrote")
        secrets = read(path, Secrets)
        if _get_original_name(secrets.cluster) != _get_original_name(node.cluster):
            raise BadInputError(f"nothing was changed: {path} belongs to another cluster than {folder}")
        if secrets.generation < node.generation:
            raise BadInputError(f"nothing was changed: {path} is older than the secrets of {node.name}; use the newest folder")
        if bool(secrets.seal) == (node.name == LOG):
            raise BadInputError(f"nothing was changed: {path} was renamed; nodes need {NODE_SECRETS}, and the log needs {LOG_SECRETS}")
        write(folder / NODE, replace(node, **asdict(secrets) | {"operators": secrets.operators or node.operators}))
    lines = [f"{node.name} has the new secrets"]
    if not secrets.operators:
        lines.append(KEPT)
    show(options, {"done": True, "name": node.name, "generation": secrets.generation}, lines)


def _finish_rotation(options: Namespace) -> None:
    """Revoke the retired keys, endorse the documents that stay valid, and let the nodes sign again."""
    client = Client(options)
    cluster = client.cluster
    if not cluster.rotations:
        raise BadInputError(f"{options.cluster / CLUSTER} has no rotation to finish; begin with civictrust secrets new")
    since = _find_earliest_theft(cluster.rotations, _request_names(client, "reserved-names"))
    retired = _request_names(client, "retired-keys")
    notes = _revoke_keys(client, options.cluster, retired, since)
    documents = [row for row in documents_of(client, "") if row["key"] in retired]
    suspect = {str(row["digest"]) for row in documents if row["verdict"] != "VALID"}
    earlier = read_endorsed(options.cluster)
    digests = set(earlier.digests)
    if earlier.registrar != cluster.registrar:  # A repeat adds nothing, since a restore may have made a suspect document valid.
        digests.update(str(row["digest"]) for row in documents)
    write(options.cluster / ENDORSED, Endorsed(cluster.registrar, tuple(sorted(digests - suspect))))
    send_key_change(client, ("reserve-name", rotation_marker(bytes.fromhex(cluster.registrar))), AGAIN)
    keys = read_keys(client)
    keyless = sorted({str(row["issuer"]) for row in keys} - {str(row["issuer"]) for row in keys if row["status"] == "active"})
    lines = (
        f"all earlier keys are revoked: {', '.join(retired)}",
        f"they have signed {count(len(suspect), 'suspect document')}; the theft is dated {format_utc_time(since)}",
        *notes,
        *(f"{issuer} has no active key; if you know this issuer: civictrust keys register {shlex.quote(issuer)}" for issuer in keyless),
        f"give {CLUSTER} and {ENDORSED} to every verifier: the earlier {CLUSTER} still trusts the stolen secrets",
    )
    show(options, {"done": True, "revoked": retired, "suspect": len(suspect), "without_key": keyless, "notes": notes}, lines)


def _request_names(client: Client, request: str) -> tuple[str, ...]:
    reply = client.ask((request,))
    match reply:
        case ("names", tuple(names)):
            return tuple(map(str, names))
    raise UnknownOutcomeError(f"this version does not understand the cluster's reply: {reply}")


def _find_earliest_theft(rotations: Sequence[Rotation], markers: Collection[str]) -> float:
    """Return the time of the earliest theft that the ledger may not know.  A restore can undo several rotations."""
    since = rotations[-1].since
    for rotation in reversed(rotations):
        if rotation_marker(bytes.fromhex(rotation.registrar)) in markers:
            break
        since = min(since, rotation.since)
    return since


def _revoke_keys(client: Client, folder: Path, names: Sequence[str], since: float) -> list[str]:
    """Revoke keys from `since` on, or from an earlier theft that is recorded in `folder`.  Return the notes to show."""
    recorded = {each.public: each.since for each in read_revocations(folder) if each.since is not None}
    public_keys = {row["key"]: row["public"] for row in read_keys(client)}
    clocks = read_clocks(client)
    notes: list[str] = []
    for name in names:
        public = public_keys[name]
        assert isinstance(public, bytes)
        send_key_change(client, ("revoke", name), AGAIN)
        suspects = find_suspects(client, name, min(since, recorded.get(public.hex(), since)), clocks)
        theft, more = mark_suspects(client, suspects, clocks)
        record_revocation(folder, Revocation(name, public.hex(), theft))
        notes += more
    return list(dict.fromkeys(notes))
