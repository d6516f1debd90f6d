"""Give a search its verdict, from its counts and its doubts."""

from __future__ import annotations

import msgspec

from ...properties.verdict import Status
from ...sim.base.doubts import Doubt, Severity
from ..json_text import encode_json
from .counts import NO_PHASE, Counts
from .doubts import SOON, find_doubts

__all__ = ["NO_PHASE", "SOON", "Tally", "as_json"]


class Tally(Counts):
    """The counts of a search, with its doubts and its verdict.

    Attributes:
        is_strict: Whether every doubt except advice makes the search unknown.
    """

    is_strict: bool = False

    @property
    def doubts(self) -> list[Doubt]:
        """The doubts that are not waived, gravest first."""
        return [self._add_replay(doubt) for doubt in find_doubts(self) if doubt.code not in self.waive]

    def _add_replay(self, doubt: Doubt) -> Doubt:
        first = self.first_runs.get(doubt.key)
        if first is None:
            return doubt
        if first.problem:
            return msgspec.structs.replace(doubt, remedy=f"{doubt.remedy}  The run is not saved: {first.problem}.")
        return msgspec.structs.replace(doubt, replay=first.replay)

    @property
    def waived(self) -> list[Doubt]:
        """The doubts that arose, and that the scenario accepts."""
        return [doubt for doubt in find_doubts(self) if doubt.code in self.waive]

    @property
    def blocking(self) -> list[Doubt]:
        """The doubts that rule out a pass."""
        return [doubt for doubt in self.doubts if doubt.prevents_pass(strict=self.is_strict)]

    @property
    def warnings(self) -> list[str]:
        """The text of each doubt that is not a note."""
        return [doubt.text for doubt in self.doubts if doubt.severity is not Severity.NOTE]

    @property
    def status(self) -> Status:
        """The overall verdict.

        It is invalid if a property failed in any run.  Otherwise it is unknown if no schedule ran, a verdict was unknown, or a doubt
        rules out a pass.
        """
        if self.has_failed:
            return Status.INVALID
        if not self.schedules or self.blocking or any(doubt.code == "undecided" for doubt in self.doubts):
            return Status.UNKNOWN
        return Status.VALID


def as_json(tally: Tally) -> str:
    """Return the tally as one line of JSON, with its verdict and its doubts."""
    data = msgspec.structs.asdict(tally)
    del data["run_doubts"], data["given_doubts"], data["first_runs"]  # `doubts` and `waived` have them
    data |= {"verdict": tally.status.value, "warnings": tally.warnings, "doubts": tally.doubts, "waived": tally.waived}
    return encode_json(data, order="deterministic").decode("utf-8")
