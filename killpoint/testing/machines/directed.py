"""Give the user's rules the single faults and the held steps that a search gives to a scenario's calls.

The turns come in rounds.  In the first turn of a round, Hypothesis draws a sequence of steps without faults.  The second repeats it, finds
its injection points, and adds a fault between two steps.  Each further turn repeats it with one fault at the point that has been tried least.

A round depends only on the seed and the earlier rounds.  A worker that has missed one of them makes its first two runs again, uncounted.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import partial
from math import inf
from random import Random
from typing import NamedTuple

from msgspec.structs import replace

from ...explore.calibration import log_uniform
from ...explore.campaign.finish import finish_run, label_run
from ...explore.generate import Generated
from ...explore.nemeses.director.calls import divide_operations
from ...explore.nemeses.rehearsed.nemesis import overlaps
from ...explore.nemeses.rehearsed.rehearsal import sample_faults
from ...explore.nemeses.single_faults.cases import OUTAGE_SECONDS, Case, list_timed_cases
from ...explore.nemeses.single_faults.nemesis import guess_impaired, single_faults
from ...explore.nemeses.single_faults.player import measure_unit
from ...sim.base.doubts import Doubt, Severity
from ...sim.fault import AT_ONCE, Fault, vary_fault
from ...sim.faults import SlowDisk
from ...sim.noise import LATENCY, keyed_integer
from ...sim.record import HeldSteps, Record, SingleFault
from ...sim.recovery import AllowanceSpent, grant_allowance, pause_allowance
from ...sim.schedule import QUORUM_SAFE, UNLIMITED, Inject, Schedule, is_rule_action
from ...sim.session import Session, run, run_with
from ..hypothesis_adapter.rules import list_initializers
from .aim_survey import AimSurvey
from .aims import Aim
from .overrides import create_drawer
from .run_plans import ROUND
from .sequences import Repetition, read_sequence
from .source import MachineSource
from .step_log import WHOLE_MACHINE

__all__ = ["DirectedSearch"]

__tracebackhide__ = True  # pytest shows the user's frames only

_FAULT_UNITS = 3
"""The least units for which a host is paused or cut off, or a step is held.  That is long enough for a failover."""
_WAIT_WORK = 20_000
"""The most work of a longer fault, at the rate of the sequence."""


class _Result(NamedTuple):
    """A repetition.  It has no record if its steps did not repeat.  With `has_missed`, the step that it should hold has passed."""

    record: Record | None
    doubts: list[Doubt]
    has_missed: bool = False


class _Round:
    """One sequence.  `aims` is None before its survey, and then has the aims of the further turns with their earlier tries."""

    def __init__(self, source: MachineSource, drawn: Schedule, seed: int) -> None:
        kind = source.kind
        _, readers = divide_operations(kind.scenario.mutant(kind.mutant).operations())
        finals = [name for name, spec in kind.scenario.operations().items() if spec.final]
        self.unit = measure_unit(create_drawer(kind).make_context(seed))
        """The seconds in which the system should recover."""
        self.sequence = read_sequence(drawn, list_initializers(kind), [*finals, *(spec.name for spec in readers)], self.unit)
        self.reads_last = bool(finals) and not self.sequence.reading
        """Whether no rule only reads, but the final operations do."""
        self.seed = seed
        self.aims: list[tuple[Aim, int]] | None = None
        self.between: tuple[Aim, int] | None = None
        self.listed: list[Aim] = []
        self.patience = 0.0
        """The seconds that a run can afford to wait."""


class DirectedSearch:
    """The rounds of one test.  `draw` takes the number of a round, and returns the schedule of its first turn, or None."""

    def __init__(self, source: MachineSource, seed: int, draw: Callable[[int], Schedule | None]) -> None:
        self._source = source
        self._kind = source.kind
        self._seed = seed
        self._draw = draw
        self._rounds: list[_Round | None] = []
        self._drawn: dict[int, Schedule | None] = {}
        self._tries: Counter[Hashable] = Counter()
        self._names: dict[Hashable, str] = {}

    def keep(self, number: int, drawn: Schedule | None) -> None:
        """Take the result of a round's first turn."""
        self._drawn.setdefault(number, drawn)

    def catch_up(self, turn: int) -> None:
        """Make the runs that a turn depends on, unless this process has made them."""
        number, place = divmod(turn, ROUND)
        for earlier in range(max(len(self._rounds) - 1, 0), number + 1):
            if earlier == len(self._rounds):
                drawn = self._drawn[earlier] if earlier in self._drawn else self._draw(earlier)
                seed = keyed_integer(self._seed, "round", earlier) >> 1
                self._rounds.append(None if drawn is None else _Round(self._source, drawn, seed))
            played = self._rounds[earlier]
            if played is not None and played.aims is None and (earlier < number or place > 1):
                with grant_allowance(), suppress(AllowanceSpent):
                    self._repeat(played, *self._choose_between(played), surveys=True)

    def run(self, turn: int, position: int) -> tuple[Record | None, list[Doubt]]:
        """Run a turn after `catch_up`, as run number `position` of the test.  Return no record if the turn has nothing to count."""
        number, place = divmod(turn, ROUND)
        played = self._rounds[number]
        if played is None or not played.sequence.items:
            return None, []
        if place == 1:
            aim, tries = self._choose_between(played)
        elif place - 2 < len(played.aims or ()):
            aim, tries = (played.aims or [])[place - 2]
        else:
            return None, []
        record, doubts, has_missed = self._repeat(played, aim, tries, surveys=place == 1)
        if record is not None:
            record = self._finish(played, record, position, doubts)
        if record is None:
            return None, doubts
        return self._label(record, aim, played.listed if place == 1 else [], has_missed=has_missed), doubts

    def _choose_between(self, played: _Round) -> tuple[Aim, int]:
        """Return the fault between two steps that has been tried least, and its earlier tries."""
        if played.between is None:
            cases = list_timed_cases(self._kind._kp_find_drawn_scenario(), self._kind.mutant, self._seed)
            count = played.sequence.exposed.stop
            plain = [case for case in cases if not case.is_long and not case.is_quorum_safe]
            played.listed = [
                Aim(case.name, (case.name,), f"{case.name} between rules", case.fault, count) for case in plain if case.fault is not None
            ]
            [played.between] = self._take_least_tried(played.listed, 1)
        return played.between

    def _take_least_tried(self, aims: list[Aim], count: int) -> list[tuple[Aim, int]]:
        """Return aims with their earlier tries, and count them as tried.  An untried line of code comes before an untried state at another."""
        taken: list[tuple[Aim, int]] = []
        aims = list(aims)
        while aims and len(taken) < count:
            aim = min(aims, key=lambda aim: (self._tries[aim.key], self._tries[aim.family]))
            aims.remove(aim)
            taken.append((aim, self._tries[aim.key]))
            self._tries.update([aim.key, aim.family])
        return taken

    def _keep_aims(self, played: _Round, found: list[Aim]) -> None:
        aims: dict[Hashable, Aim] = {}
        for aim in found:
            name = aim.name if aim.time is None else self._names.setdefault(aim.key, f"{aim.name} in sequence {len(self._rounds)}")
            aims.setdefault(aim.key, aim._replace(name=name))
        played.listed = list(aims.values())
        played.aims = self._take_least_tried(list(aims.values()), ROUND - 2)

    def _repeat(self, played: _Round, aim: Aim, tries: int, *, surveys: bool) -> _Result:
        """Run the sequence with one fault.  Every second try of a fault lasts longer, and may exceed the budget."""
        kind, is_harsh = self._kind, tries % 2 == 1
        ctx = create_drawer(kind).make_context(played.seed)
        ctx.budget_is_free = kind.budget is None
        ctx.header = ctx.header.replace(budget=kind.budget or QUORUM_SAFE)
        unit = played.unit
        impaired = 1 if isinstance(aim.fault, SlowDisk) else guess_impaired(ctx, Case("", aim.fault))
        is_tolerated = impaired <= kind.scenario.mutant(kind.mutant)._kp_count_tolerated(None)
        budget = kind.budget or (QUORUM_SAFE if is_tolerated and not is_harsh else UNLIMITED)
        seconds = _FAULT_UNITS * unit + min(aim.timeout or 0.0, played.patience)
        if is_harsh and aim.time is not None:
            seconds = log_uniform(Random(f"{played.seed} {aim.name}"), seconds, max(played.patience, seconds))
        fault, seconds = _set_length(aim, round(seconds, 4))
        header = played.sequence.header.replace(budget=budget, calm_at=round((aim.time or 0.0) + seconds + LATENCY, 4))
        repetitions = []

        def play(session: Session) -> None:
            repetition = Repetition(played.sequence, session)
            repetitions.append(repetition)
            if surveys and played.aims is None:
                self._keep_aims(played, AimSurvey(ctx, session, unit).watch(repetition, played.sequence.exposed, played.listed))
                played.patience = min(_WAIT_WORK * session.now / max(session.world.event_log.work, 1), OUTAGE_SECONDS)
            else:
                for _ in range(aim.item):
                    repetition.prepare()
                    repetition.play_next()
            repetition.prepare()
            repetition.play_fault(aim._replace(fault=fault), ctx.contract, seconds, unit)
            if aim.timeout is None or not played.reads_last:  # a further write would hide the effect of a late message
                repetition.play_rest()

        record = run_with(play, header, kind.scenario, [*sample_faults(ctx), fault])
        player = repetitions[0].player
        if player.problem:
            return _Result(None, [_make_doubt(player.problem)])
        if player.has_other_values and record.failure is not None:
            return _Result(None, [_make_doubt(f"{record.failure.name} failed after a strategy had given other values in the new order")])
        return _Result(record, player.list_doubts(), repetitions[0].has_missed)

    def _finish(self, played: _Round, record: Record, position: int, doubts: list[Doubt]) -> Record | None:
        """Return the record to count, or None for a failure that the repetition itself may have caused."""
        scenario = self._kind.scenario
        refusal = "the steps of the machine's own rules may depend on the faults"
        rerun = partial(run, scenario=scenario)
        record = finish_run(record, scenario, position, rerun=rerun, first_run_seed=None, refuse_fault_free=lambda: refusal)
        failure = record.failure
        if failure is None:
            return replace(record, verdicts=record.verdicts[1:])  # the test counts each rule and invariant by itself
        check = failure.name if failure is record.verdicts[0] else WHOLE_MACHINE
        assert record.schedule.machine is not None
        schedule = record.schedule.replace(machine=self._source.register(check)).with_steps(record.schedule.machine.steps)
        with pause_allowance():
            again = rerun(schedule)
            if again.failure is None or again.failure.signature != failure.signature:
                doubts.append(_make_doubt(f"{failure.name} failed once, and not in a replay of that run"))
            elif rerun(played.sequence.drawn).failure is not None:
                doubts.append(_make_doubt(f"{failure.name} fails when steps that have passed run a second time"))
            else:
                return again
        return None

    def _label(self, record: Record, aim: Aim, listed: list[Aim], *, has_missed: bool) -> Record:
        """Return a run with the name of its fault, and with the names that its survey has listed."""
        own = [place for place, action in enumerate(record.schedule.actions) if isinstance(action, Inject) and not is_rule_action(action)]
        strike = next((strike for strike in record.strikes if strike.action in own and strike.struck), None)
        holds = tuple(each.name for each in listed if each.timeout is not None)
        if aim.timeout is None:
            faults = tuple(each.name for each in (aim, *listed) if each.timeout is None)
            fault = SingleFault(aim.name, "it could not be injected" if strike is None else "", faults)
            labels = Generated(record.schedule, (single_faults.name,), single_fault=fault, held_steps=HeldSteps(holds))
        else:
            is_tried = strike is not None and strike.effective and not has_missed and _has_other_call(record, aim, strike.action)
            labels = Generated(record.schedule, (overlaps.name,), held_steps=HeldSteps((aim.name,), (aim.name,) if is_tried else ()))
        return label_run(record, self._kind.scenario, labels.nemeses, labels)


def _set_length(aim: Aim, seconds: float) -> tuple[Fault, float]:
    """Return the fault of an aim and its seconds.  A crash at a point stays brief, and other kinds keep their drawn length."""
    fault = aim.fault
    if aim.timeout is not None:
        seconds = min(seconds, getattr(fault, "seconds", 0.0))  # the limits of the mix allow no more
        return vary_fault(fault, seconds=seconds), seconds
    if "halt" in fault.tagged() or ("crash" in fault.tagged() and aim.time is None):
        return vary_fault(fault, duration=seconds), seconds
    return fault, max(fault.duration, AT_ONCE)


def _has_other_call(record: Record, aim: Aim, action: int) -> bool:
    """Return True if a call has begun while the action at this position held a step, or two calls were open then."""
    start = aim.time or 0.0
    end = start + getattr(getattr(record.schedule.actions[action], "fault", None), "seconds", 0.0)
    calls = [call for call in record.history.operations if call.invoked_at < end and (call.completed_at or inf) > start]
    return len(calls) > 1 or any(call.invoked_at > start for call in calls)


def _make_doubt(problem: str) -> Doubt:
    message = f"Some steps could not be repeated with a single fault: {problem}."
    remedy = "Keep all state in the machine, draw ids from strategies, and use a precondition in place of assume()."
    return Doubt("rule-not-repeated", Severity.ADVICE, message, remedy)
