"""A candidate counts a repeated vote twice, so two nodes can win the same term.

Source: Colin Scott et al., "Minimizing Faulty Executions of Distributed Systems", NSDI 2016 (the bugs of akka-raft).
"""

from functools import partial

import trio

from killpoint import Host, Scenario, faults
from killpoint.properties import Agreement

NODES = ("n1", "n2", "n3", "n4", "n5")
MAJORITY = 3
HEARTBEAT_SECONDS = 0.5


async def node(host: Host, *, distinct_voters: bool) -> None:
    """Run Raft's leader election, without a log."""
    term, role = 0, "follower"
    voted_for: str | None = None
    voters: list[str] = []

    def election_deadline() -> float:
        return trio.current_time() + host.random.uniform(1.0, 2.0)

    deadline = election_deadline()
    while True:
        host.observe(role=role, term=term)
        message = None
        with trio.move_on_at(deadline):
            message = await host.receive()
        if message is None:
            if role == "leader":
                kind, deadline = "heartbeat", trio.current_time() + HEARTBEAT_SECONDS
            else:
                term, role, voted_for, voters = term + 1, "candidate", host.name, [host.name]
                kind, deadline = "request vote", election_deadline()
            for peer in host.peers:
                host.send(peer, (kind, term))
            continue
        kind, sender_term = message.body
        if sender_term < term:
            continue
        if sender_term > term:
            term, role, voted_for, deadline = sender_term, "follower", None, election_deadline()
        if kind == "heartbeat":
            role, deadline = "follower", election_deadline()
        elif kind == "request vote" and voted_for in (None, message.sender):
            voted_for, deadline = message.sender, election_deadline()
            host.send(message.sender, ("vote", term))
        elif kind == "vote" and role == "candidate":
            voters.append(message.sender)
            votes = len(set(voters)) if distinct_voters else len(voters)
            if votes >= MAJORITY:
                role, deadline = "leader", trio.current_time()
                host.observe(elected=(term, host.name))


class Good(Scenario):
    """A candidate counts each voter once."""

    hosts = dict.fromkeys(NODES, partial(node, distinct_voters=True))
    roles = ("leader",)
    run_for = 10.0
    faults = faults.partitions() | faults.pauses() | faults.packets()
    properties = (Agreement("elected"),)


class Bad(Good):
    """A candidate counts each vote message."""

    hosts = dict.fromkeys(NODES, partial(node, distinct_voters=False))
