"""In every drawn or shrunk schedule, an argument has a value of its own source."""

import re
from random import Random

import pytest
from hypothesis import strategies as st

from killpoint import Scenario, any_key, faults, operation, unique
from killpoint.explore.generate import generate
from killpoint.explore.inspection.arguments import argument_drawer
from killpoint.explore.nemeses.calls import CallDrawer
from killpoint.explore.nemeses.keys import KeyDrawer
from killpoint.explore.shrink.mutations import mutate_schedule, other_calls
from killpoint.explore.shrink.resample import Clues, InjectedFault, draw_from_template
from killpoint.sim.faults import Kill
from killpoint.sim.schedule import Call, Inject
from killpoint.sim.session import run

SOURCES = [
    (["ann", "bob"], "'(ann|bob)'"),
    (["bob", "fig"], "'(bob|fig)'"),
    (("n1", "n2"), "'n[12]'"),
    (("k1", "k2", "k3"), "'k[123]'"),
    ([False, True], "False|True"),
    ([0, 1], "[01]"),
    (range(10**9, 2 * 10**9), r"1\d{9}"),
    (st.integers(1, 3), "[123]"),
    (st.integers(1000, 1999), r"1\d{3}"),
    (any_key, r"'k\d+'"),
    (unique.text(), r"'v\d+'"),
]
"""Each source, with a pattern for the reprs of its values."""


async def node(host):
    while True:
        (await host.receive()).reply(None)


def make_scenario(sources):
    members = {"hosts": dict.fromkeys(("n1", "n2", "n3"), node), "faults": faults.kills() | faults.partitions()}
    for name, source in sources.items():

        async def call(self, client, item):
            await client.request("n1", item, timeout=0.5)

        members[name] = operation(item=source)(call)
    return type("Shop", (Scenario,), members)


def list_calls(schedule):
    return tuple(action for action in schedule.actions if isinstance(action, Call))


def list_shrinking_candidates(record, scenario, random):
    calls = list_calls(record.schedule)
    if not calls:
        return
    yield mutate_schedule(record, scenario, (), random)
    yield other_calls(record, scenario, (), random)
    clues = Clues(record.schedule, calls[-4:], (InjectedFault(Inject(0.1, Kill("n1")), "n1", ()),), calls, seed=1)
    for template in ("train", "one", "again", "burst", "apart"):
        yield draw_from_template(clues, scenario, random.randrange(1000), template)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_arguments_of_one_name_stay_within_their_random_sources(seed):
    random = Random(seed)
    chosen = dict(zip(("put", "add", "get", "find", "shelve"), random.sample(SOURCES, 5), strict=True))
    scenario = make_scenario({name: source for name, (source, _) in chosen.items()})
    for number in range(20):
        schedule = generate(scenario, seed, number, nemesis=random.choice([None, None, None, "hand-overs", "chains"]))
        record = run(schedule, scenario)
        used = [(each.function, each.argument) for each in record.history.operations]
        for candidate in (schedule, *list_shrinking_candidates(record, scenario, random)):
            used += [(call.operation, call.arguments["item"]) for call in list_calls(candidate)]
        assert [(name, value) for name, value in used if not re.fullmatch(chosen[name][1], repr(value))] == []


@pytest.mark.parametrize("make_source", [lambda: list(range(500)), lambda: st.integers(0, 10**9).map(str)])
def test_related_calls_share_the_values_of_equal_sources(make_source):
    scenario = make_scenario({"put": make_source(), "get": make_source()})
    operations, random = scenario.operations(), Random(1)
    drawer = CallDrawer(scenario, list(operations.values()), [1, 1], argument_drawer(7, 0), KeyDrawer(operations, random))
    groups = [drawer.writes_then_reads(0.0, 0.1, random) for _ in range(40)]
    mixed = [calls for calls in groups if len({call.operation for call in calls}) == 2]
    shared = [calls for calls in mixed if len({call.arguments["item"] for call in calls}) == 1]
    assert len(shared) > len(mixed) / 2
