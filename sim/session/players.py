"""The interface through which a session plays the state machine that its schedule names."""

from collections.abc import Callable
from typing import Any, Protocol, runtime_checkable

from ...properties.verdict import Status, Verdict
from ..record import Record
from ..schedule import Action, MachineSteps, Schedule

__all__ = ["PLAYERS", "Player", "ValueShrinker"]


class Player:
    """Calls a machine's rules and invariants between the actions.  This base stands for a machine that is missing, and calls none."""

    def __init__(self, saved: MachineSteps, problem: str = "") -> None:
        self.saved = saved
        self.problem = problem

    def attach(self, session: Any) -> None:
        """Take the session, which has just started."""

    def apply(self, action: Action, execute: Callable[[Action], None]) -> None:
        """Play the steps that come before an action, and execute it."""
        execute(action)

    def play_rest(self) -> None:
        """Play the steps after the last action."""

    def check_after_wait(self) -> None:
        """Check the invariants, because time has passed."""

    def end(self, recover: Callable[[], None]) -> None:
        """End the machine.  `recover` runs the recovery phase."""
        recover()

    def close(self) -> None:
        """Let the machine clean up."""

    def complete(self, schedule: Schedule) -> Schedule:
        """Return the schedule of the run with its steps."""
        return schedule.replace(machine=self.saved)

    def judge(self) -> Verdict:
        """Return the verdict of the rules and invariants."""
        problem = self.problem or f"the machine {self.saved.reference} is not loaded; use `killpoint replay` or its test"
        return Verdict(self.saved.check, Status.UNKNOWN, f"it was not checked, because {problem}")


@runtime_checkable
class ValueShrinker(Protocol):
    """The entry of `PLAYERS` for a machine that could be loaded."""

    def shrink_values(self, reproduce: Callable[[], Record | None], keep: Callable[[Record], None]) -> None:
        """Call `reproduce` with ever simpler values for the steps, and pass the simplest failure to `keep`."""


PLAYERS: dict[tuple[str, str], Callable[[MachineSteps], Player]] = {}
"""For the reference and the name of each loaded machine, the function that creates its player."""
