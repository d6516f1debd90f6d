"""The digest of a scenario changes with each value that its runs can use."""

import logging
import re
import socket
from functools import cache, partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import strategies as st

import killpoint
from killpoint import Scenario, operation
from killpoint.sim.trials.identity import digest_value


class Slotted:
    __slots__ = ("value",)

    def __init__(self, value):
        self.value = value


def declare(captured=None, default=None, source=(1,), longest=1.0):
    class Service(Scenario):
        faults = killpoint.faults.kills().limit(longest=longest)

        @operation(key=source)
        def ask(self, _client, key, fallback=default):
            return captured or key or fallback

    return Service


HOLDERS = {
    "number": lambda number: number,
    "set": lambda number: {"a", f"b{number}"},
    "attribute": lambda number: SimpleNamespace(value=[number]),
    "slot": Slotted,
    "partial": lambda number: partial(max, number),
    "cached": lambda number: cache(lambda: number),
    "pattern": lambda number: re.compile(f"a{number}"),
    "path": lambda number: Path(f"a{number}"),
    "logger": lambda number: logging.getLogger(f"a{number}"),
}


@pytest.mark.parametrize("holder", HOLDERS)
def test_a_captured_value_counts(holder):
    first, again, other = (digest_value(declare(HOLDERS[holder](number))) for number in (1, 1, 2))
    assert first == again != other


@pytest.mark.parametrize("change", [{"default": 2}, {"source": (2,)}, {"longest": 2.0}])
def test_a_declared_value_counts(change):
    assert digest_value(declare(**change)) not in (None, digest_value(declare()))


def test_a_strategy_counts_by_its_examples():
    first, again, other = (digest_value(declare(source=st.booleans().map(partial(max, number)))) for number in (5, 5, 6))
    assert first == again != other


def test_unreadable_state_gives_no_digest():
    with socket.socket() as connection:
        assert digest_value(declare(connection)) is None
