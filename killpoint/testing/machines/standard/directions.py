"""Store the direction of each guided step among Hypothesis's choices, so that they repeat an aimed run without its search."""

from collections.abc import Sequence
from contextlib import suppress

import msgspec

from ....sim import codec
from ....sim.scenario import Scenario
from ....sim.schedule import Inject, Schedule
from ...hypothesis_adapter.examples import draw_now
from ...hypothesis_adapter.rules import GivenStep, Shares
from ...hypothesis_adapter.strategies import ForcedBytes

__all__ = ["draw_direction"]

_MARK = b"\x00\xffkp1"
"""Begins a direction of version 1.  In a run without a guide, the engine draws other bytes at random."""

_Stored = float | str | list[tuple[list[int], float]]
"""The seconds of a wait, a schedule with one fault, or the positions of preferred rules with their shares."""


def draw_direction(direction: Shares | GivenStep | None, rules: Sequence[str], scenario: type[Scenario]) -> Shares | GivenStep:
    """Make a direction the next choice of the example, and return it.  For None, return the one that the choices hold."""
    stored = draw_now(ForcedBytes(None if direction is None else _MARK + _encode(direction, rules)))
    if direction is not None:
        return direction
    if stored == _MARK or not stored.startswith(_MARK):
        return ()
    return _decode(msgspec.msgpack.decode(stored.removeprefix(_MARK), type=_Stored), rules, scenario)


def _encode(direction: Shares | GivenStep, rules: Sequence[str]) -> bytes:
    if not isinstance(direction, GivenStep):
        return msgspec.msgpack.encode([([rules.index(name) for name in names], share) for names, share in direction])
    if direction.rule == "advance":
        return msgspec.msgpack.encode(direction.arguments["seconds"])
    with suppress(TypeError, ValueError):  # a fault of the user's may hold any object, and only the repetition needs it
        return msgspec.msgpack.encode(codec.encode(Schedule("", 0, actions=(Inject(0.0, *direction.arguments["step"]),))))
    return b""


def _decode(stored: _Stored, rules: Sequence[str], scenario: type[Scenario]) -> Shares | GivenStep:
    if isinstance(stored, list):
        return [([rules[place] for place in places], share) for places, share in stored]
    if isinstance(stored, float):
        return GivenStep("advance", {"seconds": stored})
    action = codec.decode(stored.encode(), "Hypothesis's choices", scenario).schedule.actions[0]
    assert isinstance(action, Inject)
    return GivenStep("inject_at", {"step": (action.fault, action.boundary)})
