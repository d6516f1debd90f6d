"""OxideDB 0.1.0: one Raft group of three nodes, with the package's state machine and SQLite storage.

grpcio opens its sockets in C, so `Peers` replaces the package's gRPC client, with the same timeouts.
"""

import time
from functools import partialmethod
from threading import Thread
from types import SimpleNamespace

import msgpack
from oxidedb.raft import CommandType, MemoryRaftNode, MVCCStateMachine, create_raft_storage
from oxidedb.raft.state_machine import ErrorCode, serialize_command

from killpoint import Client, Failed, Host, Scenario, Unknown, any_key, faults, operation, unique
from killpoint.properties import KeyValue, Linearizable


def encode(message: object) -> bytes:
    return msgpack.packb(message, default=vars)


def decode(data: bytes) -> SimpleNamespace:
    return msgpack.unpackb(data, object_hook=lambda fields: SimpleNamespace(**fields))


class Peers:
    def __init__(self, host: Host) -> None:
        self.host = host

    def call(self, method: str, peer: str, request: object, timeout: float = 0.1) -> SimpleNamespace | None:
        try:
            return decode(self.host.request(peer, (method, encode(request)), timeout=timeout))
        except TimeoutError:
            return None

    request_vote = partialmethod(call, "request_vote")
    append_entries = partialmethod(call, "append_entries")
    install_snapshot = partialmethod(call, "install_snapshot", timeout=1.0)


def node(host: Host) -> None:
    raft = MemoryRaftNode(host.name, host.peers, MVCCStateMachine(), storage=create_raft_storage("data"), network_client=Peers(host))

    def report_role() -> None:
        reported = None
        while True:
            state = {"role": raft.state.value, "term": raft.current_term}
            if state != reported:
                host.observe(**state)
                reported = state
            time.sleep(0.02)

    def answer(message) -> None:
        match message.body:
            case ("put", key, value):
                result = raft.propose(serialize_command(CommandType.SET, key=key.encode(), value=value.encode()))
            case ("get", key):
                result = raft.get(key.encode())
            case (method, request):
                result = getattr(raft, method)(decode(request))
        message.reply(encode(result))

    Thread(target=report_role, daemon=True).start()
    while True:
        Thread(target=answer, args=[host.receive()], daemon=True).start()


def ask(client: Client, *request: str) -> SimpleNamespace:
    """Send the request to one node after another, until a node takes it as the leader."""
    for server in client.random.sample(client.servers, len(client.servers)):
        result = decode(client.request(server, request, timeout=0.5))
        if result.success:
            return result
        if result.error_code != ErrorCode.ERR_NOT_LEADER:
            raise Unknown(result.error_msg)
    raise Failed("no leader")


class Store(Scenario):
    """The store is linearizable under kills, partitions and pauses."""

    hosts = dict.fromkeys(("n1", "n2", "n3"), node)
    roles = ("leader", "follower", "candidate")
    message_noise = ["loss", "reorder"]  # gRPC does not deliver a request twice
    faults = faults.kills() | faults.partitions() | faults.pauses()
    properties = [Linearizable(KeyValue())]

    @operation(key=any_key, value=unique.text())
    def put(self, client: Client, key: str, value: str) -> None:
        ask(client, "put", key, value)

    @operation(key=any_key)
    def get(self, client: Client, key: str) -> str | None:
        value = ask(client, "get", key).value
        return None if value is None else value.decode()


class PowerLosses(Store):
    """Power losses undo acknowledged writes, as the package's README warns."""

    faults = faults.power_losses()
    persistence = "ext4"
