"""A MongoDB replica set keeps each acknowledged write.  MONGOD names the server.

Current drivers refuse MongoDB 4.2, so the clients send their own commands and take only `bson` from pymongo.
"""

import os
import socket
import struct
import time

import bson

from killpoint import Client, Failed, Scenario, Unknown, app, faults, operation, set_up, unique
from killpoint.properties import Durable

HOSTS = ("m1", "m2", "m3")
HEADER = struct.Struct("<i8xi5x")  # length and opcode, with no request ids, no flags and one document
OP_MSG = 2013

mongod = app(
    os.environ.get("MONGOD", "mongod"),
    args=["--replSet=all", "--bind_ip_all", "--dbpath=data", "--oplogSize=16", "--setParameter=diagnosticDataCollectionEnabled=false"],
    files={"data/": ""},
    process=True,
    preload=False,
    roles={"primary": "transition to primary complete", "secondary": "transition to SECONDARY"},
)


def ask(host: str, database: str, timeout: float = 1.0, **command: object) -> dict:
    """Send one command, and return its answer."""
    body = bson.encode(command | {"$db": database})
    try:
        with socket.create_connection((host, 27017), timeout) as connection, connection.makefile("rb") as stream:
            connection.sendall(HEADER.pack(HEADER.size + len(body), OP_MSG) + body)
            length, _ = HEADER.unpack(stream.read(HEADER.size))
            answer = bson.decode(stream.read(length - HEADER.size))
    except (OSError, struct.error, bson.InvalidBSON) as error:
        raise Unknown(type(error).__name__) from error
    for key in ("errmsg", "writeErrors", "writeConcernError"):
        if key in answer:
            raise Unknown(str(answer[key]))
    return answer


def ask_primary(client: Client, **command: object) -> dict:
    """Send a command to the primary.  Like a driver, look for a new primary after an error."""
    primary = client.memory.pop("primary", None) or ask(client.random.choice(HOSTS), "admin", isMaster=1).get("primary")
    if primary is None:
        raise Failed("no primary")
    answer = ask(primary.partition(":")[0], "shop", **command)
    client.memory["primary"] = primary
    return answer


class OneCopy(Scenario):
    """The primary acknowledges a write that is in its own journal."""

    hosts = dict.fromkeys(HOSTS, mongod)
    faults = faults.kills() | faults.partitions()
    properties = (Durable("add", "read"),)
    preemption = False  # each client has one thread
    calm = 10.0
    copies: int | str = 1

    @set_up(timeout=30)
    def form_replica_set(self, _client: Client) -> None:
        """Elect a primary, and create the collection on all members."""
        members = [{"_id": number, "host": host} for number, host in enumerate(HOSTS)]
        settings = {"electionTimeoutMillis": 1000, "heartbeatIntervalMillis": 500}
        ask("m1", "admin", 10, replSetInitiate={"_id": "all", "members": members, "settings": settings})
        while not (primaries := [host for host in HOSTS if ask(host, "admin", isMaster=1)["ismaster"]]):
            time.sleep(0.5)
        ask(primaries[0], "shop", 10, create="items", writeConcern={"w": len(HOSTS)})

    @operation(item=unique)
    def add(self, client: Client, item: int) -> None:
        """Insert an item."""
        ask_primary(client, insert="items", documents=[{"_id": item}], writeConcern={"w": self.copies, "j": True})

    @operation(final=True)
    def read(self, client: Client) -> tuple[int, ...]:
        """List the items.  A deposed primary cannot answer, so a missing item is lost and not merely late."""
        return tuple(ask_primary(client, distinct="items", key="_id", readConcern={"level": "linearizable"})["values"])


class Majority(OneCopy):
    """The primary acknowledges a write that two members have."""

    copies = "majority"
