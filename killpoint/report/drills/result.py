"""The result of a drill, as plain data.

The text, Markdown, HTML and journal are all rendered from one `DrillReport`, so they cannot disagree.  `explore/drills/evaluate.py` builds
it from the record of a run.
"""

from datetime import UTC, datetime

import msgspec

from ...properties.verdict import Status, Verdict

__all__ = ["Counts", "DrillCall", "DrillCheck", "DrillLane", "DrillReport", "Stretch", "TimelineEntry"]


class TimelineEntry(msgspec.Struct, frozen=True):
    """One entry of the timeline, in seconds from the beginning of the run.

    `kind` is `injected`, `symptom`, `detected`, `degraded`, `failover`, `recovered`, `violation` or `calm`.
    """

    kind: str
    time: float
    text: str


class DrillCheck(msgspec.Struct, frozen=True):
    """One check of a drill.  `name` states the requirement, and `said` describes what was observed."""

    name: str
    status: Status
    said: str


class Counts(msgspec.Struct, frozen=True):
    """The outcomes of a drill's calls.  A count is None if no property of the scenario measures it.

    Attributes:
        acknowledged: Calls that the client saw succeed.
        refused: Calls that the client saw fail.
        unknown: Calls whose outcome the client did not learn, for example after a timeout.
        lost: Calls that were acknowledged but whose effect is missing.
        duplicated: Calls that took effect more than once.
        stale: Answers that no order of the calls explains.
        pending: Calls that had not finished when the run ended.
    """

    acknowledged: int = 0
    refused: int = 0
    unknown: int = 0
    lost: int | None = None
    duplicated: int | None = None
    stale: int | None = None
    pending: int | None = None


class Stretch(msgspec.Struct, frozen=True):
    """The state of a host from `begin` to `end`, in seconds.  `kind` is `role`, `down`, `paused` or `cut`, and `label` is its caption."""

    begin: float
    end: float
    kind: str
    label: str = ""


class DrillLane(msgspec.Struct, frozen=True):
    """The row of one host in the diagram."""

    host: str
    stretches: tuple[Stretch, ...]


class DrillCall(msgspec.Struct, frozen=True):
    """One client call in the picture: when it began, how long it took (seconds), and how it ended (`ok`, `fail`, `info`)."""

    begin: float
    took: float
    outcome: str
    text: str


class DrillReport(msgspec.Struct, frozen=True):
    """The result of one drill.  Times are seconds from the start of the run, virtual unless `real` is true.

    Attributes:
        command: The command that repeats the drill.
        replay: The command that runs the saved schedule.  Empty if the schedule was not saved.
        digest: The digest of the run.  Empty for real runs, which cannot be repeated exactly.
        first_role: The role that the diagram highlights, such as `leader`.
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
    checks: tuple[DrillCheck, ...]
    moments: tuple[TimelineEntry, ...]
    counts: Counts
    gone: str
    verdicts: tuple[Verdict, ...]
    evidence: tuple[str, ...]
    ended: float
    lanes: tuple[DrillLane, ...]
    calls: tuple[DrillCall, ...]
    first_role: str
    command: str
    replay: str = ""
    facts: dict[str, object] = {}
    """Extra measurements of a scenario's custom drill, by name."""
    date: str = ""
    """When the drill began by the wall clock, as `2026-03-01T02:15:00Z`.  It is empty until `dated` sets it."""

    def dated(self, begun: datetime) -> DrillReport:
        """Return a copy with this `date`.  The caller supplies it, because evaluating a record never reads the wall clock."""
        return msgspec.structs.replace(self, date=begun.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"))

    @property
    def timeline(self) -> tuple[TimelineEntry, ...]:
        """The timeline entries to show.  A `degraded` entry at the same time as the failover is left out."""
        return tuple(moment for moment in self.moments if moment.kind != "degraded" or moment.time != self.at("failover"))

    def at(self, kind: str) -> float | None:
        """Return the time of the first timeline entry of this kind, or None."""
        return next((moment.time for moment in self.moments if moment.kind == kind), None)

    def since_injection(self, kind: str) -> float | None:
        """Return the seconds from the injection to the first timeline entry of this kind, or None if either is missing."""
        injected, then = self.at("injected"), self.at(kind)
        return None if injected is None or then is None else max(then - injected, 0.0)

    @property
    def to_detect(self) -> float | None:
        """Seconds from the injection until the system reported a problem."""
        return self.since_injection("detected")

    @property
    def to_failover(self) -> float | None:
        """Seconds from the injection until another host took over `first_role` from an affected host, or None."""
        return self.since_injection("failover")

    @property
    def to_recover(self) -> float | None:
        """Seconds from the injection until the system served clients normally again."""
        return self.since_injection("recovered")

    @property
    def verdict(self) -> str:
        """`passed`, `failed` or `undecided`."""
        return {Status.VALID: "passed", Status.INVALID: "failed", Status.UNKNOWN: "undecided"}[self.status]

    @property
    def reason(self) -> str:
        """The first failed check, or else the first undecided one.  Empty if the drill passed."""
        for status in (Status.INVALID, Status.UNKNOWN):
            for check in self.checks:
                if check.status is status:
                    return f"{check.name}: {check.said}"
        return ""
