"""Convert between a value that a rule got from Hypothesis and its entry in a step."""

from ast import literal_eval
from contextlib import suppress
from typing import Any

from hypothesis.strategies import DataObject

from ....properties.rendering import render
from ....properties.values import RestoreError, from_json, to_json
from ....report.value_secrets import note_value_secrets
from ....sim.schedule import Drawn
from ...hypothesis_adapter.examples import Draw
from ...hypothesis_adapter.internals import StaleStepsError
from ...hypothesis_adapter.manual_engine import ManualEngine

__all__ = ["parse_choices", "restore_draw", "save_choices", "save_draw"]

__tracebackhide__ = True  # pytest shows the user's frames only

_POSITIONS = 100
"""The most items of a changed strategy among which a saved value is sought."""


def save_choices(choices: tuple[object, ...]) -> tuple[str, ...]:
    """Return the choices of Hypothesis as literals."""
    return tuple(repr(each) if isinstance(each, float) else render(each, full=True) for each in choices)


def parse_choices(saved: Drawn) -> tuple[object, ...]:
    """Undo `save_choices`.  Raise StaleStepsError for a damaged choice."""
    return tuple(map(_parse, saved.choices))


def save_draw(name: str, draw: Draw) -> Drawn:
    """Return the entry for the argument `name`, or for a draw inside a rule if `name` is empty."""
    note_value_secrets(draw.value, name)
    if isinstance(draw.value, DataObject):
        return Drawn(name, "data()", "data")
    if draw.variable is not None:
        return Drawn(name, draw.variable, "bundle")
    text = render(draw.value, full=True)
    choices = save_choices(draw.choices)
    # The strategy may offer ids that the system has issued.  A fixed system may issue others, so a replay must draw again.
    if draw.uses_machine or not name:
        return Drawn(name, text or "''", "choices", choices)
    with suppress(Exception):  # comparing runs the user's code
        parsed = literal_eval(text)
        if type(parsed) is type(draw.value) and parsed == draw.value:
            return Drawn(name, text, "literal", choices)
    with suppress(Exception):  # any other object is not a value
        return Drawn(name, text, "value", choices, to_json(draw.value))
    return Drawn(name, text, "choices", choices)


def restore_draw(engine: ManualEngine, strategy: Any, saved: Drawn, machine: type) -> Draw:
    """Return the saved value.  Prefer an equal one from the strategy, which may be an object that the machine holds.

    Raises:
        StaleStepsError: the value cannot be restored.
    """
    choices = parse_choices(saved)
    if saved.source not in ("literal", "value"):
        return _draw_again(engine, strategy, saved)
    draw = engine.try_draw(strategy, choices)
    if draw is not None:
        again = save_draw(saved.name, draw)
        if (again.text, again.value) == (saved.text, saved.value):
            return draw
    if saved.source == "literal":
        return Draw(strategy, _parse(saved.text), None, choices)
    try:
        return Draw(strategy, from_json(saved.value, [machine]), None, choices)
    except RestoreError as error:
        raise StaleStepsError(f"the argument {saved.name} cannot be restored: {error}") from None


def _draw_again(engine: ManualEngine, strategy: Any, saved: Drawn) -> Draw:
    """Build a value from its choices.  If the choice is a position, prefer the saved value wherever it is now."""
    draw = engine.draw(strategy, parse_choices(saved))
    is_position = [type(choice) for choice in draw.choices] == [int]
    if not is_position or not saved.text or render(draw.value, full=True) == saved.text:
        return draw
    if engine.is_shrinking or draw.uses_machine:  # another draw might consume from a bundle
        return draw
    for position in range(_POSITIONS):
        other = engine.try_draw(strategy, [position])
        if other is None or other.choices[:1] != (position,):
            break
        if render(other.value, full=True) == saved.text:
            return other
    return draw


def _parse(text: str) -> Any:
    """Return the value of a literal.  No code is run."""
    try:
        return float(text) if text in ("nan", "inf", "-inf") else literal_eval(text)
    except ValueError, TypeError, SyntaxError, MemoryError, RecursionError:
        raise StaleStepsError(f"the saved value {text[:40]!r} is not a literal") from None
