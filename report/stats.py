"""What an exploration tried, what it struck, what came of it; and whether any of that was empty.

"No failure found" means little by itself.  So a tally counts how often each kind of fault struck, in which phase of its
victim, and how often it did nothing; how operations ended; which boundaries were crossed; what each property said.  A kind of
fault that never struck, or an operation that never succeeded, is named as a warning: the run was **vacuous** there (Jepsen's
users know the test that passed because every request failed), and so is a host of the system that was not running when runs
ended.  If operations were called and none succeeded at all, the system may as well have been switched off, and what the
properties say means nothing: the verdict is unknown, and the closing line says why instead of counting what held.

A `Tally` folds records one by one and merges with others, so workers can count apart; it keeps counts only, never records.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from ..properties.history import Complete, Invoke, Observe, Outcome
from ..properties.verdict import Status, Verdict
from ..sim.record import Record
from ..sim.schedule import Inject
from .formatting import clean, counted

__all__ = ["NO_PHASE", "Tally", "as_json"]

NO_PHASE = "no phase"

SOON = 20
"""Schedules up to which a campaign that failed cannot have tried everything."""

_BADNESS = (Status.VALID, Status.UNKNOWN, Status.INVALID)


class Tally(msgspec.Struct):
    """Counts of many runs.

    `struck` maps kind of fault and phase of its victim to how often it struck; `idle` maps kind and reason (nothing,
    over-budget, never-reached, run-ended) to how often it did not.  `operations` maps function and outcome, `properties` name and status,
    to counts.  `aims` maps each role, phase and kill point that the scenario names to how many runs had it.  `absent` maps each
    expected host to how many runs it was not running at the end of, because its program had
    returned, and `escapes` each place at which a host reached the real world to how many runs it did so in.  `wall_seconds` is for the
    caller to fill in, since nothing here reads a clock.
    """

    scenario: str = ""
    schedules: int = 0
    virtual_seconds: float = 0.0
    wall_seconds: float = 0.0
    events: int = 0
    messages: int = 0
    dropped: int = 0
    busy: int = 0
    struck: dict[str, dict[str, int]] = {}
    idle: dict[str, dict[str, int]] = {}
    operations: dict[str, dict[str, int]] = {}
    boundaries: dict[str, int] = {}
    aims: dict[str, int] = {}
    absent: dict[str, int] = {}
    escapes: dict[str, int] = {}
    properties: dict[str, dict[str, int]] = {}
    reasons: dict[str, str] = {}
    """Why each property was not valid: the first reason for being invalid, or else for being undecided."""
    nemeses: dict[str, int] = {}
    """The number of schedules that each nemesis contributed to."""
    conditions: dict[str, int] = {}
    """The number of runs in which each `host.sometimes` condition held."""
    needs_calls: bool = True
    """False for a plain script, which does its work without client calls."""

    def expect(
        self, *, faults: Iterable[str] = (), functions: Iterable[str] = (), hosts: Iterable[str] = (), aims: Iterable[str] = ()
    ) -> None:
        """Name kinds of faults and operations that should occur, and hosts that should run to the end, so that absence is seen.

        `aims` are `role leader`, `phase commit`, `kill point after-append`.
        """
        for aim in aims:
            self.aims.setdefault(aim, 0)
        for kind in faults:
            self.struck.setdefault(kind, {})
        for function in functions:
            self.operations.setdefault(function, {})
        for host in hosts:
            self.absent.setdefault(host, 0)

    def add(self, record: Record) -> None:
        """Count one run.  Cost: one pass over its events and strikes."""
        self.scenario = self.scenario or record.schedule.scenario
        self.schedules += 1
        self.virtual_seconds += record.ended
        self.events += record.statistics.events
        self.messages += record.statistics.messages_sent
        self.dropped += record.statistics.messages_dropped
        self.busy += record.statistics.busy
        for strike in record.strikes:
            phases = self.struck.setdefault(strike.fault, {})
            if strike.struck:
                _count(phases, strike.phase or NO_PHASE)
            else:
                _count(self.idle.setdefault(strike.fault, {}), strike.effect)
        came = {strike.action for strike in record.strikes}
        for number, action in enumerate(record.schedule.actions):
            if isinstance(action, Inject) and number not in came:
                self.struck.setdefault(action.fault.kind(), {})
                _count(self.idle.setdefault(action.fault.kind(), {}), "run-ended")
        pending: dict[int, str] = {}
        running: dict[str | None, bool] = {}
        escaped: dict[str, int] = {}
        seen = {f"kill point {name}" for name in record.statistics.boundaries}
        for event in record.history:
            if isinstance(event, Observe):
                seen.update(f"{name} {event.values[name]}" for name in ("role", "phase") if name in event.values)
            elif isinstance(event, Invoke):
                pending[event.operation] = event.function
            elif isinstance(event, Complete):
                _count(self.operations.setdefault(pending.pop(event.operation), {}), event.outcome.value)
            elif event.kind in ("start", "restart", "exit"):
                running[event.host] = event.kind != "exit"
            elif event.kind == "escape":
                escaped[f"{event.detail['what']} at {event.detail['where']}"] = 1
        for function in pending.values():
            _count(self.operations.setdefault(function, {}), Outcome.INFO.value)
        for place in escaped:
            _count(self.escapes, place)
        for aim in self.aims:
            self.aims[aim] += aim in seen
        for host in self.absent:
            self.absent[host] += not running.get(host, True)
        for boundary, crossed in record.statistics.boundaries.items():
            _count(self.boundaries, boundary, crossed)
        for name in record.nemeses:
            _count(self.nemeses, name)
        for name, held in record.statistics.conditions.items():
            _count(self.conditions, name, int(held))
        for verdict in _one_each(record.verdicts):
            counts = self.properties.setdefault(verdict.name, {})
            _count(counts, verdict.status.value)
            if verdict.status is Status.INVALID and counts[verdict.status.value] == 1:
                self.reasons[verdict.name] = verdict.reason
            elif verdict.status is not Status.VALID:
                self.reasons.setdefault(verdict.name, verdict.reason)

    def merge(self, other: Tally) -> None:
        """Add the counts of another tally; `wall_seconds` adds up too, so workers side by side are the caller's to correct."""
        self.scenario = self.scenario or other.scenario
        for name in ("schedules", "virtual_seconds", "wall_seconds", "events", "messages", "dropped", "busy"):
            setattr(self, name, getattr(self, name) + getattr(other, name))
        for name in ("struck", "idle", "operations", "properties"):
            mine: dict[str, dict[str, int]] = getattr(self, name)
            theirs: dict[str, dict[str, int]] = getattr(other, name)
            for key, counts in theirs.items():
                into = mine.setdefault(key, {})
                for inner, number in counts.items():
                    _count(into, inner, number)
        for name in ("aims", "absent", "escapes", "boundaries", "nemeses", "conditions"):
            for key, number in getattr(other, name).items():
                _count(getattr(self, name), key, number)
        self.reasons = {**other.reasons, **self.reasons}

    @property
    def in_short(self) -> str:
        """What struck, and how often operations succeeded, on one line: `kill 12, pause 0; read 90 of 93 ok`."""
        struck = [f"{clean(kind, 24)} {sum(phases.values()):,}" for kind, phases in sorted(self.struck.items())]
        succeeded = [
            f"{clean(function, 24)} {outcomes.get('ok', 0):,} of {sum(outcomes.values()):,} ok"
            for function, outcomes in sorted(self.operations.items())
        ]
        return "; ".join(", ".join(part) for part in (struck, succeeded) if part)

    @property
    def never_held(self) -> list[str]:
        """The names of the `host.sometimes` conditions that held in no run, sorted."""
        return sorted(name for name, runs in self.conditions.items() if not runs)

    @property
    def dead(self) -> str | None:
        """A sentence if operations were called and none of them ever succeeded, or None."""
        called = sum(number for outcomes in self.operations.values() for number in outcomes.values())
        if not called or any(outcomes.get("ok") for outcomes in self.operations.values()):
            return None
        none = f"none of {called:,} operations was ok" if called > 1 else "the only operation was not ok"
        return f"The system never did anything for a client: {none}, so nothing was put to the test."

    @property
    def status(self) -> Status:
        """Invalid if any property failed in any run, else unknown if any was undecided, or nothing was run or succeeded, else valid."""
        said = [status for counts in self.properties.values() for status, number in counts.items() if number]
        said += [Status.UNKNOWN.value] if self.dead is not None or not self.schedules else []
        return next((status for status in (Status.INVALID, Status.UNKNOWN) if status.value in said), Status.VALID)

    @property
    def warnings(self) -> list[str]:
        """Where the exploration was vacuous, in sentences; empty if nowhere."""
        if not self.schedules:
            return ["No schedule was run."]
        found = []
        # A violation ends the search; if it does so soon, that much was not tried is its doing, and no news.
        cut_short = self.schedules <= SOON and any(counts.get("invalid") for counts in self.properties.values())
        for kind in sorted(self.struck):
            if not sum(self.struck[kind].values()):
                idle = self.idle.get(kind, {})
                tried = sum(idle.values()) - idle.get("run-ended", 0)
                attempts = counted(tried, "attempt")
                if tried or not cut_short:
                    found.append(f"{kind} never struck{f' in {attempts}' if tried else ': it was never tried'}.")
        for function in sorted(self.operations):
            if not self.operations[function].get("ok"):
                tried = sum(self.operations[function].values())
                if tried or not cut_short:
                    found.append(f"No {function} was ok{f' of {tried:,}' if tried else ': it was never called'}.")
        for aim, number in self.aims.items():
            if not number and self.schedules > SOON:
                found.append(f"The scenario names the {aim}, and no host ever had it: is that its name?")
        if not cut_short:
            found += [f'The condition "{clean(name, 80)}" never held.' for name in self.never_held]
            found += [f"The nemesis {clean(name, 40)} drew no schedule." for name, number in self.nemeses.items() if not number]
        for host, number in self.absent.items():
            if number:
                runs = f"{number:,} of {counted(self.schedules, 'run')}"
                found.append(f"{host} was not running at the end of {runs}: its program had returned.")
        for place, number in sorted(self.escapes.items()):
            found.append(f"Hosts reached the real world in {number:,} of {counted(self.schedules, 'run')}: {place}.")
        found += [self.dead] if self.dead is not None and not cut_short else []
        return found if self.operations or not self.needs_calls else [*found, "No operation was called."]


def as_json(tally: Tally) -> str:
    """The tally as one line of JSON, with its verdict and its warnings."""
    data = {"verdict": tally.status.value, "warnings": tally.warnings, **msgspec.structs.asdict(tally)}
    return msgspec.json.encode(data, order="deterministic").decode("utf-8")


def _one_each(verdicts: Iterable[Verdict]) -> Iterable[Verdict]:
    """One verdict per name, the worst: a property may be given twice, and `NoCrash` is there without being given."""
    found: dict[str, Verdict] = {}
    for verdict in verdicts:
        known = found.setdefault(verdict.name, verdict)
        if _BADNESS.index(verdict.status) > _BADNESS.index(known.status):
            found[verdict.name] = verdict
    return found.values()


def _count(counts: dict[str, int], key: str, number: int = 1) -> None:
    counts[key] = counts.get(key, 0) + number
