"""`civictrust state-hash`: check that all nodes have the same state at the same log index.

Each node reports its applied index and state hash.  Under load the indices rarely match, so the command polls until every node has reported
a hash for one index.
"""

from argparse import Namespace

from .arguments import FAILED, GOOD, UNKNOWN
from .cluster import Client
from .output import show


def run(options: Namespace) -> int:
    """Compare the nodes' state hashes and print the result."""
    client = Client(options)
    client.skip_non_members()
    names = [*client.cluster.nodes]
    hashes: dict[int, dict[str, str]] = {}
    latest: dict[str, str] = {}
    for _ in client.iterate_attempts():
        for name, answer in client.request_from_each(("state-hash",)).items():
            match answer:
                case (int(index), str(state)):
                    hashes.setdefault(index, {})[name] = state
                    latest[name] = f"{state} at index {index}"
                case error:
                    latest[name] = f"unknown: {error}"
        for index, by_node in sorted(hashes.items(), reverse=True):
            if len(set(by_node.values())) > 1:
                lines = [f"{name}  {by_node[name]}" for name in sorted(by_node)]
                text = "\n".join([*lines, f"the nodes differ at index {index}: stop issuing, and keep all data for an investigation"])
                show(options, {"same": False, "index": index, "hashes": by_node}, text)
                return FAILED
            if len(by_node) == len(names):
                show(
                    options,
                    {"same": True, "index": index, "hashes": by_node},
                    f"{by_node[names[0]]} at index {index} on all of {', '.join(names)}",
                )
                return GOOD
    lines = [f"{name}  {latest[name]}" for name in names]
    show(options, {"same": None, "latest": latest}, "\n".join([*lines, "not all nodes could be compared in time"]))
    return UNKNOWN
