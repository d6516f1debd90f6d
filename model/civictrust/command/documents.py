"""`civictrust documents`: list the issued documents with their key, time, subject and verdict."""

from argparse import Namespace

from ....properties.history import Value
from ....real.service.clock import format_utc_time
from ..document import parse_signed
from .arguments import GOOD, UNKNOWN
from .cluster import Client
from .errors import BadInputError
from .output import count, escape, show, table

__all__ = ["documents_of", "run"]

FIELDS = ("request", "key", "digest", "index", "verdict")

SUBJECT_WIDTH = 60
"""Characters of a subject that the table shows.  --json has all of it."""


def documents_of(client: Client, key: str) -> list[dict[str, Value]]:
    """Return the documents that `key` signed, or all documents if `key` is empty.

    Raises:
        BadInputError: The key does not exist.
    """
    documents = client.request_rows(("documents", key), FIELDS)
    if not documents:
        _check_key(client, key)
    return documents


def _check_key(client: Client, key: str) -> None:
    if key:
        known = [str(row["key"]) for row in client.request_rows(("keys",), ("key",))]
        if key not in known:
            raise BadInputError(f"there is no key {key!r}; the keys are {', '.join(known)}")


def run(options: Namespace) -> int:
    """List the documents.  The exit code is 2 if a subject could not be read."""
    client = Client(options)
    documents = client.request_rows(("entries", options.signed_by), (*FIELDS, "time"))
    if not documents:
        _check_key(client, options.signed_by)
    rows = []
    contents = client.read_contents([str(document["digest"]) for document in documents])
    for document, content in zip(documents, contents, strict=True):
        stored = None if content is None else parse_signed(content).document
        subject = "(unavailable)" if stored is None else _shorten_subject(stored.subject)
        time = document["time"]
        document["time"] = format_utc_time(time) if isinstance(time, int | float) and time else None
        document["issuer"] = stored and stored.issuer
        document["subject"] = stored.subject if stored is not None and options.json else None  # the table needs only shortened subjects
        # The verdict comes last, so that a crafted subject cannot be mistaken for it.
        rows.append([*(document[field] for field in FIELDS[:4]), document["time"] or "-", subject, document["verdict"]])
    lines = table(("REQUEST", "KEY", "DIGEST", "INDEX", "TIME", "SUBJECT", "VERDICT"), rows).split("\n") if rows else ["no documents"]
    unavailable = sum(document["issuer"] is None for document in documents)
    if unavailable:
        lines.append(f"no reachable node has the content of {count(unavailable, 'document')}; see civictrust status")
    show(options, {"documents": documents}, lines)
    return UNKNOWN if unavailable else GOOD


def _shorten_subject(subject: str) -> str:
    text = escape(subject[: SUBJECT_WIDTH + 1])
    return text if len(text) <= SUBJECT_WIDTH else f"{text[: SUBJECT_WIDTH - 3]}..."
