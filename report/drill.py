"""What a drill found, as plain data.

Its text, Markdown, page and journal are all made from a `DrillReport`, so they cannot disagree.  `explore/drills/evaluate.py` makes it from
the record of a run.
"""

from __future__ import annotations

from datetime import UTC, datetime

import msgspec

from ..properties.verdict import Status, Verdict

__all__ = ["Call", "Check", "Counts", "DrillReport", "Lane", "Moment", "Stretch"]


class Moment(msgspec.Struct, frozen=True):
    """One entry of the timeline, in seconds from the beginning of the run.

    `kind` is `injected`, `symptom`, `detected`, `degraded`, `failover`, `recovered`, `violation` or `calm`.
    """

    kind: str
    time: float
    text: str


class Check(msgspec.Struct, frozen=True):
    """One thing that the drill asked: `name` says what must hold, `said` what was found."""

    name: str
    status: Status
    said: str


class Counts(msgspec.Struct, frozen=True):
    """What became of the calls.  None: no property of the scenario tells.

    `acknowledged`, `refused` and `unknown` are how calls ended for their clients (a time-out is `unknown`).  `lost` were acknowledged and
    are gone, `duplicated` are there more than once, `stale` are answers that no order of the calls explains, `pending` had come to no end
    when the run was over.
    """

    acknowledged: int = 0
    refused: int = 0
    unknown: int = 0
    lost: int | None = None
    duplicated: int | None = None
    stale: int | None = None
    pending: int | None = None


class Stretch(msgspec.Struct, frozen=True):
    """What a host was from `begin` to `end` (seconds): `kind` is `role`, `down`, `paused` or `cut`, `label` the word for it."""

    begin: float
    end: float
    kind: str
    label: str = ""


class Lane(msgspec.Struct, frozen=True):
    """One host of the system in the picture."""

    host: str
    stretches: tuple[Stretch, ...]


class Call(msgspec.Struct, frozen=True):
    """One client call in the picture: when it began, how long it took (seconds), and how it ended (`ok`, `fail`, `info`)."""

    begin: float
    took: float
    outcome: str
    text: str


class DrillReport(msgspec.Struct, frozen=True):
    """One drill.  Times are seconds from the beginning of the run: virtual ones, or real ones if `real`.

    `command` repeats the drill, `replay` runs its saved schedule; the latter is empty if it was not saved.  `digest` is empty for real
    runs, which nothing can repeat exactly.  `first_role` is the role that is drawn boldly.
    """

    drill: str
    about: str
    scenario: str
    mutant: str | None
    seed: int
    versions: dict[str, str]
    code: str
    digest: str
    real: bool
    hosts: tuple[str, ...]
    clients: int
    fault: str
    struck: tuple[str, ...]
    expected: str
    status: Status
    checks: tuple[Check, ...]
    moments: tuple[Moment, ...]
    counts: Counts
    gone: str
    verdicts: tuple[Verdict, ...]
    evidence: tuple[str, ...]
    ended: float
    lanes: tuple[Lane, ...]
    calls: tuple[Call, ...]
    first_role: str
    command: str
    replay: str = ""
    facts: dict[str, object] = {}
    """What a drill of a scenario's own found besides, by name."""
    date: str = ""
    """When the drill began by the wall clock, as `2026-03-01T02:15:00Z`.  It is empty until `dated` sets it."""

    def dated(self, begun: datetime) -> DrillReport:
        """Return a copy with this `date`.  The caller supplies it, because judging a record never reads the wall clock."""
        return msgspec.structs.replace(self, date=begun.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"))

    @property
    def timeline(self) -> tuple[Moment, ...]:
        """The moments to show.  If the degraded mode is the failover, it appears once, as the failover."""
        return tuple(moment for moment in self.moments if moment.kind != "degraded" or moment.time != self.at("failover"))

    def at(self, kind: str) -> float | None:
        """When something of the timeline was, None if it never was."""
        return next((moment.time for moment in self.moments if moment.kind == kind), None)

    def since_injection(self, kind: str) -> float | None:
        """Seconds from the failure to something of the timeline."""
        injected, then = self.at("injected"), self.at(kind)
        return None if injected is None or then is None else max(then - injected, 0.0)

    @property
    def to_detect(self) -> float | None:
        """Seconds until the system said that something was wrong."""
        return self.since_injection("detected")

    @property
    def to_failover(self) -> float | None:
        """Seconds until another host took over the first role from a struck one; None if none did."""
        return self.since_injection("failover")

    @property
    def to_recover(self) -> float | None:
        """Seconds until it served as before."""
        return self.since_injection("recovered")

    @property
    def verdict(self) -> str:
        """`passed`, `failed` or `undecided`."""
        return {Status.VALID: "passed", Status.INVALID: "failed", Status.UNKNOWN: "undecided"}[self.status]

    @property
    def reason(self) -> str:
        """Why it did not pass: the first check that failed, else the first that is undecided; empty if it passed."""
        for status in (Status.INVALID, Status.UNKNOWN):
            for check in self.checks:
                if check.status is status:
                    return f"{check.name}: {check.said}"
        return ""
