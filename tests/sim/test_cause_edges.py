"""Every `cause` edge in the graph of a generated run is true, judged by the contents of its two events."""

import socket
from contextlib import suppress

import pytest

from killpoint import Scenario, faults, operation, unique
from killpoint.explore.generate import generate
from killpoint.properties.graph import history_graph
from killpoint.sim import world
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

HOST_FAULTS = faults.kills() | faults.power_losses() | faults.pauses() | faults.graceful_stops() | faults.rolling_restarts()
NETWORK_FAULTS = faults.partitions() | faults.flaps() | faults.swizzles() | faults.duplicates() | faults.holds() | faults.connections()


async def relay(host):
    while True:
        message = await host.receive()
        if isinstance(message.body, int):
            host.send("n2", ("copy", message.body))
            message.reply("done")


def greet(_host):
    with socket.create_server(("", 80)) as server:
        while True:
            with suppress(OSError), server.accept()[0] as connection:
                connection.sendall(b"hello")


class Mixed(Scenario):
    hosts = {"n1": relay, "n2": relay, "web": greet}  # noqa: RUF012
    tolerates = 1
    check_hangs = False
    keys = ("k1", "k2")
    faults = faults.key_compromise() | HOST_FAULTS | NETWORK_FAULTS

    def compromise(self, world, key):
        world.incident("unrelated", "web")
        world.tell("n1", ("stolen", key))
        return ("n1",)

    def notice(self, world, key):
        world.tell("n2", ("noticed", key))

    @operation(value=unique)
    def put(self, client, value):
        client.request("n1", value, timeout=0.2)

    @operation(timeout=0.2)
    def visit(self, _client):
        with socket.create_connection(("web", 80)) as connection:
            connection.recv(5)


def is_true_of_message(cause, effect):
    if effect.detail.get("sent", cause.time) != cause.time:
        return False
    if effect.detail["sender"] == "world":
        news, key = effect.detail["body"]
        fault = "compromise-key" if news == "stolen" else "notice-theft"
        return (cause.kind, cause.detail.get("fault"), cause.detail.get("target")) == ("strike", fault, key)
    sent = cause.kind, cause.host, cause.detail.get("to"), cause.detail.get("body")
    return sent == ("send", effect.detail["sender"], effect.host, effect.detail["body"])


def is_true(cause, effect, strikes):
    if cause.index >= effect.index:
        return False
    if effect.kind in ("deliver", "drop"):
        return is_true_of_message(cause, effect)
    if effect.kind == "complete":
        return (cause.kind, cause.detail.get("operation")) == ("invoke", effect.detail["operation"])
    if effect.kind == "heal":
        return (cause.kind, cause.detail.get("links")) == ("cut", effect.detail["links"])
    if cause.kind == "sigterm":
        return (effect.kind, effect.host) == ("kill", cause.host)
    strike = strikes.get(cause.index)
    if strike is None or not strike.struck:
        return False
    if effect.kind == "cut":
        return "cut" in faults.Fault.registry[strike.fault].tagged()
    return effect.host in strike.hosts or effect.detail.get("peer") in strike.hosts


def judge_edges():
    """Yield the two events of each `cause` edge of the generated runs, and whether the edge is true."""
    for number in range(40):
        record = run(generate(Mixed, 1, number), Mixed, trace=True)
        graph = history_graph(record.history.operations, record.trace)
        strikes = {strike.index: strike for strike in record.strikes if strike.struck}
        for source, target, kind in graph.edges(data="kind"):
            if kind == "cause":
                cause, effect = graph.nodes[source]["event"], graph.nodes[target]["event"]
                yield cause, effect, is_true(cause, effect, strikes)


@pytest.mark.smoke
def test_every_cause_edge_is_true():
    edges = list(judge_edges())
    assert [(cause, effect) for cause, effect, holds in edges if not holds] == []
    kinds = {f"{cause.kind} {effect.kind}" for cause, effect, _ in edges}
    assert kinds >= {"send deliver", "send drop", "strike deliver", "strike kill", "strike pause", "cut heal", "invoke complete"}


def test_a_borrowed_cause_is_found(monkeypatch):
    monkeypatch.setattr(world._OutsideMessage, "cause", property(lambda message: message.index))
    assert not all(holds for _, _, holds in judge_edges())
