"""`civictrust recover`: resolve partial issuances on every node that answers.

Nodes also do this periodically by themselves.  This command runs recovery at once and reports the counts.
"""

from argparse import Namespace

from .arguments import GOOD, UNKNOWN
from .cluster import Client
from .output import show, table

COUNTS = ("completed", "rolled_back", "aborted", "left")


def run(options: Namespace) -> int:
    """Run recovery on every node and print the counts."""
    client = Client(options)
    client.skip_non_members()
    nodes: dict[str, object] = {}
    rows = []
    whole = True
    for name, answer in client.request_from_each(("recover", options.policy), signer=client.load_signer(), timeout=options.timeout).items():
        match answer:
            case ("recovered", *counts) if len(counts) == len(COUNTS):
                nodes[name] = dict(zip(COUNTS, counts, strict=True))
                rows.append([name, *counts])
                whole = whole and not counts[-1]
            case why:
                nodes[name] = {"unknown": str(why)}
                rows.append([name, f"unknown: {why}", *[""] * (len(COUNTS) - 1)])
                whole = False
    summary = (
        "no partial issuance is left"
        if whole
        else "some nodes did not answer or still have partial issuances: repeat this when all nodes are up"
    )
    show(options, {"whole": whole, "nodes": nodes}, f"{table(('NODE', 'COMPLETED', 'ROLLED BACK', 'ABORTED', 'LEFT'), rows)}\n{summary}")
    return GOOD if whole else UNKNOWN
