"""A check forgets the old states of a large model, and recalls them when it needs them."""

import gc
import random
import threading
import weakref

import pytest

from killpoint.properties import Complete, History, Invoke, Linearizable
from killpoint.properties.models.plain import retention

pytestmark = pytest.mark.medium

KEYS = 200


class Store:
    def __init__(self):
        self.items = dict.fromkeys(range(KEYS), 0)

    def put(self, key, value):
        self.items[key] = value

    def get(self, key):
        return self.items[key]


class Locked(Store):
    def __init__(self):
        super().__init__()
        self.lock = threading.Lock()


def make_history(pairs, last_result):
    """Return overlapping pairs of writes to different keys, and a read of the first key."""
    source, events = random.Random(0), []
    for number in range(0, 2 * pairs, 2):
        for client, key in enumerate(source.sample(range(1, KEYS), 2)):
            events.append(Invoke(len(events), 0.0, f"c{client}", number + client, "put", (key, number + 1)))
        for client in range(2):
            events.append(Complete(len(events), 0.0, f"c{client}", number + client, "ok"))
    events += [Invoke(len(events), 0.0, "c0", 2 * pairs, "get", 0), Complete(len(events) + 1, 0.0, "c0", 2 * pairs, "ok", last_result)]
    return History(events).operations


@pytest.fixture(autouse=True)
def _keep_little(monkeypatch):
    monkeypatch.setattr(retention, "RECENT_ITEMS", 0)
    monkeypatch.setattr(retention, "RECENT_STATES", 4)


@pytest.mark.parametrize("model", [Store, Locked])
@pytest.mark.parametrize(("result", "status"), [(0, "valid"), (1, "invalid")])
def test_forgotten_states_still_merge_when_the_search_backtracks(model, result, status):
    # Without merging, the refutation would try 2 ** 30 orders.
    assert Linearizable(model).judge(make_history(30, result)).status == status


def test_only_a_few_instances_are_alive_at_the_end_of_a_search():
    instances, counts = weakref.WeakSet(), []

    class Counted(Store):
        def put(self, key, value):
            instances.add(self)
            super().put(key, value)

        def get(self, key):
            gc.collect(0)
            counts.append(len(instances))
            return super().get(key)

    assert Linearizable(Counted).judge(make_history(150, 0)).status == "valid"
    assert 0 < max(counts) < 50
