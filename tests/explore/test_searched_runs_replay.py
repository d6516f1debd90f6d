"""A searched run has the digest of its replay, whichever nemesis, engine or kind of fault it has."""

import asyncio
import os
import re
import socket
import subprocess
import sys
import threading
import time
from array import array
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from random import Random

import pytest
import trio

from killpoint import Scenario, Unknown, app, faults, load, operation, sim, transactions, unique
from killpoint.explore.campaign import search
from killpoint.explore.catalog import reference_to
from killpoint.explore.nemeses.catalog import BUILT_IN
from killpoint.explore.storage.schedule_files import save
from killpoint.properties import Available
from killpoint.sim import codec
from killpoint.sim.fault import draw_from_mix
from killpoint.sim.schedule import Boundary, Call, Inject, Schedule
from killpoint.sim.session import Session, run

RELAY = Path(__file__).with_name("relay") / "tcp_relay.py"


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
    store()
    while True:
        message = await host.receive()
        if not isinstance(message.body, tuple):
            forward(host)
            await host.killpoint("between")
            message.reply(0)
            store()


def serve_in_thread(host):
    announce(host)
    store()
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

    def compromise(self, *_):
        return ("a",)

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


def declare_relays(style, leaders="a", **options):
    roles = {"leader": "leader", "follower": "follower"}
    return dict.fromkeys("abc", app(RELAY, args=[style, leaders], roles=roles, **options))


def call_relay(server):
    try:
        with socket.create_connection((server, 7000), timeout=0.5) as link:
            link.sendall(b"call")
            return link.recv(100)
    except OSError as error:  # a crash of the client would end the run at its first fault
        raise Unknown(str(error)) from error


class ThreadedApp(OnTrio):
    hosts = declare_relays("threads")
    killpoints = ()

    @operation(server=["a", "b", "c"], value=unique)
    def write(self, client, server, value):
        call_relay(server)

    @operation(server=["a", "b", "c"])
    def read(self, client, server):
        return call_relay(server)


class TrioApp(ThreadedApp):
    hosts = declare_relays("trio")


class Processes(ThreadedApp):
    hosts = declare_relays("child", process=True)


def take_turn(host):
    """Report a role that changes every second, and return the seconds for which it holds."""
    host.observe(role="leader" if host.name == "abc"[int(time.time()) % 3] else "follower")
    return 1.001 - time.time() % 1


async def rotate_on_trio(host):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve_in_task, host)
        while True:  # noqa: ASYNC110
            await trio.sleep(take_turn(host))


async def rotate_on_asyncio(host):
    async with asyncio.TaskGroup() as group:
        group.create_task(serve_in_task(host))
        while True:  # noqa: ASYNC110
            await asyncio.sleep(take_turn(host))


def rotate_on_threads(host):
    threading.Thread(target=serve_in_thread, args=(host,), daemon=True).start()
    while True:
        time.sleep(take_turn(host))


ENGINES = [OnTrio, OnAsyncio, OnThreads]
APPS = [ThreadedApp, TrioApp, Processes]
IN_PROCESS = [*ENGINES, ThreadedApp, TrioApp]
ROTATING = {
    OnTrio: dict.fromkeys("abc", rotate_on_trio),
    OnAsyncio: dict.fromkeys("abc", rotate_on_asyncio),
    OnThreads: dict.fromkeys("abc", rotate_on_threads),
    ThreadedApp: declare_relays("threads", "abc"),
    TrioApp: declare_relays("trio", "abc"),
    Processes: declare_relays("child", "abc", process=True),
}
SCRIPTED = {
    "split": [faults.Split(("a",), duration=1)],
    "heal": [faults.Split(("a",), duration=1), faults.Heal()],
    "restart": [faults.Kill("a", duration=1), faults.Restart("a")],
    "resume": [faults.Pause("a", duration=1), faults.Resume("a")],
    "notice-theft": [faults.CompromiseKey("signing", duration=1), faults.NoticeTheft("signing")],
    "preemption": [faults.Preemption("a", RELAY.name, RELAY.read_text().splitlines().index("def store():") + 2, duration=1)],
}
"""The kinds that no mix draws, each after the fault that it needs."""
REGISTERED = [kind for kind, fault in faults.Fault.registry.items() if fault.__module__.startswith("killpoint.sim.")]
DRAWN = [kind for kind in REGISTERED if kind not in (*SCRIPTED, "scar")]  # `Scar` is a base class
ONLY_ON = {
    "cancellation": ENGINES,
    "connection-reset": APPS,
    "connection-drop": APPS,
    "disk-rollback": IN_PROCESS,
    "forks": IN_PROCESS,
    "kill-child": [Processes],
    "preemption": [ThreadedApp, Processes],
    "twin": IN_PROCESS,
}


def declare_operation(engine, **arguments):
    """Return an operation that takes these arguments, and calls host `a`."""

    async def request(self, client, key=None, value=None):
        await client.request("a", None, timeout=0.5)

    def call(self, client, key=None, value=None):
        call_relay("a")

    return operation(**arguments)(call if engine in APPS else request)


@cache
def adapt(engine, subject):
    """Return a scenario that has what `subject` needs.  Otherwise a nemesis would leave its turn to another one."""
    match subject.split():
        case ["faults", kinds]:
            settings = {"faults": faults.chosen(kinds, engine.cast())}
        case [_, "leader-churn"]:
            settings = {"hosts": ROTATING[engine]}
        case [_, "contested-elections"]:
            settings = {"hosts": ROTATING[engine], "write": None, "read": None, "run_for": 3.0}
        case [_, "key-theft"]:
            settings = {"faults": engine.faults | faults.key_compromise()}
        case [_, "forks"]:
            settings = {"faults": faults.twins() | faults.disk_rollbacks()}
        case [_, "lasting-fault"]:
            settings = {"liveness": [Available()]}
        case [_, "transaction-races"]:
            settings = {"txn": declare_operation(engine, value=transactions())}
        case _:
            return engine
    return type("Adapted", (engine,), settings)


def choose_engine(name, turn):
    engines = ONLY_ON.get(name, ENGINES)
    return engines[turn % len(engines)]


def pair_with_engines(names, engines=(*ENGINES, *APPS)):
    """Yield each name with each engine.  One engine of each runs in CI whatever it costs."""
    for turn, name in enumerate(names):
        for engine in ONLY_ON.get(name, engines):
            is_regular = engine is choose_engine(name, turn) and engine is not Processes
            yield pytest.param(engine, name, marks=pytest.mark.smoke if is_regular else pytest.mark.slow)


def serve_first_runs():
    """Replay each file that the standard input names, as the first run of a child process.  Print its digest."""
    for line in sys.stdin:
        if os.fork():
            if os.wait()[1]:
                print("the replay failed", flush=True)
            continue
        engine, subject, path = line.rstrip().split("\t")
        scenario = adapt(globals()[engine], subject)
        print(run(codec.read(Path(path), scenario).schedule, scenario).digest, flush=True)
        return


@pytest.fixture(scope="module")
def first_runs():
    with subprocess.Popen([sys.executable, __file__], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield process


@pytest.fixture
def check_replays(request, tmp_path, engine):
    """Return a function that replays a record as a later run of this process.  A slow test also replays it as a first run."""
    if engine is Processes:
        request.getfixturevalue("preloaded_library")

    def check(subject, record):
        scenario, path = adapt(engine, subject), tmp_path / "saved.json"
        path.write_text(codec.encode(record.schedule))
        assert run(codec.read(path, scenario).schedule, scenario, trace=True).digest == record.digest
        if request.node.get_closest_marker("slow"):
            process = request.getfixturevalue("first_runs")
            print(engine.__name__, subject, path, sep="\t", file=process.stdin, flush=True)
            assert process.stdout.readline().strip() == record.digest, "the first run of a process differs"

    return check


def search_for(scenario, is_wanted, **options):
    """Return the first wanted run of a search."""
    records = []
    search(
        scenario, seed=1, examples=12, each=lambda _, record: records.append(record), stop=lambda: any(map(is_wanted, records)), **options
    )
    assert is_wanted(records[-1]), f"no run tests the subject: extend `adapt` ({records[-1].failure})"
    return records[-1]


def has_injected(kind, record):
    return any(strike.fault == kind and strike.struck for strike in record.strikes)


@pytest.mark.slow
@pytest.mark.smoke
@pytest.mark.usefixtures("preloaded_library")
def test_the_scenarios_use_every_engine():
    sources = "".join(path.read_text() for path in Path(sim.__path__[0]).rglob("*.py"))
    used = set()
    for scenario in ENGINES + APPS:
        session = Session(scenario)
        session.advance_to(0.5)
        used.add(type(session.world.machines["a"].engine).__name__)
        session.finish()
    assert used == set(re.findall(r"(?m)^class (\w+Engine)\b(?!.*Protocol)", sources))


@pytest.mark.parametrize(("engine", "nemesis"), list(pair_with_engines(BUILT_IN, [*ENGINES, Processes])))
def test_runs_of_each_nemesis_replay(engine, nemesis, check_replays):
    subject = f"nemesis {nemesis}"
    most = 20 if nemesis == "transaction-races" else None  # it draws hundreds of similar calls
    record = search_for(adapt(engine, subject), lambda record: nemesis in record.nemeses, nemesis=nemesis, max_actions=most)
    check_replays(subject, record)


@pytest.mark.slow
@pytest.mark.smoke("Processes-kill-child")
@pytest.mark.parametrize(("engine", "kind"), [(choose_engine(kind, turn), kind) for turn, kind in enumerate(DRAWN)])
def test_runs_with_each_kind_of_fault_replay(engine, kind, check_replays):
    subject = f"faults {kind}"
    check_replays(subject, search_for(adapt(engine, subject), partial(has_injected, kind)))


@pytest.mark.parametrize(("engine", "kind"), list(pair_with_engines(SCRIPTED)))
def test_observed_runs_with_each_scripted_fault_replay(engine, kind, check_replays):
    session = Session(engine, budget="unlimited")
    with session.report_events(lambda *_: None, lambda *_: None):
        for step, fault in enumerate(SCRIPTED[kind], 1):
            session.apply(Inject(step / 4, fault))
            session.apply(Call(step / 4 + 0.1, f"c{step}", "read", {"server": "a"}))
        session.advance_to(1.0)
    record = session.finish()
    assert has_injected(kind, record)
    check_replays("scripted", record)


def run_with_observer(scenario, kind, random):
    """Return a run in which an observer injects a fault at an injection point, as a live nemesis does."""
    cast = scenario.cast()
    fault = draw_from_mix(random.choice(list(faults.chosen(kind, cast))), random, cast)
    wanted = random.choice(["send", *scenario.killpoints, "deliver"])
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
    return session.finish()


def pair_with_kinds():
    for scenario in ENGINES + APPS:
        marks = [] if scenario in ENGINES else pytest.mark.slow if scenario is Processes else pytest.mark.medium
        yield from (pytest.param(scenario, kind, marks=marks) for kind in DRAWN if scenario in ONLY_ON.get(kind, [scenario]))


@pytest.mark.parametrize(("scenario", "kind"), list(pair_with_kinds()))
def test_a_fault_that_an_observer_injects_replays(scenario, kind, request):
    if scenario is Processes:
        request.getfixturevalue("preloaded_library")
    random = Random(f"{scenario.__name__} {kind}")
    for _ in range(10):
        record = run_with_observer(scenario, kind, random)
        is_refused = any("has real processes" in strike.detail for strike in record.strikes)  # they lack most faults of disks and memory
        if is_refused or has_injected(kind, record):
            break
    else:
        pytest.fail(f"no run has injected the fault: {record.strikes}")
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


def test_a_failure_long_after_the_last_action_of_a_session_replays():
    async def fail_late(_host):
        await trio.sleep(100)
        raise RuntimeError("planted")

    scenario = type("Late", (Scenario,), {"hosts": {"a": fail_late}, "run_for": 1})
    session = Session(scenario, budget="unlimited")
    session.apply(Inject(0.1, faults.Pause("a", duration=0.1)))
    session.advance_to(200)
    record = session.finish()
    assert record.failure
    assert run(record.schedule, scenario).digest == record.digest


ZONES = array("b")  # like a package's cache, which runs do not undo


def load_zone():
    if not ZONES:
        time.time()
        ZONES.append(1)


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
    del ZONES[:]
    first, later = run(schedule, FillsCache), run(schedule, FillsCache)
    assert first.digest != later.digest
    path = save(first if is_first_run else later, FillsCache, tmp_path, "cache")
    del ZONES[:]
    assert load(path, FillsCache).identical


if __name__ == "__main__":
    serve_first_runs()
