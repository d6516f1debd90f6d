"""Seeded nested values, and a scenario that uses them in every way.  As a script, it checks the files that a test has saved."""

import dataclasses
import datetime as dt
import enum
import sys
from decimal import Decimal
from fractions import Fraction
from ipaddress import ip_address
from pathlib import Path
from random import Random
from typing import NamedTuple
from uuid import UUID

import msgspec

import killpoint
from killpoint import Scenario, operation
from killpoint.properties.history import Observe


class Level(enum.IntEnum):
    LOW = 1


class Side(enum.StrEnum):
    BUY = "a"


class Phase(enum.Enum):
    ONE = 1
    TEXT = "a"
    LISTED = [1]  # noqa: RUF012
    OPAQUE = object()


class Access(enum.Flag):
    READ = 1
    WRITE = 2


class Pair(NamedTuple):
    left: object
    right: object


@dataclasses.dataclass(frozen=True)
class Debit:
    left: object
    right: object


@dataclasses.dataclass(frozen=True, slots=True)
class Credit:
    left: object
    right: object


@dataclasses.dataclass(frozen=True)
class Sealed:
    left: object
    _right: object = dataclasses.field(repr=False)


class Entry(msgspec.Struct, frozen=True, array_like=True):
    left: object
    right: object


NOON = dt.datetime.fromisoformat("2030-01-02T12:00:00.000005")
ATOMS = [None, True, 0, 1, -0.0, 1.5, float("inf"), 2**63, 2**64, -(2**200), 10**5000, "", "a", "é\n", "\ud800", "$set", b"", b"a", 1j]
ATOMS += [UUID(int=1), str(UUID(int=1)), Decimal("2.50"), "2.50", Decimal("-Infinity"), Fraction(1, 3), Path("a"), ip_address("::1")]
ATOMS += [NOON, NOON.date(), NOON.time(), NOON.replace(fold=1), NOON.replace(tzinfo=dt.UTC), dt.timedelta(-1, 2, 3), dt.timedelta.max]
ATOMS += [NOON.replace(tzinfo=dt.timezone(dt.timedelta(hours=2), "EET")), dt.datetime.min.replace(tzinfo=dt.timezone.max)]
ATOMS += [*Level, *Side, *Phase, Access(0), Access.READ, Access(3), (), frozenset()]
CONTAINERS = [lambda *items: items, lambda *items: frozenset(items), Pair, Debit, Credit, Sealed, Entry]


def draw_value(random, depth):
    if not depth or random.random() < 0.25:
        return random.choice(ATOMS)
    if random.random() < 0.3:
        size = random.choice([1, 3, 30 if depth == 1 else 2])
        return random.choice([tuple, frozenset])(draw_value(random, depth - 1) for _ in range(size))
    return random.choice(CONTAINERS)(draw_value(random, depth - 1), draw_value(random, depth - 1))


def draw_values(seed):
    """Return ten values.  Four have the same parts, so that only their containers can distinguish them."""
    random = Random(seed)
    parts = draw_value(random, 1), draw_value(random, 1)
    return [build(*parts) for build in random.sample(CONTAINERS, 4)] + [draw_value(random, depth) for depth in (0, 0, 1, 2, 3, 4)]


def dissect(value):
    """Return a tree that equals that of another value only if all types and details agree."""
    if isinstance(value, frozenset):
        return frozenset(map(dissect, value))
    if isinstance(value, tuple):
        return type(value), *map(dissect, value)
    if type(value) in CONTAINERS:
        return type(value), *(dissect(getattr(value, name)) for name in type(value).__annotations__)
    return type(value), value if type(value) is int else repr(value)


async def reflect(host):
    while True:
        message = await host.receive()
        host.observe(latest=message.body)
        message.reply(message.body)


class Reflector(Scenario):
    hosts = {"n1": reflect}  # noqa: RUF012

    @operation(item=[0])
    async def bounce(self, client, item):
        return await client.request("n1", item, timeout=1)


def check_history(history, values):
    expected = list(map(dissect, values))
    calls = history.operations[: len(values)]
    assert [dissect(call.argument) for call in calls] == expected
    assert [dissect(call.result) for call in calls] == expected
    assert [dissect(event.values["latest"]) for event in history if isinstance(event, Observe)][: len(values)] == expected


if __name__ == "__main__":
    for path in map(Path, sys.argv[1:]):
        replay = killpoint.load(path, Reflector)
        check_history(replay.history, draw_values(int(path.stem)))
        print(replay.record.digest)
