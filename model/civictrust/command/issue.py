"""`civictrust issue`: issue a document."""

import os
import shlex
import sys
from argparse import Namespace
from pathlib import Path

from ....real.service.auth import new_secret
from ....real.service.clock import now
from ..document import MAX_TEXT, canonical_text
from .arguments import GOOD
from .cluster import Client
from .errors import BadInputError, UnknownOutcomeError
from .output import escape, show


def run(options: Namespace) -> int:
    """Issue one document and print its log index."""
    if not options.issuer or options.subject == "" or bool(options.subject) == bool(options.file):
        raise BadInputError("a document needs an issuer and either a subject or a file: --issuer registry --subject 'lot 7 belongs to Ada'")
    subject = options.subject or _read_canonical_json(options.file)
    client = Client(options)
    request = f"r-{new_secret().hex()[:16]}" if options.request is None else options.request
    again = f"the document may have been issued: repeat the command with --request {shlex.quote(request)}"
    try:
        reply = client.ask(("issue", request, options.issuer, subject, now()), client.load_signer())
    except UnknownOutcomeError as error:
        raise UnknownOutcomeError(f"{error}; {again}") from None
    except KeyboardInterrupt:
        print(escape(again), file=sys.stderr)  # noqa: T201  # Without the name, a repeat could issue the document twice.
        raise
    match reply:
        case ("issued", int(index)):
            show(options, {"request": request, "issued": True, "index": index}, [f"issued {request} at index {index}"])
            return GOOD
        case (_, "the request was aborted"):
            raise BadInputError(f"{request} was not issued: an earlier request of that name was aborted; choose another name")
        case (_, why) if why == f"the key of {options.issuer} is revoked":
            advice = f"run civictrust keys register {shlex.quote(options.issuer)}, then repeat the command"
            raise BadInputError(f"{request} was not issued: {why}; {advice}")
        case (_, why):
            raise BadInputError(f"{request} was not issued: {why}")
    raise UnknownOutcomeError(f"this version does not understand the cluster's reply: {reply}")


def _read_canonical_json(path: Path) -> str:
    """Read a JSON file and return its canonical text."""
    with path.open("rb") as file:
        data = file.read(MAX_TEXT + 1)
        size = os.fstat(file.fileno()).st_size
    if len(data) > MAX_TEXT:
        raise BadInputError(f"{path} has {max(size, len(data)):,} bytes, but a document may have at most {MAX_TEXT:,}")
    try:
        return canonical_text(data)
    except ValueError as error:
        raise BadInputError(f"{path}: {error}") from None
