"""`civictrust members`: list or change the voting members, one at a time."""

from __future__ import annotations

from argparse import Namespace

from .arguments import FAILED, GOOD
from .cluster import Client
from .errors import BadInputError, UnknownOutcomeError
from .output import show


def run(options: Namespace) -> int:
    """List the members, or add or remove one."""
    client = Client(options)
    if options.action == "list":
        for _ in client.iterate_attempts():
            for status in client.request_from_each(("status",)).values():
                facts = dict(status) if isinstance(status, tuple) else {}
                if facts.get("role") == "leader":
                    show(options, {"members": facts["members"]}, "\n".join(facts["members"]))
                    return GOOD
        raise UnknownOutcomeError("there is no leader, so the current members are unknown; see civictrust status")
    if options.node not in client.cluster.nodes:
        raise BadInputError(f"there is no node {options.node!r}; create it with civictrust address NAME=HOST:PORT")
    match client.ask((f"{options.action}-member", options.node), client.load_signer(), attempt=options.timeout):
        case ("members", tuple(members)):
            show(options, {"done": True, "members": members}, f"the members are {', '.join(map(str, members))}")
            return GOOD
        case (_, why):
            show(options, {"done": False, "why": why}, f"nothing was changed: {why}")
    return FAILED
