"""Steer a search by `hypothesis.target`: change a part of the best example so far."""

from random import Random

from hypothesis.database import ExampleDatabase, choices_from_bytes, choices_to_bytes

from ....properties._secrets.content import find_content_secret
from ...hypothesis_adapter.single_examples import Example

__all__ = ["Targets"]

_FRESH_RUNS, _CLIMBING = 10, 0.8
"""The runs before the first change, and the share of the later runs that change an example."""

_MOST_CHANGED = 8
"""The most consecutive choices that one change replaces."""


class Targets:
    """The best example for each label.  `database` keeps them for the test with this `name`, which begins with them if it `reuses`."""

    def __init__(self, database: ExampleDatabase | None, name: str, *, reuses: bool) -> None:
        self._database = database
        self._key = f"killpoint.targets/1 {name}".encode()
        self._best: dict[str, tuple[float, bytes]] = {}
        self._stored = sorted(database.fetch(self._key)) if database is not None and reuses else []

    def is_steering(self, number: int) -> bool:
        """Return True if the targets choose the run with this number."""
        return bool(self._best) or number < len(self._stored)

    def add(self, example: Example) -> None:
        """Keep a passing example for each label whose score it reaches."""
        before = {entry for _, entry in self._best.values()}
        for label, score in example.scores.items():
            if label not in self._best or score >= self._best[label][0]:
                self._best[label] = score, choices_to_bytes(example.choices)  # type: ignore[arg-type]
        after = {entry for _, entry in self._best.values()}
        if self._database is None:
            return
        for entry in before - after:
            self._database.delete(self._key, entry)
        for entry in after - before:
            if not find_content_secret([entry]):
                self._database.save(self._key, entry)

    def choose_prefix(self, number: int, random: Random) -> tuple[object, ...]:
        """Return the first choices of a run."""
        if number < len(self._stored):
            assert self._database is not None
            self._database.delete(self._key, self._stored[number])  # it returns if it is still the best
            return choices_from_bytes(self._stored[number]) or ()
        if number < _FRESH_RUNS or random.random() > _CLIMBING:
            return ()
        _, entry = random.choice(list(self._best.values()))
        choices: list[object] = list(choices_from_bytes(entry) or ())
        start = random.randrange(len(choices))
        end = start + random.randint(1, _MOST_CHANGED)
        choices[start:end] = [b"" if isinstance(each, str) else "" for each in choices[start:end]]  # a wrong type is drawn again
        return tuple(choices)
