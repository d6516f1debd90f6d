"""Strategies that make the primitive choices of Hypothesis themselves."""

from collections.abc import Callable
from typing import Any

from hypothesis.strategies import SearchStrategy

lazy from .internals import (
    Function,
)


class WeightedStrategy[T](SearchStrategy[T]):
    """The base of a strategy that needs booleans of a given probability, which `st.composite` cannot draw."""

    def build(self, draw: Function, draw_boolean: Callable[[float], bool]) -> T:
        """Return one value.  `draw` takes a strategy, and `draw_boolean` the probability of True."""
        raise NotImplementedError

    def do_draw(self, data: Any) -> T:
        """Draw one value for Hypothesis's engine."""
        return self.build(data.draw, data.draw_boolean)


class ForcedInteger(SearchStrategy[int]):
    """An integer below `end`, or `forced` unless that is None.  Saved steps repeat a forced value even where it is no longer forced."""

    def __init__(self, end: int, forced: int | None) -> None:
        super().__init__()
        self._end = end
        self._forced = forced

    def do_draw(self, data: Any) -> int:
        """Draw one value for Hypothesis's engine."""
        return int(data.draw_integer(0, self._end - 1, forced=self._forced))


class ForcedBytes(SearchStrategy[bytes]):
    """Any bytes, or `forced` unless that is None.  See `ForcedInteger`."""

    def __init__(self, forced: bytes | None) -> None:
        super().__init__()
        self._forced = forced

    def do_draw(self, data: Any) -> bytes:
        """Draw one value for Hypothesis's engine."""
        return bytes(data.draw_bytes(forced=self._forced))
