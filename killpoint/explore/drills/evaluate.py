"""Build the report of a drill from the record of its run, whether simulated or real.

The timeline comes from the history:

- symptom: the first call that was unusually slow or did not succeed
- detected: the first host that reported a new role or mode
- degraded: the first match of the drill's `sign`
- recovered: all calls in flight have completed, and a later call is acknowledged
"""

from collections.abc import Iterator
from itertools import chain

from ...properties.history import Incident, Observe, Operation, Outcome
from ...properties.verdict import Status, Verdict
from ...report.drills.result import DrillCall as Bar
from ...report.drills.result import DrillCheck, DrillLane, DrillReport, Stretch, TimelineEntry
from ...report.formatting import call_text, clean, duration, format_count, seconds
from ...report.hosts import cuts, spans
from ...report.text import action_text, strike_text
from ...report.verdicts import verdict_lines
from ...sim import codec
from ...sim.record import Record, Strike
from ...sim.recording.trace import TraceEvent
from ...sim.scenario import Scenario
from ...sim.schedule import Inject
from .counts import count_calls
from .drill import Drill, resolve_drill_scenario
from .expectations import Observes, Scene, Sighting
from .plan import main_operation
from .property_verdicts import verdicts_of

__all__ = ["judged"]

STATE_KEYS = ("role", "mode")
"""The observed values whose change shows that a host has detected the fault."""

SLOW = 3.0
"""A call is late if it takes `SLOW` times as long as the slowest call before the fault, and at least `LATE` seconds."""

LATE = 0.05


def judged(drill: Drill, record: Record, scenario: type[Scenario], *, command: str, real: bool = False) -> DrillReport:
    """Check the run of a drill and return its report.  `command` is the shell command that repeats the drill.

    Raises:
        PropertyError: A property of the scenario raised an exception.
    """
    kind = resolve_drill_scenario(drill, scenario).mutant(record.schedule.mutant).fitted(record.schedule.settings)
    verdicts = verdicts_of(kind, record)
    return _Evaluation(drill, record, kind, verdicts).report(command, real=real)


class _Evaluation:
    """The timeline and the checks of one drill's run."""

    def __init__(self, drill: Drill, record: Record, kind: type[Scenario], verdicts: tuple[Verdict, ...]) -> None:
        self.drill = drill
        self.record = record
        self.kind = kind
        self.verdicts = verdicts
        self.system = tuple(kind.hosts)
        self.main = main_operation(drill, kind).name
        self.calm = next((event for event in record.history if isinstance(event, Incident) and event.kind == "calm"), None)
        faults = {place: action.fault for place, action in enumerate(record.schedule.actions) if isinstance(action, Inject)}
        place = next((place for place, fault in faults.items() if fault == drill.fault), next(iter(faults), None))
        strikes = [strike for strike in record.strikes if strike.action == place]
        self.strike: Strike | None = next((strike for strike in strikes if strike.struck), strikes[0] if strikes else None)
        self.struck = self.strike is not None and self.strike.struck
        since = self.strike.index if self.strike is not None and self.struck else 0
        self.scene = Scene.of(record, since, self.strike.hosts if self.strike is not None else (), self.system)
        self.counts, self.gone = count_calls(kind, record, verdicts)
        self.degraded = drill.sign.find(self.scene) if drill.sign is not None and self.struck else None
        self.recovered = self._find_recovery() if self.struck else None

    # -- the report -------------------------------------------------------------------------------

    def report(self, command: str, *, real: bool) -> DrillReport:
        drill, schedule = self.drill, self.record.schedule
        checks = tuple(self._run_checks())
        statuses = {check.status for check in checks}
        status = next((one for one in (Status.INVALID, Status.UNKNOWN) if one in statuses), Status.VALID)
        failing = [verdict for verdict in self.verdicts if verdict.status is Status.INVALID]
        return DrillReport(
            drill=drill.name,
            about=drill.about,
            scenario=schedule.scenario,
            mutant=schedule.mutant,
            seed=schedule.seed,
            versions=dict(codec.versions()),
            code=self.kind._kp_private_hooks().digest_shared_code(),
            digest=self.record.digest,
            real=real,
            hosts=self.system,
            clients=self.kind.clients,
            fault=" ".join(filter(None, self._describe_fault())),
            struck=self.strike.hosts if self.strike is not None else (),
            expected=drill.expected,
            status=status,
            checks=checks,
            moments=tuple(self._list_moments()),
            counts=self.counts,
            gone=self.gone,
            verdicts=self.verdicts,
            evidence=tuple(chain.from_iterable(verdict_lines(verdict, self.record.history) for verdict in failing)),
            ended=self.record.ended,
            lanes=self._build_lanes(),
            calls=tuple(self._build_bars()),
            first_role=self.kind.roles[0] if self.kind.roles else "",
            command=command,
            facts=dict(drill.facts(self.record)) if drill.facts is not None else {},
        )

    def _describe_fault(self) -> tuple[str, str]:
        return action_text(Inject(0.0, self.drill.fault), at_length=True)

    # -- the timeline -----------------------------------------------------------------------------

    def _list_moments(self) -> Iterator[TimelineEntry]:
        found = [*self._build_timeline()]
        yield from sorted(found, key=lambda moment: moment.time)

    def _build_timeline(self) -> Iterator[TimelineEntry]:
        if self.strike is not None and self.struck:
            yield TimelineEntry("injected", self.strike.time, f"{self._describe_fault()[0]}: {strike_text(self.strike)}")
            for kind, seen in (
                ("symptom", self._find_symptom()),
                ("detected", self._find_detection()),
                ("degraded", self.degraded),
                ("failover", self._find_failover()),
                ("recovered", self.recovered),
            ):
                if seen is not None:
                    yield TimelineEntry(kind, seen.time, clean(seen.text, 300))
        times = {event.index: event.time for event in self.record.history}
        for verdict in self.verdicts:
            events = verdict.evidence.events if verdict.status is Status.INVALID and verdict.evidence is not None else ()
            if events and events[-1] in times:
                yield TimelineEntry("violation", times[events[-1]], clean(f"{verdict.name} fails: {verdict.reason}", 300))
        if self.calm is not None:
            yield TimelineEntry("calm", self.calm.time, "every fault has ended, every host runs")

    def _calls_before_fault(self) -> list[Operation]:
        """Return the calls that completed before the fault was injected."""
        return [one for one in self.record.history.client_calls if self.scene.ends.get(one.id, self.scene.since + 1) < self.scene.since]

    def _late_threshold(self) -> float:
        """Return the latency, in seconds, above which a call counts as late."""
        assert self.strike is not None
        planned = self.record.schedule.actions[self.strike.action].at  # calls of the burst would distort the baseline
        steady = [one for one in self._calls_before_fault() if one.ok and one.invoked_at < planned]
        took = [one.completed_at - one.invoked_at for one in steady if one.completed_at is not None]
        return max(SLOW * max(took, default=0.0), LATE)

    def _find_symptom(self) -> Sighting | None:
        """Return the first moment at which a client could notice the fault: a call was late or did not succeed."""
        assert self.strike is not None
        late, found = self._late_threshold(), []
        for one in self.scene.operations:
            assert one.completed_at is not None
            overdue = one.invoked_at + late
            if one.completed_at > overdue:
                symptom = f"{_format_call(one)} has no answer after {duration(round(late, 3))}"
                found.append(Sighting(0, max(overdue, self.strike.time), symptom))
            elif one.outcome is not Outcome.OK:
                symptom = f"{_format_call(one)} ends {one.outcome.value}: {one.error or 'no reason given'}"
                found.append(Sighting(0, one.completed_at, symptom))
        return min(found, key=lambda seen: seen.time, default=None)

    def _find_detection(self) -> Sighting | None:
        """Return the first change of a host's role or mode after the fault.  Hosts that have restarted since are ignored."""
        observed: dict[str, dict[str, object]] = {host: {} for host in self.system}
        for event in self.record.history:
            if isinstance(event, Incident) and event.kind == "restart" and event.index > self.scene.since:
                observed.pop(event.host or "", None)
            if not isinstance(event, Observe) or event.host not in observed:
                continue
            known = observed[event.host]
            changed = [f"{key}={event.values[key]}" for key in STATE_KEYS if key in event.values and event.values[key] != known.get(key)]
            if changed and event.index > self.scene.since:
                return Sighting(event.index, event.time, f"{event.host} says {' '.join(changed)}")
            known.update(event.values)
        return self.degraded if isinstance(self.drill.sign, Observes) else None  # a client's error does not prove detection

    def _find_failover(self) -> Sighting | None:
        """Return the moment at which an unaffected host took over the first role from a host that the fault hit, or None."""
        if not self.kind.roles:
            return None
        role = self.kind.roles[0]
        holders: dict[str, None] = {}  # the hosts that held the role when the fault was injected
        for event in self.record.history:
            if not isinstance(event, Observe) or event.host not in self.system or "role" not in event.values:
                continue
            holds = event.values["role"] == role
            if event.index <= self.scene.since:
                holders.pop(event.host, None)
                holders.update({event.host: None} if holds else {})
            elif holds and event.host not in holders and event.host not in self.scene.struck:
                old = [host for host in holders if host in self.scene.struck]
                return Sighting(event.index, event.time, f"{event.host} takes over as {role} from {' '.join(old)}") if old else None
        return None

    def _find_recovery(self) -> Sighting | None:
        """Return the moment at which the system recovered, as `Drill` defines it, or None."""
        since = self.scene.since if self.degraded is None else self.degraded.index
        ends = self.scene.ends
        begun = [one for one in self.record.history.client_calls if one.invoked < self.scene.since]
        if any(one.id not in ends for one in begun):
            return None
        under_way = [one for one in begun if ends[one.id] > self.scene.since]
        ended = [Sighting(self.scene.ends[one.id], one.completed_at or 0.0, "") for one in under_way]
        later = [one for one in self.scene.later(since).operations if one.ok and one.invoked > since and one.function == self.main]
        if not later:
            return None
        first = later[0]
        needed = [*ended, Sighting(self.scene.ends[first.id], first.completed_at or 0.0, f"{_format_call(first)} is acknowledged")]
        if self.drill.recovery is not None:
            seen = self.drill.recovery.find(self.scene.later(since))
            if seen is None:
                return None
            needed.append(seen)
        last = max(needed, key=lambda seen: seen.index)
        return Sighting(last.index, last.time, last.text or "the last call that was under way has ended")

    # -- the checks -------------------------------------------------------------------------------

    def _run_checks(self) -> Iterator[DrillCheck]:
        yield self._check_steady()
        yield self._check_injected()
        if self.struck:
            if self.drill.sign is not None:
                yield self._check_degraded()
            yield self._check_deadline()
            yield self._check_last_call()
        if self.counts.lost is not None:
            yield _check_zero("nothing acknowledged is lost", self.counts.lost, self.gone)
        if self.counts.duplicated is not None:
            yield _check_zero("nothing is there twice", self.counts.duplicated, "")
        yield self._check_properties()
        for name, question in self.drill.checks.items():
            wrong = question(self.record)
            yield DrillCheck(name, Status.VALID if wrong is None else Status.INVALID, wrong or "yes")

    def _check_steady(self) -> DrillCheck:
        name = "steady before the failure"
        if not self.struck:
            return DrillCheck(name, Status.UNKNOWN, "the fault was not injected")
        before = self._calls_before_fault()
        if not any(one.ok for one in before):
            return DrillCheck(name, Status.INVALID, "no call had an answer")
        unknown = [one for one in before if one.outcome is Outcome.INFO]
        if unknown:
            return DrillCheck(name, Status.INVALID, f"{len(unknown)} of {format_count(len(before), 'call')} had no answer")
        longest = max((one.completed_at or 0.0) - one.invoked_at for one in before)
        return DrillCheck(name, Status.VALID, f"{format_count(len(before), 'call')} answered, the slowest in {seconds(longest)}")

    def _check_injected(self) -> DrillCheck:
        name = "the fault is injected"
        if self.strike is None:
            return DrillCheck(name, Status.UNKNOWN, "the run ended before the fault was due")
        if not self.struck:
            return DrillCheck(name, Status.UNKNOWN, strike_text(self.strike, at_length=True))
        return DrillCheck(name, Status.VALID, f"{strike_text(self.strike)}, at {seconds(self.strike.time)}")

    def _check_degraded(self) -> DrillCheck:
        assert self.drill.sign is not None
        assert self.strike is not None
        if self.degraded is not None:
            after = seconds(self.degraded.time - self.strike.time)
            return DrillCheck(self.drill.expected, Status.VALID, f"{clean(self.degraded.text, 200)}, {after} after the failure")
        return DrillCheck(self.drill.expected, Status.INVALID, f"not seen; instead {clean(self.drill.sign.instead(self.scene), 300)}")

    def _check_deadline(self) -> DrillCheck:
        assert self.strike is not None
        name = f"recovered within {duration(self.drill.within)}"
        if self.recovered is None:
            return DrillCheck(
                name, Status.UNKNOWN if self.calm is None else Status.INVALID, "the system had not recovered when the run ended"
            )
        took = self.recovered.time - self.strike.time
        return DrillCheck(name, Status.VALID if took <= self.drill.within else Status.INVALID, f"after {seconds(took)}")

    def _check_last_call(self) -> DrillCheck:
        """Check that the last call of the main operation succeeded.  It is made after the system should have recovered."""
        name = "a fresh request is accepted"
        until = self.calm.index if self.calm is not None else self.record.statistics.events + 1
        calls = [one for one in self.record.history.client_calls if one.function == self.main and one.invoked < until]
        if self.calm is None or not calls:
            return DrillCheck(name, Status.UNKNOWN, "the run ended before the last call")
        last = calls[-1]
        return DrillCheck(name, Status.VALID if last.ok else Status.INVALID, clean(last.describe(), 200))

    def _check_properties(self) -> DrillCheck:
        failing = [verdict for verdict in self.verdicts if verdict.status is Status.INVALID]
        undecided = [verdict for verdict in self.verdicts if verdict.status is Status.UNKNOWN]
        name = "every property holds"
        for found, status in ((failing, Status.INVALID), (undecided, Status.UNKNOWN)):
            if found:
                return DrillCheck(name, status, "; ".join(clean(f"{one.name}: {one.reason}", 300) for one in found))
        return DrillCheck(name, Status.VALID, f"all {len(self.verdicts)}")

    # -- the picture ------------------------------------------------------------------------------

    def _build_lanes(self) -> tuple[DrillLane, ...]:
        events = [
            TraceEvent(one.index, one.time, one.kind, one.host, None, one.detail)
            if isinstance(one, Incident)
            else TraceEvent(one.index, one.time, "observe", one.host, None, one.values)
            for one in self.record.history
            if isinstance(one, Incident | Observe)
        ]
        times = [*(event.time for event in events), self.record.ended]
        lanes: dict[str, list[Stretch]] = {host: [] for host in self.system}
        for span in spans(events, self.system):
            if span.host in lanes and times[span.bottom] > times[span.top]:
                lanes[span.host].append(Stretch(times[span.top], times[span.bottom], span.kind, span.role or span.label))
        for cut in cuts(events):
            for host in cut.inside:
                if host in lanes:
                    lanes[host].append(Stretch(times[cut.top], times[min(cut.bottom, len(events))], "cut", "cut off"))
        return tuple(DrillLane(host, tuple(_merge_stretches(stretches))) for host, stretches in lanes.items())

    def _build_bars(self) -> Iterator[Bar]:
        for one in self.record.history.client_calls:
            took = (one.completed_at if one.completed_at is not None else self.record.ended) - one.invoked_at
            yield Bar(one.invoked_at, max(took, 0.0), one.outcome.value, _format_call(one))


def _merge_stretches(stretches: list[Stretch]) -> Iterator[Stretch]:
    """Merge adjacent stretches with the same kind and label, so that a new term does not look like a new role."""
    last: dict[str, Stretch] = {}
    for one in sorted(stretches, key=lambda stretch: (stretch.begin, stretch.end)):
        track = "role" if one.kind == "role" else one.kind
        before = last.get(track)
        if before is not None and (before.kind, before.label) == (one.kind, one.label) and before.end >= one.begin:
            last[track] = Stretch(before.begin, max(before.end, one.end), one.kind, one.label)
            continue
        if before is not None:
            yield before
        last[track] = one
    yield from last.values()


def _format_call(operation: Operation) -> str:
    return clean(f"{operation.process} {call_text(operation.function, operation.argument)}", 120)


def _check_zero(name: str, number: int, which: str) -> DrillCheck:
    if not number:
        return DrillCheck(name, Status.VALID, "0")
    return DrillCheck(name, Status.INVALID, f"{number}{f': {which}' if which else ''}")
