"""The director brings deposed leaders back while clients write, so that clients can observe a faulty failover."""

from functools import partial

import pytest
import trio

from killpoint import Scenario, faults, operation, unique
from killpoint.explore.generate import generate
from killpoint.explore.nemeses.swarm import SLOW_NETWORK
from killpoint.explore.shrink import shrink
from killpoint.properties import KeyValue, Linearizable
from killpoint.sim.session import run

HOSTS = ("n1", "n2", "n3")
CLIENTS = ("c1", "c2", "c3")


async def replica(host, *, rank):
    """A replicated log in which host number `view % 3` leads.  A new leader takes the better of two logs by `rank`.  It must not crash."""
    view = written = 0  # `written` is the view in which the log was last taken or extended
    log, waiting, heard = (), {}, trio.current_time()
    while True:
        leader = HOSTS[view % 3]
        leads = leader == host.name and written == view
        host.observe(role="leader" if leads else "follower", term=view)
        if leads:
            for peer in host.peers:
                host.send(peer, ("log", view, log))
        elif trio.current_time() - heard > 0.3:
            view, heard = view + 1, trio.current_time()
            host.send(HOSTS[view % 3], ("vote", view, written, log))
        with trio.move_on_after(0.1):
            while True:
                message = await host.receive()
                match message.body:
                    case ("log", new, entries) if new >= view:
                        log = entries if new > written else max(log, entries, key=len)
                        view, written, heard, waiting = new, new, trio.current_time(), {}
                        host.send(message.sender, ("has", view, len(log)))
                        break
                    case ("vote", new, theirs, entries) if new >= view and new > written and message.sender != host.name:
                        log = max((written, log), (theirs, entries), key=rank)[1]
                        view, written, waiting = new, new, {}
                        break
                    case ("has", new, length) if leads and new == view:
                        for place in [place for place in waiting if place < length]:
                            # The first entry of a value counts, however often it was sent.
                            puts = [value for key, value in dict.fromkeys(log[: place + 1]) if key == log[place][0] and value]
                            waiting.pop(place).reply(puts[-1] if puts else None)
                    case ("call", entry) if leads:
                        waiting[len(log)] = message
                        log += (entry,)
                        break


class Replicated(Scenario):
    hosts = dict.fromkeys(HOSTS, partial(replica, rank=lambda vote: (vote[0], len(vote[1]))))
    roles = ("leader", "follower")
    faults = faults.partitions()
    properties = (Linearizable(KeyValue()),)

    async def ask(self, client, entry):
        """Ask each host in turn, starting with the host that answered last."""
        while True:
            place = client.memory.setdefault("place", 0)
            with trio.move_on_after(0.1):
                return await client.request(HOSTS[place], ("call", entry), timeout=1.0)
            client.memory["place"] = (place + 1) % 3

    @operation(key=("x", "y", "z"), value=unique)
    async def put(self, client, key, value):
        await self.ask(client, (key, value))

    @operation(key=("x", "y", "z"))
    async def get(self, client, key):
        return await self.ask(client, (key, None))


class LongestLogWins(Replicated):
    hosts = dict.fromkeys(HOSTS, partial(replica, rank=lambda vote: len(vote[1])))


def rivalries(scenario, examples):
    return (generate(scenario, 0, number, nemesis="hand-overs") for number in range(examples))


@pytest.mark.slow
def test_a_new_leader_that_takes_the_longest_log_is_found_by_what_clients_see():
    records = (run(schedule, LongestLogWins) for schedule in rivalries(LongestLogWins, 20))
    small = shrink(LongestLogWins, next(record for record in records if record.failure is not None), budget=300)
    assert run(small.schedule, LongestLogWins).failure.name == "Linearizable(KeyValue)"
    assert run(small.schedule, Replicated).failure is None


@pytest.mark.slow
def test_a_new_leader_that_takes_the_log_of_the_latest_view_survives():
    for schedule in rivalries(Replicated, 60):
        assert schedule.noise.latency < SLOW_NETWORK
        assert run(schedule, Replicated).failure is None
