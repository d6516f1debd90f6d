"""A host's timers fire at the same times and in the same order as trio's deadlines, although their heap entries are usually stale."""

from math import inf
from random import Random

import pytest
import trio
from sim_worlds import open_world

from killpoint.sim.trio_engine.timers import OrderedDeadlines, Timer


class Ringing(Timer):
    __slots__ = ("name", "rung")

    def __init__(self, name, rung):
        super().__init__()
        self.name, self.rung = name, rung

    def ring(self):
        self.rung.append(self.name)


@pytest.mark.parametrize("seed", range(40))
def test_timers_fire_by_deadline_then_by_order_of_setting(seed):
    random = Random(seed)
    deadlines, rung, now = OrderedDeadlines(), [], 0
    timers = [Ringing(name, rung) for name in range(random.choice([1, 3, 30]))]
    due = {}  # the model: each timer's deadline and order of setting, by name
    for turn in range(1500):
        timer = random.choice(timers)
        what = random.random()
        if what < 0.6:
            deadlines.set(timer, now + random.randrange(1, 12))
            due[timer.name] = timer.deadline, turn
        elif what < 0.9:
            timer.silence()
            due.pop(timer.name, None)
        else:
            now += random.randrange(4)
            ringing = sorted((name for name in due if due[name][0] <= now), key=due.get)
            assert deadlines.expire(now) == bool(ringing)
            assert rung == ringing
            rung.clear()
            for name in ringing:
                del due[name]
        soonest = min((deadline for deadline, _ in due.values()), default=inf)
        if random.random() < 0.3:
            assert deadlines.next_deadline() == soonest


def test_cancelled_timers_leave_at_most_one_heap_entry_each():
    deadlines = OrderedDeadlines()
    timers = [Ringing(name, []) for name in range(5)]
    for now in range(10_000):
        timer = timers[now % 5]
        deadlines.set(timer, now + 1000)
        timer.silence()
    assert len(deadlines._heap) == 5


def test_unanswered_requests_time_out_even_after_longer_timeouts():
    seen = []

    async def program(host):
        for seconds in (0.5, 0.75, 0.25):
            began = trio.current_time()
            with pytest.raises(trio.TooSlowError):
                await host.request("n2", "anybody?", timeout=seconds)
            seen.append(trio.current_time() - began)

    async def silent(_host):
        await trio.sleep_forever()

    with open_world(program, silent) as world:
        world.advance(2.0)
    assert seen == [0.5, 0.75, 0.25]
