"""The unit in which a machine's search is planned, sent to workers and deferred."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from ..aiming.aims import Attempt, Survey
from ..runs.link import RunPlan

__all__ = ["Batch", "BatchResult"]


class BatchResult(NamedTuple):
    """The facts about a batch on which the plans of later ones depend.  With `is_unrepeatable`, passing steps have failed the second time."""

    work: int
    survey: Survey | None
    is_unrepeatable: bool


@dataclass(frozen=True)
class Batch:
    """The `size` runs that come after `done` others.  `number` counts the earlier batches.

    With `is_deferred`, the runs get their last turn, and the first `counted` of them have passed before.
    """

    done: int
    size: int
    number: int = 0
    plan: RunPlan | None = None
    attempt: Attempt | None = field(default=None, compare=False)  # its choices may include NaN
    is_deferred: bool = False
    counted: int = 0

    def __str__(self) -> str:
        return f"schedule {self.done + 1}" if self.size == 1 else f"schedules {self.done + 1} to {self.done + self.size}"
