"""`civictrust verify`: verify documents from their bundles.

The transparency log, the registrar and the issuer each sign part of a bundle, and `cluster.json` has their public keys.  So verification
runs locally and need not trust the node that sent the bundle.  Saved bundles need no node at all.
"""

from argparse import Namespace
from collections.abc import Iterable
from pathlib import Path

from ....properties._support.atomic_write import write_atomically
from ..document import DocumentVerdict
from ..verification import MAX_BUNDLE, Trust, verify_bundle, verify_bundles
from .arguments import BAD_INPUT, FAILED, GOOD
from .cluster import ATTEMPT, Client
from .errors import BadInputError, UnknownOutcomeError
from .installation import CLUSTER, Cluster, read, read_endorsed
from .output import show


def run(options: Namespace) -> int:
    """Verify the named requests and bundle files, and print their verdicts."""
    if not options.requests and not options.bundle:
        raise BadInputError("nothing to verify: give a document's request name, or --bundle FILE")
    if options.save and not options.requests:
        raise BadInputError("--save needs the request names of the documents whose bundles to save")
    trusted = options.trust or options.cluster / CLUSTER
    cluster = read(trusted, Cluster)
    endorsed = read_endorsed(trusted.parent).digests if cluster.rotations and options.bundle else ()
    trust = build_trust(cluster, endorsed)
    # A list, because a file and a request may have the same name.
    bundles = [(str(path), _read_file(path)) for path in dict.fromkeys(options.bundle)]
    notes = ["a saved bundle does not show later revocations; to check for them, verify the request name instead"] if bundles else []
    if options.requests:
        client = Client(options)
        for request in dict.fromkeys(options.requests):
            bundles.append((request, _fetch_bundle(client, request, options.timeout)))
            if options.save:
                notes.append(f"saved {request} as {_save_bundle(options.save, request, bundles[-1][1], trust)}")
    found = verify_bundles([data for _, data in bundles], trust)
    documents = [
        {
            "name": name,
            "verdict": each.verdict,
            "failed": each.failed,
            "reason": each.reason,
            "request": each.request,
            "digest": each.digest,
        }
        for (name, _), each in zip(bundles, found, strict=True)
    ]
    lines = [f"{each['name']}: {each['verdict']}, {each['reason']}" for each in documents]
    show(options, {"documents": documents, "notes": notes}, [*lines, *notes])
    if any(each.failed == "bundle" for each in found):
        return BAD_INPUT
    return GOOD if all(each.verdict is DocumentVerdict.VALID for each in found) else FAILED


def build_trust(cluster: Cluster, endorsed: Iterable[str] = ()) -> Trust:
    """Return the public keys in `cluster.json`."""
    return Trust(
        log=bytes.fromhex(cluster.log_key),
        registrar=bytes.fromhex(cluster.registrar),
        issuers={issuer: bytes.fromhex(key) for issuer, key in cluster.issuers.items()},
        retired=tuple(bytes.fromhex(rotation.retired) for rotation in cluster.rotations),
        endorsed=frozenset(endorsed),
    )


def _fetch_bundle(client: Client, request: str, timeout: float) -> bytes:
    """Wait until a document is anchored, then return its bundle."""
    for _ in client.iterate_attempts():
        match client.ask(("bundle", request), attempt=max(ATTEMPT, timeout / 3)):
            case ("bundle", bytes(data)):
                return data
            case ("pending",):
                continue
            case ("failed", str(problem)):
                raise BadInputError(f"{request} has no receipt of the transparency log, and never will: {problem}")
            case (_, problem):
                raise BadInputError(f"{request} cannot be verified: {problem}")
    raise UnknownOutcomeError(f"{request} cannot be verified yet: the transparency log has no receipt for it; see civictrust status")


def _read_file(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(MAX_BUNDLE + 1)


def _save_bundle(folder: Path, request: str, bundle: bytes, trust: Trust) -> Path:
    """Write a bundle and return its path.  Replace no file except a bundle of the same document."""
    stem, digest = _make_safe_file_name(request), verify_bundle(bundle, trust).digest
    for path in (folder / f"{stem}.bundle", folder / f"{stem}-{digest[:16]}.bundle"):
        if not path.exists() or (digest and verify_bundle(_read_file(path), trust).digest == digest):
            write_atomically(path, [bundle])
            return path
    raise BadInputError(f"{path} exists and is not a bundle of {request}: choose another folder")


def _make_safe_file_name(request: str) -> str:
    """Convert a request name to a safe file name."""
    return "".join(character if character.isalnum() or character in "-_" else "_" for character in request)[:100]
