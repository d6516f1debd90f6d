"""raftos 0.2.6: a key-value store on three nodes. raftos keeps its state in classes, so each node is an app."""

import json
import socket

from killpoint import Client, Failed, Scenario, Unknown, any_key, app, faults, operation, unique
from killpoint.properties import KeyValue, Linearizable

NODES = ("n1", "n2", "n3")


def ask(client: Client, key: str, value: int | None) -> int | None:
    """Send the request to one node after another, until a node takes it as the leader."""
    for server in client.random.sample(NODES, len(NODES)):
        try:
            connection = socket.create_connection((server, 7000), timeout=0.2)
        except OSError:
            continue
        with connection, connection.makefile() as lines:
            try:
                connection.settimeout(1.5)
                connection.sendall(json.dumps([key, value]).encode() + b"\n")
                reply = json.loads(lines.readline())
            except (OSError, ValueError) as error:
                raise Unknown("no answer") from error
        if reply:
            return reply["value"]
    raise Failed("no leader")


class Store(Scenario):
    """The store is linearizable under kills, partitions and pauses."""

    loop = "asyncio"
    hosts = dict.fromkeys(NODES, app("raftos_node:main", args=NODES))
    hash_seed = 0  # raftos iterates over a set of addresses
    faults = faults.kills() | faults.partitions() | faults.pauses()
    properties = [Linearizable(KeyValue())]
    calm = 12.0  # an election timeout is up to 4.5 s

    @operation(key=any_key, value=unique)
    def put(self, client: Client, key: str, value: int) -> None:
        ask(client, key, value)

    @operation(key=any_key)
    def get(self, client: Client, key: str) -> int | None:
        return ask(client, key, None)


class Results(Store):
    """The same, but the `KeyError` of a deposed leader does not end the run."""

    tolerated_errors = (*Scenario.tolerated_errors, KeyError)
