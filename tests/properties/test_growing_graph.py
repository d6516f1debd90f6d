"""A graph that grows with a run equals the graph that is built at once."""

from random import Random

import networkx as nx
import pytest

from killpoint.properties.graph import graph_of
from killpoint.properties.graph_growth import GrowingGraph
from killpoint.properties.history import Complete, History, Invoke, Observe


def draw_events(random, functions):
    pending, clients = {}, ["a", "b", "c"]
    for index in range(60):
        client = random.choice(clients)
        if random.random() < 0.2:
            yield Observe(index, index, "n1", 1, {"count": index})
        elif client in pending:
            outcome = random.choice(["ok", "ok", "ok", "fail", "info"])
            yield Complete(index, index, client, pending.pop(client), outcome, random.randrange(3))
            if outcome == "info":
                clients[clients.index(client)] = f"{client[0]}.{index + 2}"
        else:
            pending[client] = index
            function = random.choice(functions)
            key, value = random.choice("xy"), random.randrange(3)
            yield Invoke(index, index, client, index, function, {"write": value, "read": None, "get": key}.get(function, (key, value)))


@pytest.mark.parametrize("functions", [("read", "write"), ("get", "put"), ("get", "put") * 4 + ("append",)])
@pytest.mark.parametrize("seed", range(6))
def test_each_update_gives_the_graph_of_the_history_so_far(seed, functions):
    events, growing = [*draw_events(Random(seed), functions)], GrowingGraph()
    for length in range(0, len(events), 1 + seed % 3):
        history = History(events[:length])
        graph, expected = growing.update(history), graph_of(history, events=True)
        assert dict(graph.nodes) == dict(expected.nodes)
        assert set(graph.edges) == set(expected.edges)
    with pytest.raises(nx.NetworkXError, match="Frozen"):
        graph.clear()


def test_an_update_reads_only_the_new_events():
    events, growing = [*History(draw_events(Random(1), ("read", "write")))], GrowingGraph()
    growing.update(events[:40])
    graph = growing.update([None] * 40 + events[40:])
    assert set(graph.edges) == set(graph_of(History(events), events=True).edges)
