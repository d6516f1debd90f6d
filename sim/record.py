"""The result of a run, as plain data.

A record holds the history, the outcomes of the faults, statistics and the digest.  A replay adds the full trace.  `killpoint.Run` wraps a
record with methods for inspecting it.
"""

from collections.abc import Mapping
from itertools import takewhile

import msgspec

from ..properties.history import History, Incident, Value
from ..properties.judged import Judged
from ..properties.verdict import FailedVerdict, Status, Verdict
from .base.decisions import CodeUse
from .base.doubts import Doubt, Severity
from .base.error_replies import ErrorReply
from .base.marks import Mark
from .recording.outcomes import Contact, HandledError, Handling, LogLine, Obstacle, Strike, Unreached
from .recording.trace import TraceEvent
from .schedule import Override, Schedule

__all__ = [
    "DEATHS",
    "ENDED",
    "CodeUse",
    "Contact",
    "Doubt",
    "FailoverTime",
    "HandledError",
    "Handling",
    "HeldSteps",
    "KeyUse",
    "LogLine",
    "Obstacle",
    "Record",
    "Severity",
    "ShortRun",
    "SingleFault",
    "Statistics",
    "Strike",
    "Unreached",
    "find_stall_start",
    "is_stall",
    "list_stalled_calls",
]

DEATHS = frozenset({"kill", "power-loss", "crash", "exit", "remove"})
"""The kinds of the incidents and trace events that end an incarnation."""

ENDED = "the run had ended"
"""The reason in `Record.missed` for actions that came after a violation."""


class KeyUse(msgspec.Struct, frozen=True, omit_defaults=True):
    """Counts that show whether reads could have seen the loss of writes.

    Attributes:
        writes: The acknowledged writes of a scenario without `any_key`.
        overwritten: The writes among those that were replaced before any read returned them.
        keys: The keys that were to be read back.
        unread: The keys among those for which no read succeeded.
        without_reader: The written keys of a scenario that has no operation to read them back.
    """

    writes: int = 0
    overwritten: int = 0
    keys: int = 0
    unread: int = 0
    without_reader: int = 0

    def add(self, other: KeyUse) -> KeyUse:
        """Return the sum of both counts."""
        return KeyUse(*map(sum, zip(msgspec.structs.astuple(self), msgspec.structs.astuple(other), strict=True)))


class FailoverTime(msgspec.Struct, frozen=True):
    """The measurement by which a search has scaled its faults.

    Attributes:
        seconds: The virtual time that replacing a killed leader took, or None if there was no failover.
        role: The leader's role, or "" if the scenario has no roles.
        calm: The scenario's time for recovery.
        host: Without a single leader, the host whose outage has stopped the writes for longest.
    """

    seconds: float | None
    role: str
    calm: float
    host: str = ""


class Statistics(msgspec.Struct, frozen=True):
    """Counts of one run."""

    events: int = 0
    messages_sent: int = 0
    messages_delivered: int = 0
    messages_dropped: int = 0
    disk_operations: int = 0
    busy: int = 0
    """Client calls that did nothing because the client still waited for an earlier one."""
    boundaries: Mapping[str, int] = {}
    """How often each kind of boundary (send, deliver, disk, kill points by name) was hit, by any host."""
    conditions: Mapping[str, bool] = {}
    """For each name given to `host.sometimes`, whether its condition held at least once."""
    threaded_code: tuple[tuple[CodeUse, str], ...] = ()
    """The facts about the code that threads ran, each with the name of a package or host.  Only some runs look for shared packages."""
    servers: Mapping[str, str] = {}
    """The name and version of the real server of each host that ran one."""
    unused_servers: tuple[str, ...] = ()
    """The hosts among `servers` that got no request."""
    changed_memory: tuple[str, ...] = ()
    """The older objects that the run has changed.  It is empty once a replay has shown that the run does not depend on sharing them."""
    shared_state: tuple[str, ...] = ()
    """The shared attributes that the scenario's runs in this process have changed, and that are not undone.  Few runs look."""
    own_shared_state: tuple[str, ...] = ()
    """The part of those that is in the user's own modules."""
    key_use: KeyUse = KeyUse()
    unreadable: str = ""
    """The failed read of an acknowledged key that could not be read after recovery, while other keys could."""
    unreached: tuple[Unreached, ...] = ()
    """The attempts to reach another host that failed because of a loopback address."""
    reached: tuple[Contact, ...] = ()
    """The ports that hosts could reach.  A search discounts the failed attempts at these."""
    damaged_reads: int = 0
    """The reads of files that a fault had damaged, by in-process hosts."""
    work: int = 0
    """The run's events, wake-ups and bytes, as a repeatable measure of its cost."""


class ShortRun(msgspec.Struct, frozen=True):
    """An entry in a search's list of short runs.

    Attributes:
        place: Its position in the list, or None if it was not played in full or comes after the list.
        listed: The length of the list.
        reacted: The hosts to whose outage the system has reacted in this run.
        hosts: The number of hosts that the list takes out.
    """

    place: int | None
    listed: int
    reacted: tuple[str, ...]
    hosts: int


class SingleFault(msgspec.Struct, frozen=True):
    """An entry in a search's list of single faults.

    Attributes:
        shortfall: The reason why its run did not inject it in full, if there is one.
        listed: The names of the entries that its run has found within a machine's rules.  The scenario's own list lacks those.
    """

    name: str
    shortfall: str = ""
    listed: tuple[str, ...] = ()


class HeldSteps(msgspec.Struct, frozen=True):
    """The names of the steps of calls that a search could hold, and of those that it has held while other calls began."""

    listed: tuple[str, ...] = ()
    tried: tuple[str, ...] = ()

    def add(self, other: HeldSteps) -> HeldSteps:
        """Return the steps of both."""
        return HeldSteps(tuple(sorted({*self.listed, *other.listed})), tuple(sorted({*self.tried, *other.tried})))


class Record(msgspec.Struct, frozen=True):
    """A finished run.  `ended` is in virtual seconds; `digest` is hexadecimal and covers every event in order."""

    schedule: Schedule
    digest: str
    ended: float
    history: History
    verdicts: tuple[Verdict, ...]
    strikes: tuple[Strike, ...]
    statistics: Statistics
    logs: tuple[LogLine, ...] = ()
    hosts: tuple[str, ...] = ()
    """All hosts in the order in which pictures show them: the system's, then clients."""
    noise: tuple[Override, ...] = ()
    """The run's noise decisions as overrides.  They are recorded only with `keep_noise`, which the shrinker uses."""
    trace: tuple[TraceEvent, ...] | None = None
    missed: Mapping[int, str] = {}
    """The reason why an action was not executed, such as `c1 was busy`, by its position in the schedule."""
    asked: Mapping[int, tuple[str, ...]] = {}
    """The system hosts that each call contacted, by its position.  Empty without a trace, or if the system has one host."""
    calmed: float | None = None
    """When the recovery phase began.  None if the schedule has no `calm_at` and no fault was left to end."""
    changed: Mapping[str, Value] = {}
    """The settings whose values differ from the scenario's defaults."""
    nemeses: tuple[str, ...] = ()
    """The names of the nemeses that drew the schedule, if the run was part of a campaign."""
    judged: Mapping[str, Judged] = {}
    """What each property judged, by its name."""
    errors: tuple[HandledError, ...] = ()
    """The exceptions that did not end a program."""
    pinned: Schedule | None = None
    """If faults had a `Trigger`, the schedule with those that took effect as ordinary actions."""
    read_back: tuple[int, ...] = ()
    """The ids of the operations that read keys back."""
    failover: FailoverTime | None = None
    """The failover time, if the run was part of a campaign that had measured it."""
    doubts: tuple[Doubt, ...] = ()
    """The doubts that this run alone gives, at most one for each code."""
    loads: Mapping[int, tuple[int, ...]] = {}
    """The ids of the operations that each `Load` of a simulated run has started, by the position of its action."""
    may_be_late: bool = False
    """Whether the run has violations, and all are about the final state.  The system may only have needed more time."""
    hits_before: Mapping[int, Mapping[str, int]] = {}
    """For each injected fault of a simulated run, by its position, how many injection points each of its hosts had hit before it."""
    single_fault: SingleFault | None = None
    short_run: ShortRun | None = None
    """The single fault that the run has tried, if it was part of a campaign."""
    error_replies: Mapping[int, ErrorReply] = {}
    """The HTTP error of each unsuccessful call that got one, by its id."""
    marks: Mapping[str, Mark] = {}
    """What became of each check, by its name.  A verdict counts as a mark too."""
    held_steps: HeldSteps = HeldSteps()
    """The steps of calls that the run has listed and held, if it was part of a campaign."""

    @property
    def failure(self) -> Verdict | None:
        """The first invalid verdict, or None.  Unlike other verdicts it has a truth value, so `if record.failure:` works."""
        return next((FailedVerdict.from_verdict(verdict) for verdict in self.verdicts if verdict.status is Status.INVALID), None)

    @property
    def status(self) -> Status:
        """`invalid` if any verdict is invalid, otherwise `unknown` if any is unknown, otherwise `valid`."""
        statuses = {verdict.status for verdict in self.verdicts}
        return next((s for s in (Status.INVALID, Status.UNKNOWN) if s in statuses), Status.VALID)


def is_stall(record: Record) -> bool:
    """Return True if the run failed by missing a deadline for recovery or service."""
    evidence = None if record.failure is None else record.failure.evidence
    return evidence is not None and evidence.category == "stall"


def list_stalled_calls(record: Record) -> tuple[int, ...] | None:
    """Return the ids of the calls that the evidence of a stall names, or None without a stall."""
    evidence = None if record.failure is None else record.failure.evidence
    return evidence.operations if evidence is not None and evidence.category == "stall" else None


def find_stall_start(record: Record) -> float | None:
    """Return the end of the first stalled call that no fault has interrupted.  Return None without a stall, or if only probes show it."""
    evidence = None if record.failure is None else record.failure.evidence
    if evidence is None or evidence.category != "stall" or not evidence.operations:
        return None
    blamed = record.history.operation(evidence.operations[-1])
    incidents = (event for event in record.history if isinstance(event, Incident))
    changes = [event.time for event in takewhile(lambda event: event.kind != "calm", incidents)]
    since = max([blamed.invoked_at, record.calmed or 0.0, *changes])
    calls = (call for call in record.history.operations if call.function == blamed.function and call.invoked_at >= since)
    return next((call.completed_at for call in calls if not call.ok), None)
