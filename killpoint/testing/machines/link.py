"""The interface through which a machine reaches the test that has created it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple, Protocol

from ...sim.base.doubts import Doubt
from ...sim.record import Record
from .step_log import StepLog

__all__ = ["Link", "RunDeferred", "RunPlan"]


class RunDeferred(KeyboardInterrupt):
    """Stops Hypothesis at a run that has spent its allowance.  Hypothesis would store the example for any other base class."""


class RunPlan(NamedTuple):
    """The part of a run that Hypothesis does not choose.

    Attributes:
        number: The number of the schedule that the run follows, or else the count of the earlier runs.
        follows: Whether the run follows a schedule of `explore`.
        steps: The most steps, or None for Hypothesis's default.  With 0, the machine has nothing to add to the schedule.
        turn: The count of the earlier runs of the directed search, if this run belongs to it.
    """

    number: int
    follows: bool = False
    steps: int | None = None
    turn: int | None = None


class Link(Protocol):
    """A running test.

    Attributes:
        plan: The plan of the batch's only run, or None if Hypothesis draws the plans.
        number: The position of the current run in the search.  Hypothesis's first example has -1, because it is nearly empty.
    """

    seed: int
    batch: int
    plan: RunPlan | None
    number: int

    def count_call(self, name: str) -> None:
        """Count a call of a rule or an invariant."""

    def count_run(self, record: Record, sought: Iterable[str], doubts: Iterable[Doubt]) -> None:
        """Count a finished run, with the names that it has passed to `find`."""

    def make_failure(self, record: Record, log: StepLog, check: str, error: BaseException | None) -> BaseException:
        """Return the exception that stops Hypothesis at a failing run.  `error` is None if a property has failed."""
