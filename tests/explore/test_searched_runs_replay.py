"""A searched run has the digest of its replay, whichever nemesis, engine or kind of fault it has."""

import time
from contextlib import suppress
from functools import cache
from pathlib import Path
from random import Random

import pytest

from killpoint import Scenario, faults, load, operation, unique
from killpoint.explore.campaign import search
from killpoint.explore.catalog import reference_to
from killpoint.explore.nemeses.catalog import BUILT_IN
from killpoint.explore.storage.schedule_files import save
from killpoint.sim import codec
from killpoint.sim.fault import draw_from_mix
from killpoint.sim.schedule import Boundary, Call, Inject, Schedule
from killpoint.sim.session import Session, run


def announce(host):
    host.observe(role="leader" if host.name == "a" else "follower", term=1)


def forward(host):
    for peer in host.peers:
        host.send(peer, (time.time(), time.time()))


def store():
    with suppress(OSError), Path("log").open("ab") as file:
        file.write(b"entry")


async def serve_in_task(host):
    announce(host)
    while True:
        message = await host.receive()
        if not isinstance(message.body, tuple):
            forward(host)
            await host.killpoint("between")
            message.reply(0)
            store()


def serve_in_thread(host):
    announce(host)
    while True:
        message = host.receive()
        if not isinstance(message.body, tuple):
            forward(host)
            host.killpoint("between")
            message.reply(0)
            store()


class OnTrio(Scenario):
    hosts = dict.fromkeys("abc", serve_in_task)
    spares = dict.fromkeys("d", serve_in_task)
    roles = ("leader",)
    keys = ("signing",)
    killpoints = ("between",)
    tolerates = 1
    check_hangs = False
    faults = faults.pauses() | faults.kills() | faults.power_losses() | faults.partitions() | faults.packets() | faults.slow_disks()

    @operation(server=["a", "b", "c"], value=unique)
    async def write(self, client, server, value):
        await client.request(server, value, timeout=0.5)

    @operation(server=["a", "b", "c"])
    async def read(self, client, server):
        return await client.request(server, None, timeout=0.5)


class OnAsyncio(OnTrio):
    loop = "asyncio"


class OnThreads(OnTrio):
    hosts = dict.fromkeys("abc", serve_in_thread)


ENGINES = [OnTrio, OnAsyncio, OnThreads]
KINDS = [*dict.fromkeys(faults.every(OnTrio.cast()).names()), "cancellation"]


def pair_with_engines(names):
    """Yield each name with each engine.  The engines take turns in regular CI, and the other pairs run nightly."""
    for turn, name in enumerate(names):
        for scenario in ENGINES:
            is_regular = scenario is ENGINES[turn % len(ENGINES)]
            yield pytest.param(scenario, name, marks=pytest.mark.medium if is_regular else pytest.mark.slow)


def check_replays(scenario, examples, **options):
    records = []
    search(scenario, seed=1, examples=examples, each=lambda _number, record: records.append(record), **options)
    assert records
    for number, record in enumerate(records):
        schedule = codec.decode(codec.encode(record.schedule).encode(), "saved", scenario).schedule
        assert run(schedule, scenario, trace=number % 2 == 0).digest == record.digest, (number, record.nemeses)


@pytest.mark.parametrize(("scenario", "nemesis"), list(pair_with_engines(BUILT_IN)))
def test_runs_of_each_nemesis_replay(scenario, nemesis):
    check_replays(scenario, 1, nemesis=nemesis)


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_runs_with_each_kind_of_fault_replay(kind):
    scenario = ENGINES[KINDS.index(kind) % len(ENGINES)]
    check_replays(type("OneKind", (scenario,), {"faults": faults.chosen(kind, scenario.cast())}), 2)


@pytest.mark.parametrize("scenario", ENGINES)
@pytest.mark.parametrize("kind", KINDS)
def test_a_fault_that_an_observer_injects_replays(scenario, kind):
    random, cast = Random(f"{scenario.__name__} {kind}"), scenario.cast()
    fault = draw_from_mix(random.choice(list(faults.chosen(kind, cast))), random, cast)
    wanted = random.choice(["send", "between", "deliver"])
    target = getattr(fault, "target", "")
    server = target if target in scenario.hosts else "a"
    session = Session(scenario, budget="unlimited")

    def inject(machine, event, _peer, _body):
        if event == wanted and session.applied == 1:
            session.apply_at_hit(Inject(session.now, fault, Boundary(machine.name, event, 1)))

    with session.report_events(inject, lambda *_: None):
        for at in (0.1, 0.2):
            session.advance_to(at)
            session.apply(Call(at, "c1", "read", {"server": server}))
    record = session.finish()
    assert record.strikes
    assert run(record.schedule, scenario).digest == record.digest


@pytest.mark.parametrize("scenario", ENGINES)
@pytest.mark.parametrize("event", ["send", "deliver", "between", "disk"])
def test_an_observer_does_not_move_a_pause(scenario, event):
    pause = Inject(0.1, faults.Pause("a", duration=0.2), Boundary("a", event, 1))
    schedule = Schedule("relay", seed=1, actions=(pause, Call(0.2, "c1", "read", {"server": "a"})))
    session = Session.under(schedule, scenario)
    with session.report_events(lambda *_: None, lambda *_: None):
        for action in schedule.actions:
            session.apply(action)
        session.linger()
    session.end_faults_at(0.0)
    observed = session.finish()
    assert observed.strikes[0].hosts == ("a",)
    assert observed.digest == run(schedule, scenario).digest


def test_a_pause_at_a_kill_point_stops_the_host_there():
    pause = Inject(0.1, faults.Pause("a", duration=0.2), Boundary("a", "between", 1))
    record = run(Schedule("relay", seed=1, actions=(pause, Call(0.2, "c1", "read", {"server": "a"}))), OnTrio, trace=True)
    assert max(event.time for event in record.trace if event.kind == "send") > 0.4


@cache
def load_zone():
    time.time()


async def stamp_and_fail(host):
    load_zone()
    host.observe(stamp=time.time())
    raise RuntimeError("planted")


class FillsCache(Scenario):
    hosts = dict.fromkeys("a", stamp_and_fail)


@pytest.mark.medium
@pytest.mark.parametrize("is_first_run", [True, False])
def test_a_failure_replays_with_an_empty_cache(tmp_path, is_first_run):
    schedule = Schedule(reference_to(FillsCache), seed=1)
    load_zone.cache_clear()
    first, later = run(schedule, FillsCache), run(schedule, FillsCache)
    assert first.digest != later.digest
    path = save(first if is_first_run else later, FillsCache, tmp_path, "cache")
    load_zone.cache_clear()
    assert load(path, FillsCache).identical
