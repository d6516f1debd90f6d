"""Changes that should not matter leave the verdicts of small generated systems alone."""

import os
from dataclasses import dataclass, replace

import pytest
import trio
from hypothesis import example, given, seed, settings
from hypothesis import strategies as st

from killpoint import Call, Failed, Inject, Scenario, Schedule, Unknown, any_key, faults, operation, unique
from killpoint.properties import Compose, Converges, NoCrash, UniqueIds
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

HARMLESS = ("none", "waits for a lease")
BUGS = ("silent", "errors", "no leader", "one tenant", "no writes", "loses keys", "too slow", "repeats ids", "diverges")
GUARDS = ("rate limit", "breaker", "idempotency keys")
WRITES = ("put", "create_release", "archive", "delete", "set_expiry", "fetch", "x")
READS = ("get", "lookup", "peek", "obtain")


@dataclass(frozen=True)
class System:
    """A store on the first of several hosts.  `bug` is its behaviour after a restart."""

    bug: str
    size: int
    tolerates: int
    missing: type = Failed
    write: str = "put"
    read: str = "get"
    prefix: str = "n"
    has_idle_operation: bool = False
    has_timer: bool = False
    is_composed: bool = False
    guard: str = ""
    back_off: float = 0.0


class Guard:
    """A correct rate limit of ten calls a second, or a breaker that rejects a request for two seconds after three errors."""

    def __init__(self, kind):
        self.kind = kind
        self.times = {}

    def admits(self, request, *, is_error):
        now = trio.current_time()
        group, most, window = (request, 3, 2) if self.kind == "breaker" else (None, 10, 1)
        times = self.times[group] = [time for time in self.times.get(group, ()) if time > now - window]
        if len(times) >= most:
            return False
        if self.kind == "rate limit" or (self.kind == "breaker" and is_error):
            times.append(now)
        return True


def choose_error(bug, age, verb, argument):
    if bug == "errors" or (bug == "one tenant" and argument == "birch") or (bug == "no writes" and verb == "write"):
        return Unknown
    if bug == "no leader" or (bug == "waits for a lease" and age < 60) or (bug == "too slow" and age < 3000):
        return Failed
    return None


def build(system):
    hosts = [f"{system.prefix}{number}" for number in range(1, system.size + 1)]

    async def serve(host):
        bug, began = system.bug if host.incarnation > 1 else "none", trio.current_time()
        host.observe(schema=2 if bug == "diverges" and host.name == hosts[0] else 1)
        folder = f"{host.incarnation}" if bug == "loses keys" else "data"
        if bug == "silent":
            await trio.sleep_forever()
        count, guard = 0, Guard(system.guard)
        while True:
            message = await host.receive()
            verb, argument = message.body
            error = choose_error(bug, trio.current_time() - began, verb, argument)
            if not guard.admits(message.body, is_error=error is not None):
                message.reply(("try later", None))
                continue
            if error is None and verb == "pay" and await host.disk.exists(f"{folder}-{argument}"):
                message.reply(("duplicate", None))
                continue
            if error is None and verb in ("write", "pay"):
                await host.disk.write(f"{folder}-{argument}", b"1")
            if error is None and verb == "read" and not await host.disk.exists(f"{folder}-{argument}"):
                error = system.missing
            count += verb == "generate"
            message.reply((error and error.__name__, (1 if bug == "repeats ids" else host.incarnation, count)))

    async def main(host):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve, host)
            while system.has_timer and host.name == hosts[0]:  # noqa: ASYNC110
                await trio.sleep(0.5)

    async def ask(client, *request):
        error, result = await client.request(hosts[0], request, timeout=0.5)
        if error:
            await trio.sleep(system.back_off)
            raise Failed if error == "Failed" else Unknown(error)
        return result

    async def write(self, client, key, value):
        await ask(client, "write", key)

    async def read(self, client, key):
        await ask(client, "read", key)

    async def generate(self, client, tenant):
        return await ask(client, "generate", tenant)

    async def pay(self, client, order):
        await ask(client, "pay", order)

    async def think(self, client):
        await trio.sleep(0.05)

    properties = [NoCrash(), UniqueIds(), Converges("schema")]
    members = {
        "hosts": dict.fromkeys(hosts, main),
        "tolerates": system.tolerates,
        "properties": [Compose(*properties)] if system.is_composed else properties,
        system.write: operation(key=any_key, value=unique)(write),
        system.read: operation(key=any_key)(read),
        "generate": operation(tenant=["ash", "birch"])(generate),
        "pay": operation(order=["o1", "o2"])(pay) if system.guard == "idempotency keys" else None,
        "think": operation()(think) if system.has_idle_operation else None,
    }
    return type("Generated", (Scenario,), members), hosts


def check(system, crashes, extra):
    """Return the status of a run that calls everything before and after the crashes, and whether it has doubts."""
    scenario, hosts = build(system)
    steps = [("generate", "ash"), ("write", "k1"), ("read", "k2"), *extra, "crash", ("generate", "birch"), ("write", "k9")]
    actions = []
    for time, step in enumerate(steps):
        if step == "crash":
            actions += [Inject(time, faults.Kill(target=name, duration=0.1)) for name in hosts[:crashes]]
            continue
        verb, argument = step
        arguments = {"generate": {"tenant": argument}, "read": {"key": argument}, "write": {"key": argument, "value": time}}[verb]
        actions.append(Call(time, "c1", getattr(system, verb, verb), arguments))
    if system.has_idle_operation:
        actions.append(Call(len(steps) - 1, "c2", "think"))
    if system.guard == "idempotency keys":
        actions.insert(0, Call(0, "c2", "pay", {"order": "o1"}))
    record = run(Schedule("Generated", 0, tuple(actions), budget="unlimited"), scenario)
    return record.status.value, bool(record.doubts)


systems = st.builds(System, st.sampled_from(HARMLESS + BUGS), st.integers(2, 3), st.integers(0, 3), st.sampled_from([Failed, Unknown]))
crash_counts = st.integers(1, 3)
extras = st.lists(st.tuples(st.sampled_from(["read", "write"]), st.sampled_from(["k1", "k2", "k3"])), max_size=3)
changes = st.fixed_dictionaries(
    {},
    optional={
        "write": st.sampled_from(WRITES),
        "read": st.sampled_from(READS),
        "guard": st.sampled_from(GUARDS),
        "back_off": st.sampled_from([0.01, 0.3]),
        "prefix": st.sampled_from(["leader", "db", "client"]),
        **dict.fromkeys(["has_idle_operation", "has_timer", "is_composed"], st.just(True)),
    },
)
quick = settings(max_examples=400 if os.environ.get("MORE_CASES") else 30, deadline=None, database=None)


@pytest.mark.smoke
@seed(1)
@quick
@given(systems, changes, crash_counts, extras)
@example(System("loses keys", 2, 1), {"guard": "rate limit", "back_off": 0.01}, 1, [("write", "k3")])
@example(System("no writes", 2, 1), {"guard": "rate limit", "back_off": 0.01}, 1, [("write", "k3")])
def test_a_system_fails_exactly_if_it_is_broken(system, change, crashes, extra):
    system = replace(system, **change)
    expected = "valid" if system.bug in HARMLESS else "invalid", False  # the first crash alone causes each bug
    assert check(system, crashes, extra) == expected


@seed(2)
@quick
@given(systems, changes, crash_counts, extras)
def test_names_guards_idle_work_and_wrappers_change_no_verdict(system, change, crashes, extra):
    assert check(replace(system, **change), crashes, extra) == check(system, crashes, extra)


@seed(3)
@quick
@given(systems, crash_counts, extras)
def test_a_weaker_promise_never_turns_a_pass_into_a_failure(system, crashes, extra):
    statuses = [check(replace(system, tolerates=tolerates), crashes, extra)[0] for tolerates in range(4)]
    assert statuses == sorted(statuses, key=["valid", "invalid"].index)
