"""Run the examples of a machine's test one at a time, so that the caller owns the loop.  No engine starts for them."""

from collections.abc import Sequence
from contextlib import suppress
from random import Random
from typing import Any

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.errors import BackendCannotProceed

from .internals import Arguments, Data, Execution, StopTest, find_provider, local_settings

__tracebackhide__ = True  # pytest shows the user's frames only


class Example:
    """One example.  It makes the choices of `prefix` first, and draws a new value in place of each that does not fit."""

    def __init__(self, chosen: settings, provider: Any, random: Random, prefix: Sequence[object] = ()) -> None:
        self._settings = chosen
        self._random = random
        with local_settings(chosen):  # they may ask for observations
            self._data = Data(random=random, provider=provider, prefix=prefix, on_misalignment="fresh")
        self.status = "interesting"
        """Hypothesis's word for the result, such as `valid` or `invalid`."""
        self.has_exhausted_backend = False

    def run(self, test: Any) -> None:
        """Run a test from `build_test` as the engine would, with its verbose output and its observations.  Raise its exception."""
        data = self._data
        arguments = Arguments(selfy=None, args=(), kwargs={}, given_kwargs={"data": st.data()})
        execution = Execution(arguments, test.hypothesis.inner_test, self._settings, self._random, test)
        try:
            with local_settings(self._settings), suppress(StopTest):
                execution._execute_once_for_engine(data)
        except BackendCannotProceed as error:
            self.status, self.has_exhausted_backend = "invalid", error.scope in ("verified", "exhausted")
            return
        if data.expected_exception is not None:
            raise data.expected_exception
        self.status = data.status.name.lower()

    @property
    def choices(self) -> tuple[object, ...]:
        """The choices so far."""
        return tuple(self._data.choices)

    @property
    def scores(self) -> dict[str, float]:
        """The values that were passed to `hypothesis.target`, by label."""
        return dict(self._data.target_observations)

    @property
    def events(self) -> list[str]:
        """The texts of `hypothesis.event`."""
        return sorted(name if value == "" else f"{name}: {value}" for name, value in self._data.events.items())


def create_provider(backend: str) -> Any:
    """Return the source of a test's choices.  A backend may learn from each example, so call this once."""
    return find_provider(backend)
