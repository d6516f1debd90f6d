"""The description of a change is true of the real values."""

import asyncio
import copy
import io
import ipaddress
import queue
import re
from array import array
from collections import ChainMap, Counter, OrderedDict, UserDict, deque
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from math import inf
from pathlib import Path
from random import Random
from uuid import UUID

import pytest
import trio

from killpoint import Inject, Scenario, Schedule, faults, operation
from killpoint.explore.explain.changes.places import Layouts
from killpoint.explore.explain.changes.snapshots import Copier, describe_change
from killpoint.explore.explain.story.traced_run import trace_run
from killpoint.explore.explain.table import budget
from killpoint.explore.explain.table.events import Change
from killpoint.sim.session import run


class Name(str):
    __slots__ = ()


def trace(first, scenario):
    return trace_run(first, scenario, inf, lambda: False).table


def record(program, actions=()):
    scenario = type("Recorded", (Scenario,), {"hosts": {"n1": program}, "run_for": 12.0})
    return trace(run(Schedule("recorded", 0, actions, budget="unlimited"), scenario), scenario)


def list_rows(recording):
    return [describe_change(each.name, each.old, each.new) for each in recording.select(Change) if not each.initial]


MAKERS = (
    int,
    str,
    Name,
    Decimal,
    ipaddress.IPv4Address,
    lambda number: UUID(int=number),
    lambda number: Path(f"/data/{number}"),
    lambda number: Fraction(number, 7),
    lambda number: date.min + timedelta(number),
    lambda number: timedelta(seconds=number),
    lambda number: (number, "part"),
)


def show(value):
    return repr(value) if isinstance(value, str) else str(value)


def edit(state, action, key, value):
    if isinstance(state, dict | UserDict):
        if action == "add":
            state[key] = value
        else:
            state.pop(key, None)
    elif action == "remove":
        if key in state:
            state.remove(key)
    elif isinstance(state, set):
        state.add(key)
    else:
        state.append(key)


def show_content(state):
    if isinstance(state, dict | UserDict):
        return {show(key): show(value) for key, value in state.items()}
    return Counter(map(show, state))


def apply_row(content, row):
    if isinstance(content, Counter):
        verb, item = re.fullmatch(r"state (gains|loses) .(.+).", row).groups()
        content[item] += 1 if verb == "gains" else -1
    elif found := re.fullmatch(r"state\[(.+)\] = (.+)", row):
        assert found[1] not in content
        content[found[1]] = found[2]
    elif found := re.fullmatch(r"state\[(.+)\] (.+) -> (.+)", row):
        assert content[found[1]] == found[2]
        content[found[1]] = found[3]
    else:
        key, value = re.fullmatch(r"state loses \{(.+): (.+)\}", row).groups()
        assert content.pop(key) == value


@pytest.mark.parametrize("seed", range(22))
def test_replaying_the_rows_of_random_edits_gives_the_real_values(seed):
    random = Random(seed)
    make_key, make_value = MAKERS[seed % len(MAKERS)], random.choice(MAKERS[:5] + MAKERS[6:])
    kind = random.choice([dict, OrderedDict, UserDict, list, set, deque])
    size = random.choice([0, 1, 5, 300, 310])
    initial = kind({make_key(number): make_value(number) for number in range(size)})
    edits = [(random.choice(["add", "add", "remove"]), make_key(size + random.randrange(3)), make_value(turn % 4)) for turn in range(6)]

    async def program(_host):
        state = copy.copy(initial)
        for each in edits:
            edit(state, *each)

    rows = list_rows(record(program))
    real, told = copy.copy(initial), show_content(initial)
    for each in edits:
        edit(real, *each)
        if (content := show_content(real)) != told:
            apply_row(told, rows.pop(0))
            assert told == content
    assert not rows


class Link:
    def __init__(self, **attributes):
        vars(self).update(attributes)


@dataclass(frozen=True)
class Frozen:
    n: int


def test_a_long_description_keeps_the_gain_after_a_loss():
    copier = Copier(Layouts())
    old, new = ({"first": None, "second": set(range(start, start + 50)), "third": start} for start in (100, 200))
    new["first"] = "a" * 60
    text = describe_change("x", copier.copy(old), copier.copy(new))
    assert re.fullmatch(r"x\['first'\] .* loses \{100, .* and gains \{200, .*, \u2026", text)


@pytest.mark.parametrize(
    ("old", "new", "text"),
    [
        ({object(): 55}, {object(): 55, object(): 101}, "x gains {<object>: 101}"),
        (1.0, 1.0001, "x 1.0 -> 1.0001"),
        ("a" * 99 + "1", "a" * 99 + "2", "x \u2026'aaaaaaaa1' -> \u2026'aaaaaaaa2'"),
        (tuple(range(50)), tuple(range(51)), "x gains (50,)"),
        ([*range(50), {"n": 1}], [*range(50), {"n": 2}], "x[50]['n'] 1 -> 2"),
        (None, datetime(2030, 1, 2, tzinfo=UTC), "x None -> 2030-01-02T00:00:00+00:00"),
        (ChainMap({}), ChainMap({1: 2}), "x[0][1] = 2"),
        ({Link()}, {Link(closed=True)}, "x{\u2026}.closed = True"),
        ({Link(n=1, up=1), Link(n=2, up=1)}, {Link(n=2, up=0)}, "x loses {Link(n=1, up=1)}, x{\u2026}.up 1 -> 0"),
        ({(1, Link(n=1))}, {(1, Link(n=2))}, "x{\u2026} (1, Link(n=1)) -> (1, Link(n=2))"),
        ([Link(n=1), Link(n=2)], [Link(n=3), Link(n=4), 5], "x gains [5], x[0].n 1 -> 3, x[1].n 2 -> 4"),
        ({Link(n=1): 7}, {Link(n=2): 7}, "x{\u2026}.n 1 -> 2"),
        ({object(): 55}, {object(): 56}, "x[<object>] 55 -> 56"),
        ({1, 2}, {2, 3}, "x loses {1} and gains {3}"),
        ({Frozen(1)}, {Frozen(2)}, "x loses {Frozen(n=1)} and gains {Frozen(n=2)}"),
        ([Link(n=1), Link(n=2)], [Link(n=2), Link(n=3)], "x loses [Link(n=1)] and gains [Link(n=3)]"),
    ],
)
def test_a_description_shows_the_difference(old, new, text):
    copier = Copier(Layouts())
    assert describe_change("x", copier.copy(old), copier.copy(new)) == text


def test_a_set_does_not_lose_a_member_that_changes():
    async def program(_host):
        used = {Link(closed=False)}
        for _ in range(1):
            await trio.sleep(1)
            used.add(vars(next(iter(used))).update(closed=True))

    rows = list_rows(record(program))
    assert any("closed False -> True" in row for row in rows)
    assert not any("loses" in row for row in rows)


def test_standard_containers_are_followed_in_place():
    async def program(_host):
        jobs, tasks, data, numbers, text = queue.Queue(), asyncio.Queue(), bytearray(), array("i"), io.StringIO()
        recent = OrderedDict(a=1, b=2)
        for _ in range(1):
            await trio.sleep(1)
            jobs.put(1)
            jobs.get()
            tasks.put_nowait(2)
            data.extend(b"3")
            numbers.append(4)
            text.write("5")
            recent.move_to_end("a")

    assert list_rows(record(program)) == [
        *("jobs.queue gains [1]", "jobs.queue loses [1]", "tasks.queue gains [2]", "data b'' -> b'3'"),
        *("numbers gains [4]", "text '' -> '5'", "recent is reordered"),
    ]


@pytest.mark.smoke("even")
@pytest.mark.slow
@pytest.mark.parametrize("costs", [[0] * 1000, [0] * 850 + [60] * 150, [0] * 970 + [9000] + [0] * 29], ids=["even", "rising", "spike"])
def test_a_long_run_is_recorded_around_its_fault_and_at_its_end(monkeypatch, costs):
    monkeypatch.setattr(budget, "WORK", 6_000)

    async def program(host):
        count = 0
        for cost in costs:
            await trio.sleep(0.01)
            for _ in range(cost):
                pass
            count += 1  # noqa: SIM113  # the recorded variable
            host.observe(count=count)
        raise ValueError("too many")

    recording = record(program, (Inject(5.0, faults.Pause(target="n1", duration=0.05)),))
    counts = [change.new for change in recording.select(Change) if not change.initial]
    assert {495, 505, 995, 1000} <= set(counts)
    assert counts == sorted(set(counts))
    assert recording.skipped


def test_recording_does_not_probe_for_hangs():
    async def echo(host):
        while True:
            (await host.receive()).reply("pong")

    class Echo(Scenario):
        hosts = dict.fromkeys(["n1"], echo)
        tolerates = 1

        @operation()
        async def ping(self, client):
            await client.request("n1", "ping", timeout=1.0)

    first = run(Schedule("echo", 0, (Inject(0.1, faults.Kill("n1", duration=0.1)),)), Echo)
    again = trace(first, Echo).record
    assert again.verdicts == first.verdicts
    assert "NoHang" in first.judged
    assert "NoHang" not in again.judged
