"""`civictrust reissue`: issue successors for suspect documents.  Repeating the command creates no duplicates."""

from argparse import Namespace

from .arguments import FAILED, GOOD
from .cluster import Client
from .documents import documents_of
from .errors import BadInputError
from .output import show


def run(options: Namespace) -> int:
    """Reissue the named documents, or all suspect documents of a key."""
    if bool(options.digests) == bool(options.signed_by):
        raise BadInputError("give either document digests, or --signed-by KEY to reissue all of a key's suspect documents")
    client = Client(options)
    digests = options.digests
    if options.signed_by:
        documents = documents_of(client, options.signed_by)
        digests = [document["digest"] for document in documents if document["verdict"] == "SUSPECT"]
    results = []
    lines = []
    for digest in digests:
        kind, value = client.ask(("reissue", digest), client.load_signer())[:2]
        done = kind == "issued"
        results.append({"digest": digest, "issued": done, "index" if done else "why": value})
        lines.append(f"{digest[:16]}  {'issued again at index' if done else 'not issued again:'} {value}")
    show(options, {"documents": results}, lines or "there is nothing to issue again")
    return GOOD if all(result["issued"] for result in results) else FAILED
