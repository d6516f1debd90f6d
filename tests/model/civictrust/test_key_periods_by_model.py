"""After any commands on an issuer's keys, the ledger's time and the keys' periods are those of a small model."""

from dataclasses import dataclass
from math import inf
from random import Random

import pytest

from killpoint.model.civictrust.ledger import Ledger


@dataclass
class Period:
    start: int
    until: int | None = None
    expires: float = inf


class Model:
    """The periods of one issuer's keys, oldest first."""

    def __init__(self):
        self.time = 0.0
        self.periods = {"registry": Period(0)}

    def list_valid(self):
        return [period for period in self.periods.values() if period.until is None]

    def has_active_key(self):
        return any(period.expires == inf for period in self.list_valid())

    def advance(self, index, at):
        self.time = max(self.time, at)
        for period in self.list_valid():
            if period.expires <= self.time:
                period.until = index

    def revoke(self, index, key):
        if self.periods[key].until is None:
            self.periods[key].until = index

    def add(self, index, key, overlap):
        """Begin a period at the first index that no key covers, or now."""
        covered = {each for period in self.periods.values() for each in range(period.start, period.until or index)}
        for period in self.list_valid():
            period.expires = min(period.expires, self.time + overlap)
        self.advance(index, self.time)
        self.periods[key] = Period(min(set(range(index + 1)) - covered))


def draw_command(random, model, index):
    """Apply a random command to the model, and return it."""
    at = model.time + random.choice([-1.0, 1.0, 2.0, 5.0])
    old = random.choice(list(model.periods)[-2:])
    new, public = f"key{index}", bytes([index]) * 32
    kind = random.choice(["clock", "revoke", "rotate", "register", "replace"])
    if kind == "revoke":
        model.revoke(index, old)
        return "revoke/2", old
    model.advance(index, at)
    if kind == "clock":
        return "clock", at
    if kind == "rotate":
        overlap = random.choice([0.0, 2.0, 7.0])
        model.add(index, new, overlap)
        return "rotate", "registry", new, public, b"", overlap, at
    if kind == "replace":
        model.revoke(index, old)
    if not model.has_active_key():
        model.add(index, new, 0.0)
    if kind == "replace":
        return "replace/2", old, at, new, public, b"", at
    return "register", new, "registry", public, b"", at


@pytest.mark.parametrize("seed", range(5))
def test_time_and_the_periods_of_keys_follow_the_model(seed):
    random = Random(seed)
    for _ in range(20):
        ledger, model = Ledger({"registry": bytes(32)}), Model()
        for index in range(1, 13):
            command = draw_command(random, model, index)
            ledger.apply(index, command)
            assert ledger.time == model.time, command
            periods = {key: (start, until) for key, _, _, start, until, _ in ledger.keys()}  # noqa: SIM118  # not a dict
            assert periods == {key: (period.start, period.until) for key, period in model.periods.items()}, command
