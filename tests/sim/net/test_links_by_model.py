"""Overlapping faults on a link combine as a list of the active faults predicts."""

from collections import Counter
from itertools import product
from math import inf, prod
from random import Random
from unittest.mock import Mock

import pytest
from sim_worlds import idle, open_world

from killpoint.sim.net.broadcasts import decide_broadcast
from killpoint.sim.net.link_effects import ActiveLinkEffects, LinkEffect
from killpoint.sim.schedule import Noise

LARGEST = ("corrupt", "copy_delay", "stragglers", "straggler_delay", "partial", "broadcast_delay", "hold")
CHANCES = ("loss", "duplicate", "reorder")


def draw_fields(random, names):
    return {name: random.choice([0.0, 0.0, 0.25, 0.5, 1.0]) for name in names}


def draw_noise(random):
    return Noise(**draw_fields(random, ("latency", *CHANCES)))


def draw_effect(random):
    fields = draw_fields(random, ("delay", *LARGEST)) | {"hold": random.random() < 0.3}
    return LinkEffect(noise=draw_noise(random), bytes_per_second=random.choice([10.0, 100.0, inf]), **fields)


@pytest.mark.parametrize("seed", range(3))
def test_delays_add_up_and_chances_are_independent_and_otherwise_the_worst_fault_applies(seed):
    random = Random(seed)
    background = draw_noise(random)
    link, active = ActiveLinkEffects(background), []
    for step in range(60):
        if len(active) > random.randrange(4):
            link.remove(active.pop(random.randrange(len(active))))
        else:
            active.append(draw_effect(random))
            link.add(active[-1])
        assert bool(link) == bool(active)
        for name in LARGEST:
            assert getattr(link, name) == max([0, *(getattr(effect, name) for effect in active)]), name
        noises = [background, *(effect.noise for effect in active)]
        assert link.noise.latency == sum(noise.latency for noise in noises)
        for name in CHANCES:
            assert getattr(link.noise, name) == 1 - prod(1 - getattr(noise, name) for noise in noises), name
        delay = sum(effect.delay for effect in active)
        transmission = max([0, *(50 / effect.bytes_per_second for effect in active)])
        assert link.lag(100.0 * step, 50) == pytest.approx(delay + transmission)
        assert link.lag(100.0 * step, 50) == pytest.approx(delay + 2 * transmission), "it waits for the first message"


def test_a_link_is_cut_until_each_of_its_cuts_has_ended():
    random, cuts = Random(0), Counter()
    links = [("n1", "n2"), ("n2", "n1"), ("n1", "n3")]
    with open_world(idle, idle, idle) as world:
        for _ in range(100):
            chosen = random.sample(links, random.randint(1, 2))
            if random.random() < 0.4:
                world.network.cut(chosen)
                cuts += Counter(chosen)
            else:
                world.network.heal(chosen)
                cuts -= Counter(chosen)
            assert world.network.cuts == tuple(sorted(cuts))
            assert [world.network.is_cut(*link) for link in links] == [link in cuts for link in links]


@pytest.mark.parametrize("rate", [0.0, 0.25, 1.0])
@pytest.mark.parametrize(("receivers", "member", "missed"), [("bc", True, 1), ("bcd", True, 1), ("bcde", True, 2), ("bcde", False, 1)])
def test_a_share_of_the_broadcasts_reaches_the_smallest_majority(rate, receivers, member, missed):
    fates = [decide_broadcast(0, "a", float(time), list(receivers), member=member, rate=rate) for time in range(400)]
    affected = [(names, lateness) for names, lateness in fates if names]
    assert len(affected) == pytest.approx(400 * rate, rel=0.25)
    assert all(len(names) == missed and 0 < lateness < 1 for names, lateness in affected)


def test_a_dropped_connection_is_awaited_only_while_a_program_takes_it_for_open():
    ends = {state: Mock(stack=Mock(powered=state[0]), closed=state[1], reset=state[2]) for state in product([True, False], repeat=3)}
    with open_world(idle) as world:
        world.network.drop_connection(*ends.values())
        assert world.network.list_dropped_ends() == [ends[True, False, False]]
