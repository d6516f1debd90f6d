"""Describe the state that hosts share although separate processes would not."""

from collections.abc import Sequence

import msgspec

from ...properties._support.phrases import join_first
from ...sim.base.doubts import Doubt, Severity
from ..formatting import clean

__all__ = ["SharedStateCause", "find_shared_state_doubts", "shared_cause_lines"]

_SHOWN = 4
_ADVICE = "Keep it in an object that the host creates.  In a killpoint.app, naming its package in `reload` is enough."


class SharedStateCause(msgspec.Struct, frozen=True):
    """The shared state on which a failure depends.

    Attributes:
        names: The attributes that hold it.
        packages: The packages that the schedule would have to reload, if that is enough.
        needs_own_memory: Whether the run fails only if hosts do not share the state.  Otherwise it fails only if they do.
    """

    names: tuple[str, ...]
    packages: tuple[str, ...] = ()
    needs_own_memory: bool = False


def _list_names(names: Sequence[str]) -> str:
    return join_first([clean(name, 100) for name in names], _SHOWN)


def find_shared_state_doubts(names: Sequence[str], own: Sequence[str] = ()) -> list[Doubt]:
    """Return a doubt that names the shared attributes that runs have changed.  Those in the user's `own` modules fail the test."""
    if not names:
        return []
    message = f"Runs changed {_list_names(own or names)}, which all hosts share and no kill resets.  This can hide bugs."
    return [Doubt("shared-state", Severity.UNKNOWN if own else Severity.WARNING, message, _ADVICE)]


def shared_cause_lines(cause: SharedStateCause | None) -> list[str]:
    """Return the lines of a failure report that blame shared state."""
    if cause is None:
        return []
    state = _list_names(cause.names or cause.packages)
    if cause.needs_own_memory:
        first = f"This failure needs separate memory: each start of a host has its own {state} here, as a real process would."
        return [
            first,
            "The run passes if hosts share it and no kill resets it.  If it stands for an external service, waive `shared-state`.",
        ]
    lines = [f"Shared state causes this failure: the run passes if each start of a host has its own {state}."]
    if cause.packages:
        packages = ", ".join(f'"{clean(package, 60)}"' for package in cause.packages)
        return [*lines, f"This schedule does not reload it.  Pass reload=[{packages}] to killpoint.app."]
    return [*lines, f"Separate processes do not share it.  {_ADVICE}"]
