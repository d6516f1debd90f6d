"""A graph that grows with a run equals the graph that is built at once."""

from random import Random

import networkx as nx
import pytest

from killpoint.properties.graph import GrowingGraph, graph_of
from killpoint.properties.history import Complete, History, Invoke, Observe


def draw_events(random):
    pending, clients = {}, ["a", "b", "c"]
    for index in range(40):
        client = random.choice(clients)
        if random.random() < 0.2:
            yield Observe(index, index, "n1", 1, {"count": index})
        elif client in pending:
            outcome = random.choice(["ok", "ok", "ok", "fail", "info"])
            yield Complete(index, index, client, pending.pop(client), outcome, random.randrange(3))
            if outcome == "info":
                clients[clients.index(client)] = f"{client[0]}/{index + 2}"
        else:
            pending[client] = index
            yield Invoke(index, index, client, index, random.choice(["read", "write"]), random.randrange(3))


@pytest.mark.parametrize("seed", range(6))
def test_each_update_gives_the_graph_of_the_history_so_far(seed):
    events, growing = [*draw_events(Random(seed))], GrowingGraph()
    for length in range(0, len(events), 1 + seed % 3):
        history = History(events[:length])
        graph, expected = growing.update(history), graph_of(history, events=True)
        assert dict(graph.nodes) == dict(expected.nodes)
        assert set(graph.edges) == set(expected.edges)
    with pytest.raises(nx.NetworkXError, match="Frozen"):
        graph.clear()
