"""Shrink a failing schedule to the few actions that matter.

Hypothesis shrinks a stream of choices and cannot see the structure of a schedule, so this shrinker edits schedules directly.  A candidate
is accepted if it is smaller (`ordering.py`) and violates the same property with the same kind of evidence.  Two facts make this work.
Every subset of a schedule's actions is a valid schedule, and deleting an action does not reshuffle the noise of the others.

A round is a list of short steps (`_steps`), ordered by expected gain per run.  A new round starts when a step reduces the number of actions
or the noise, or simplifies a schedule that is already readable.  Shrinking ends when a whole round makes no progress, so shrinking the
result again changes nothing.  If a limit ends it earlier, it can resume at the next step.

The steps are:

- Reduction: remove noise and actions without effect (`idle_actions.py`).  Then apply delta debugging (Zeller and Hildebrandt's ddmin, with
  complements only), also under other settings and with faults armed late (`arming.py`).
- Torn writes: keep only a few calls around a power loss (`torn_write_candidates` in `resample.py`).
- Evolutionary search (`evolve.py`), while more than six actions or any noise remains.  Several independent searches alternate with the
  other steps.
- Long outages (`outages.py`) in place of all faults and noise, after each search that made no progress.
- Tail resampling (`resample_tail.py`): keep a few of the last actions and move them near the start.
- Denoising (`denoise.py`): replace noise with explicit faults or other timings.  If that fails, convert the noise to individual decisions
  and delete most of those.
- Anchoring: a fault that must hit a very short window depends on all earlier timing.  Tying it to a boundary lets noise and other actions
  be deleted.
- Simplification (`simplify.py`) of settings, faults, clients, numbers, durations and times.
- Swaps (`swap.py`): delete one action while changing, moving or repeating another.
- Resampling (`resample.py`): draw small schedules from the failure's evidence.  This helps when every deletion shifts the timing of later
  events.

Some steps are speculative (`_speculate`).  They start from a candidate that is not smaller, reduce it, and keep the result only if
it beats the previous schedule.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import islice

import msgspec

from ...properties._support.gc_control import gc_frozen
from ...sim.faults import Kill, PowerLoss
from ...sim.faults.disk import Scar
from ...sim.injecting.targeting import UNSYNCED
from ...sim.record import Record, Strike
from ...sim.recording.trace import TraceEvent
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Boundary, Call, Inject, Noise, Schedule
from ...sim.session import LINGER, Session, run
from ..calibration import InjectionPoint, injection_point_hits
from ..generate import fault_mix
from .arming import arm_late
from .denoise import add_slow_component, disturb_calls, faults_for, shift_all_actions, shift_one_action, slow_parts, without_noise
from .evolve import Population
from .idle_actions import without_idle
from .ordering import READABLE, has_noise, load, size
from .outages import one_call_each, outage
from .preemptions import preempt_one_line
from .resample import (
    CROSSED,
    Clues,
    InjectedFault,
    draw_spaced_faults,
    named_calls,
    repeat_decisive_call,
    resample_schedule,
    torn_write_candidates,
)
from .resample_tail import draw_tail
from .runner import BudgetSpent, CandidateRunner
from .simplify import arm_at_injection, gaps_between_events, move_action, renumber_unique, simpler_actions, time_of, variant, without_crash
from .swap import exchanges, recurrences, reorderings

__all__ = ["BUDGET", "Shrinker", "Shrunk", "shrink"]

BUDGET = 10_000
"""The default limit on the runs for shrinking one failure.  The commands and the pytest plugin also have a time limit."""

VARIANTS = 16
"""The number of variants without noise that are tried for a noisy schedule."""

ANCHORS = 4
"""The number of boundaries before an injection that are tried as its anchor."""

LULLS = 24
"""The number of gaps between a host's events at which a fault is tried."""

SEVERAL = 10
"""The number of actions up to which the detailed passes are worth their runs."""

LONG, PROBES = 40, 60
"""A schedule with more than `LONG` actions first gets `PROBES` candidates that repeat the decisive call."""

PARTS = 8
"""The first deletions from a long schedule take at least an eighth of its actions."""

FAR_APART = 200
"""The number of candidates with widely spaced faults in one step."""

TROUBLED = 300
"""The number of `disturb_calls` candidates in one step.  A round has up to four such steps."""

ENDINGS = 400
"""The number of tail resamples in one round."""

SLICE, AT_FIRST = 50, 2
"""The number of resampled candidates in one step, and the number of tail-resampling steps that precede the detailed passes."""

FEW = 3
"""Above this many actions, the resampling step also draws tail resamples."""

HANDFUL = 4
"""Above this many actions, swaps and other settings are tried."""

RESAMPLES_PER_ACTION = 80
"""The number of resampled candidates per remaining action.  It is tripled while there are more than `READABLE` actions."""

STAGNATION = (100, 300, 600, 600, 600)
"""For each evolutionary search of a round, the number of candidates without progress that ends it.  Early searches are short, so that other
steps get a turn.
"""

OUTAGES = 200
"""The number of candidates with long outages in one step."""

MOMENTS = 60
"""The number of randomly retimed candidates that are tried in place of noise."""


class Shrunk(msgspec.Struct, frozen=True):
    """The result of shrinking.

    Attributes:
        record: The run of the smallest failing schedule.
        runs: The number of runs that shrinking took.
        before: The original number of actions.
        cut_short: Shrinking ended early because its runs hang or flood the network.
        spent: Shrinking reached its run limit or its time limit.
        stopped: Shrinking was interrupted.
        late: The limit that was reached is the time limit.
        next: The step at which to resume.
        decisions: The original number of individual noise decisions.
    """

    record: Record
    runs: int
    before: int
    cut_short: bool = False
    spent: bool = False
    stopped: bool = False
    late: bool = False
    next: int = 0
    decisions: int = 0

    @property
    def schedule(self) -> Schedule:
        """The shrunk schedule."""
        return self.record.schedule

    @property
    def actions(self) -> int:
        """The number of actions in the shrunk schedule."""
        return len(self.schedule.actions)


class Shrinker(CandidateRunner):
    """The shrinker for one failing run.

    To add a time limit, set the attribute `late` to a function that returns True when the time is up.  Without one, the result does not
    depend on the speed of the machine.

    Args:
        scenario: The scenario class, without the mutant applied.
        record: The failing run.
        budget: The maximum number of runs, by default `BUDGET`.
        each: Called after every run.
        stop: Called before every run.  Shrinking ends if it returns True.
        first: The step to start with, when resuming.  The earlier steps are tried last.
    """

    def __init__(
        self,
        scenario: type[Scenario],
        record: Record,
        *,
        budget: int | None = None,
        each: Callable[[], None] = lambda: None,
        stop: Callable[[], bool] = lambda: False,
        first: int = 0,
    ) -> None:
        super().__init__(scenario, record, budget=BUDGET if budget is None else budget, each=each, stop=lambda: stop() or self.late())
        self.interrupted = stop
        self.late: Callable[[], bool] = lambda: False
        self._traced: tuple[Schedule, list[tuple[TraceEvent, InjectionPoint]]] | None = None
        self._before = record.schedule
        self._checkpoints: list[Record] = []
        self._first = first

    @property
    def best(self) -> Record:
        """The smallest failing record so far.  It is valid even in the middle of a step."""
        return min((*self._checkpoints, self._kept), key=lambda record: size(record.schedule, self._scenario))

    def shrink(self) -> Shrunk:
        """Run all passes until none of them makes progress, or until the budget is spent."""
        with gc_frozen():
            return self._shrink()

    def _shrink(self) -> Shrunk:
        ended = False
        place, stalled, before = self._first, 0, self._kept
        try:
            self._delete_idle()
            if not place:
                self._probe()
            while stalled < len(steps := self._steps()):
                before = self._kept
                steps[place % len(steps)]()
                stalled = 0 if self._kept is not before else stalled + 1
                # Until the schedule is readable, simpler details do not start a new round, whose searches would delay the later steps.
                begins = load(self._now) < load(before.schedule) or (not stalled and self._readable)
                place = 0 if begins else place + 1
        except BudgetSpent:
            ended = True
        self._kept, self._checkpoints = self.best, []
        cut_short = self._slow_left <= 0
        late = self.late()
        spent = ended and not cut_short and (self.runs >= self._budget or late)
        stopped = ended and not cut_short and not spent
        if load(self._now) < load(before.schedule):
            place = 0
        elif place == self._first and self.runs:
            place += 1  # a step that exceeds the limit must not block the others on every resume
        upcoming = place % len(self._steps()) if ended else 0
        actions, decisions = len(self._before.actions), len(self._before.overrides)
        return Shrunk(self._kept, self.runs, actions, cut_short, spent, stopped, late=spent and late, next=upcoming, decisions=decisions)

    def _steps(self) -> list[Callable[[], object]]:
        """Return the steps of one round for the current schedule, in order."""
        steps = self._greedy_steps()
        if self._readable:
            return steps
        first, *others = (partial(self._search, number) for number in range(len(STAGNATION)))
        for number, search in enumerate(others, 1):
            steps.insert(4 * number - 1, search)  # three greedy steps between two searches
        if len(self._now.actions) > LONG:  # full delta debugging could use up the time limit
            return [self._reduce_coarsely, self._try_torn_writes, self._try_spaced_faults, first, *steps]
        return [partial(self._reduce, thorough=False), self._try_torn_writes, first, *steps]

    def _greedy_steps(self) -> list[Callable[[], object]]:
        """Return the steps that work on the best schedule alone, without a population."""
        endings = [partial(self._resample_tail, first) for first in range(0, ENDINGS, SLICE)]
        sketches = [partial(self._resample, first) for first in range(0, self._resample_count(), SLICE)]
        apart = [partial(self._try_spaced_faults, first) for first in (0, FAR_APART)]
        closely: list[Callable[[], object]] = [self._run_detailed_passes, self._reduce, self._reorder]
        if len(self._now.actions) > SEVERAL:
            early, late = sketches[: 3 * AT_FIRST], sketches[3 * AT_FIRST :]
            steps: list[Callable[[], object]] = [self._reduce, apart[0], *endings[:AT_FIRST], self._denoise_cheaply, self._reduce]
            if len(self._now.actions) <= 2 * SEVERAL:
                return [*steps, *closely, *early, *endings[AT_FIRST:], *late, self._exchange]
            return [*steps, *early, *endings[AT_FIRST:], *closely, *late, self._exchange]
        if self._noisy:
            quieting: list[Callable[[], object]] = [self._inject_between_events, self._disturb_calls]
            if len(self._now.actions) > HANDFUL:  # `_inject_between_events` is expensive with many faults, so it comes last
                quieting = [self._try_slow_component, self._disturb_calls, self._inject_between_events]
            steps = [self._reduce, *quieting, *endings[:AT_FIRST], *closely]
            more = [partial(self._disturb_calls, first) for first in range(TROUBLED, 4 * TROUBLED, TROUBLED)]
            return [*steps, *endings[AT_FIRST:], self._exchange, *sketches, *apart, *more]
        steps = [self._reduce, *closely, self._exchange, *sketches]
        if len(self._now.actions) <= HANDFUL:
            return steps
        outages = [partial(self._try_outages, first) for first in (0, OUTAGES)] if self._readable else []  # otherwise `_search` tries them
        return [*steps, *outages, apart[0]]

    def _reduce(self, *, thorough: bool = True) -> None:
        """Remove noise and actions.  If `thorough`, also try other settings and replace power losses with kills."""
        self._reduce_noise()
        self._delete_idle()
        if thorough:
            self._weaken_power_losses()
            self._try_settings()
        self._delete_pinned()
        self._delete_actions()

    def _reduce_coarsely(self) -> None:
        """Remove noise, and delete actions in large chunks only."""
        self._reduce_noise()
        self._delete_idle()
        self._delete_parts(4 * PARTS)

    def _search(self, number: int) -> None:
        """Run one evolutionary search.  If it makes no progress, try long outages."""
        before = self._kept
        self._evolve(number)
        if self._kept is before:
            self._try_outages(number * OUTAGES)

    def _try_outages(self, first: int) -> None:
        """Replace all faults and noise by one or two long faults."""
        clues = self._clues()
        if not clues.calls or not fault_mix(self._scenario, self._now.mutant):
            return
        alone = one_call_each(clues)
        self._spend()
        asked = run(alone, self._scenario, trace=True, judge=False).asked
        self._each()
        hosts = {call.operation: asked.get(place, ()) for place, call in enumerate(alone.actions) if isinstance(call, Call)}
        any(self._try_resampled(outage(clues, self._scenario, hosts, number)) for number in range(first, first + OUTAGES))

    def _evolve(self, number: int) -> None:
        """Run an evolutionary search until the schedule is readable or the search stagnates."""
        crossings = [crossing for blow in self._clues().blows for crossing in blow.crossings]
        population = Population(self._kept, self._scenario, crossings, number)
        tried, stalled = {repr(self._now)}, 0
        while stalled < STAGNATION[number] and not self._readable:
            stalled += 1
            parent, candidate = population.propose()
            if (name := repr(candidate)) in tried:
                continue
            tried.add(name)
            if (record := self._failing(candidate, like=parent)) is None:
                continue
            population.add(record)
            before = load(self._now)
            if load(candidate) < before:
                self._keep(record)
            if load(tidied := candidate.replace(actions=without_idle(record))) < load(self._now):
                self._try(tidied)
            if load(self._now) < before:
                if len(self._now.actions) <= LONG:
                    self._delete_actions()
                population.add(self._kept)
                stalled = 0

    def _try_torn_writes(self) -> None:
        """Try short schedules around the last power loss that found unsynced data."""
        any(map(self._try_resampled, torn_write_candidates(self._clues())))

    def _denoise_cheaply(self) -> None:
        """Try to replace the noise with explicit faults.  This is the cheap variant for long schedules."""
        if self._noisy and self._replace_noise():
            self._inject_earlier()

    def _run_detailed_passes(self) -> None:
        """Run the detailed passes, which are worth their cost only on short schedules."""
        self._denoise()
        self._wait_without_idle()
        self._inject_earlier()
        self._anchor()
        self._unanchor()
        self._simplify()
        self._retime()

    # -- steps ------------------------------------------------------------------------------------

    def _try(self, candidate: Schedule) -> bool:
        """Run a candidate if it is smaller.  Keep it and return True if it fails in the same way."""
        return size(candidate, self._scenario) < size(self._now, self._scenario) and super()._try(candidate)

    def _speculate(self, candidate: Schedule, *passes: Callable[[], None]) -> bool:
        """Run a candidate of any size, and apply `passes` if it fails.  Keep the result and return True only if it is smaller."""
        before = self._kept
        if not super()._try(candidate):
            return False
        self._checkpoints.append(before)
        try:
            for step in passes:
                step()
        finally:
            if size(self._now, self._scenario) >= size(before.schedule, self._scenario):
                self._kept = before
            self._checkpoints.remove(before)
        return self._kept is not before

    # -- passes -----------------------------------------------------------------------------------

    def _reduce_noise(self) -> None:
        """Try to remove all noise, also under other seeds.  Otherwise remove one kind of noise at a time."""
        if not self._noisy:
            self._delete_overrides()  # only split or merged TCP writes can be left
            return
        calm = without_noise(self._now)
        if self._try(calm) or any(self._try(variant(calm, number, self._scenario)) for number in range(VARIANTS)):
            return
        for sort in Noise.__struct_fields__:
            if getattr(self._now.noise, sort):
                self._try(self._now.replace(noise=msgspec.structs.replace(self._now.noise, **{sort: 0.0})))
        if self._now.noise and (candidates := list(preempt_one_line(self._kept))) and not any(map(self._try, candidates)):
            self._noise_to_overrides()  # the failure needs several lines, or one particular hit
        if self._now.noise.tcp and self._now.noise == Noise(tcp=self._now.noise.tcp):
            self._delete_actions()  # first, because a decision belongs to a time, and deleting an action can shift later writes
            self._noise_to_overrides()

    def _delete_idle(self) -> None:
        """Delete the actions that had no effect, including those after the violation."""
        while self._try(self._now.replace(actions=without_idle(self._kept))):
            pass

    def _wait_without_idle(self) -> None:
        """Delete actions without effect that only delay the recovery phase, and set `calm_at` to keep that delay."""
        actions = self._now.actions
        if len(busy := without_idle(self._kept)) < len(actions):
            self._try(self._now.replace(actions=busy, calm_at=max(round(actions[-1].at + LINGER, 6), self._now.calm_at)))

    def _weaken_power_losses(self) -> None:
        """Try a kill in place of each power loss that lost no data, if the schedule has at most `READABLE` actions.

        This pass runs early, so that it is done even if shrinking reaches its time limit.
        """
        for place, action in enumerate(self._now.actions if len(self._now.actions) <= READABLE else ()):
            strike = self._strike(place)
            if isinstance(action, Inject) and isinstance(action.fault, PowerLoss) and strike is not None and _lost_nothing(strike):
                kill = Kill(target=action.fault.target, duration=action.fault.duration)
                self._try(self._with(place, Inject(action.at, kill, action.boundary)))

    def _try_settings(self) -> None:
        """Try other settings, which may need fewer actions.  For example, a low compaction threshold is reached with fewer writes."""
        if len(self._now.actions) <= HANDFUL:
            return
        for name, values in self._scenario.settings.items():
            for value in values:
                changed = self._now.replace(settings={**self._now.settings, name: value})
                self._speculate(changed, self._delete_idle, self._delete_pinned, self._delete_actions)

    def _delete_pinned(self) -> None:
        """Arm each fault just before it fires, and then delete actions.

        Faults that wait for the same boundary fire at successive hits, so deleting one moves all later ones.  Arming them late makes them
        independent.
        """
        strikes = {strike.action: strike for strike in self._kept.strikes}
        actions = tuple(arm_at_injection(action, strikes.get(place)) for place, action in enumerate(self._now.actions))
        late = self._now.replace(actions=tuple(sorted(actions, key=time_of)))
        if late == self._now or self._speculate(late, self._delete_actions):
            return
        # A boundary can be hit several times at one instant, so retry with exact ordinals.
        self._spend()
        self._speculate(arm_late(self._now, self._scenario, self._kept.strikes), self._delete_actions)

    def _probe(self) -> None:
        """On a long schedule, try repeating the decisive call and deleting large chunks.  Either may save most of the work."""
        if len(self._now.actions) <= LONG:
            return
        if named_calls(self._kept):
            clues = self._clues()
            any(self._try_resampled(repeat_decisive_call(clues, self._scenario, number)) for number in range(PROBES))
        self._delete_parts(PARTS)

    def _delete_parts(self, parts: int) -> None:
        """Apply delta debugging with chunks of at least 1/`parts` of the actions."""
        self._delete(self._now.actions, lambda kept: self._now.replace(actions=kept), least=max(len(self._now.actions) // parts, 2))

    def _try_spaced_faults(self, first: int = 0) -> None:
        """Try `FAR_APART` candidates with widely spaced faults.  Few of them fail and they shrink differently, so all are tried."""
        clues = self._clues()
        for number in range(first, first + FAR_APART * bool(clues.blows)):
            self._try_resampled(draw_spaced_faults(clues, self._scenario, number))

    def _disturb_calls(self, first: int = 0) -> None:
        """Try to replace the noise with faults that disturb some hosts around each call."""
        if self._noisy:
            now, places = self._now, tuple(dict.fromkeys(crossing for _, crossing in self._crossed()))
            any(self._try_resampled(disturb_calls(now, self._scenario, places, number)) for number in range(first, first + TROUBLED))

    def _resample_tail(self, first: int = 0) -> None:
        """Try candidates that keep only the last few actions, while the schedule is long or noisy.  Give up after `SLICE` misses."""
        number = first
        while (len(self._now.actions) > SEVERAL or self._noisy) and number < first + SLICE:
            drawn = draw_tail(self._kept, number)
            if self._noisy and number % 2:
                drawn = add_slow_component(drawn, self._now, self._scenario, number)
            number = first if self._try_resampled(drawn) else number + 1

    def _resample_count(self) -> int:
        """Return the number of resampled candidates to try for the current schedule."""
        left = len(self._now.actions)
        return 0 if load(self._now) <= 1 else left * (RESAMPLES_PER_ACTION if left <= READABLE else 3 * RESAMPLES_PER_ACTION)

    def _resample(self, first: int = 0) -> None:
        """Try up to `SLICE` schedules that are redrawn from the failing run, until one leads to a smaller schedule."""
        clues, record, left = self._clues(), self._kept, len(self._now.actions)
        ways: list[Callable[[int], Schedule]] = [
            lambda number: shift_all_actions(record.schedule, number, without=number % left),
            lambda number: resample_schedule(clues, self._scenario, number),
            lambda number: draw_tail(record, number),
        ][: 2 if left <= FEW else 3]
        drawn = (ways[number % len(ways)](number // len(ways)) for number in range(first, min(first + SLICE, self._resample_count())))
        # A large candidate fails more often, but rarely shrinks below a schedule that is already tiny.
        any(self._try_resampled(anew) for anew in drawn if left > FEW or len(anew.actions) <= SEVERAL)

    def _exchange(self) -> bool:
        """Try to delete one action while changing another, if more than `HANDFUL` actions are left.  Return True on progress."""
        if len(self._now.actions) <= HANDFUL:
            return False
        now = self._damaged_from_end()
        if self._speculate(now, self._delete_pinned, self._delete_actions):
            return True
        return any(map(self._try_resampled, recurrences(now))) or any(map(self._try, exchanges(now, self._scenario)))

    def _reorder(self) -> None:
        """In a short schedule, try to delete one action while moving another."""
        if 2 < len(self._now.actions) <= READABLE:
            any(map(self._try, reorderings(self._now)))

    def _damaged_from_end(self) -> Schedule:
        """Return the schedule with corruption offsets counted from the end of each file, so that earlier writes can be deleted."""
        actions = list(self._now.actions)
        if not any(isinstance(action, Inject) and isinstance(action.fault, Scar) for action in actions):
            return self._now
        self._spend()
        session = Session.under(self._now, self._scenario)
        try:
            for place, action in enumerate(actions):
                session.advance_to(action.at)
                if isinstance(action, Inject) and isinstance(action.fault, Scar) and action.fault.target in session.world.machines:
                    disk = session.world.machines[action.fault.target].disk
                    actions[place] = msgspec.structs.replace(action, fault=action.fault.from_end(disk))
                session.apply(action)
        finally:
            session.close()
        return self._now.replace(actions=tuple(actions))

    @property
    def _noisy(self) -> bool:
        return has_noise(self._now)

    @property
    def _readable(self) -> bool:
        return len(self._now.actions) <= READABLE and not self._noisy

    def _try_resampled(self, drawn: Schedule) -> bool:
        """Run and reduce a resampled schedule.  Keep the result and return True if it fails and is smaller."""
        return self._speculate(drawn, self._keep_named, self._delete_idle, self._delete_pinned, self._delete_actions)

    def _clues(self) -> Clues:
        """Collect the clues for resampling from the current failing run."""
        struck = ((place, action, self._strike(place)) for place, action in enumerate(self._now.actions))
        blows = tuple(
            InjectedFault(action, strike.hosts[0], self._crossed_before(place), _lost_nothing(strike))
            for place, action, strike in struck
            if isinstance(action, Inject) and strike is not None
        )
        calls = tuple(action for action in self._now.actions if isinstance(action, Call))
        return Clues(self._now, named_calls(self._kept), blows, calls, self._now.seed)

    def _keep_named(self) -> None:
        """Drop the calls that the evidence does not name."""
        named = named_calls(self._kept)
        if named:
            self._try(self._now.replace(actions=tuple(a for a in self._now.actions if not isinstance(a, Call) or a in named)))

    def _delete_actions(self) -> None:
        self._delete(self._now.actions, lambda kept: self._now.replace(actions=kept))

    def _denoise(self) -> None:
        """Replace the noise with other timings or explicit faults, or else with individual noise decisions."""
        if self._noisy and not self._replace_noise():
            self._noise_to_overrides()

    def _try_slow_component(self) -> None:
        """Try to replace the noise with one fault, such as a slow disk or link.  This is cheap, although it adds an action."""
        any(map(self._try, slow_parts(self._now, self._scenario)))

    def _replace_noise(self) -> bool:
        """Try to replace the noise with one fault or with other timings.  Return True on success."""
        now = self._now
        forms = (slow_parts(now, self._scenario), shift_one_action(now), (shift_all_actions(now, number) for number in range(MOMENTS)))
        return any(self._try(form) for several in forms for form in several)

    def _anchor(self) -> None:
        """Tie timed faults to boundaries, if that removes the noise or another action."""
        for place in range(len(self._now.actions)):
            action = self._now.actions[place] if place < len(self._now.actions) else None
            if isinstance(action, Inject) and action.boundary is None and hasattr(action.fault, "target"):
                self._anchor_one(place, action)

    def _anchor_one(self, place: int, action: Inject) -> None:
        assert hasattr(action.fault, "target")
        early = max((a.at for a in self._now.actions[:place]), default=0.0)
        crossings = self._crossed_before(place)
        for host in dict.fromkeys((*self._scenario.roles[:1], action.fault.target)):
            fault = msgspec.structs.replace(action.fault, target=host)
            for crossing in crossings:
                for ordinal in dict.fromkeys((1, self._ordinal(place, crossing, early))) if self._noisy else (1,):
                    there = self._with(place, Inject(early, fault, Boundary(host, crossing.event, ordinal)))
                    if self._try(there.replace(noise=Noise(), overrides=())) if self._noisy else self._drop_other(there, place):
                        return
        if isinstance(action.fault, Kill | PowerLoss) and not self._noisy:  # traces do not list the points with unsynced data
            for ordinal in range(1, CROSSED + 1):
                anchored = Inject(early, action.fault, Boundary(action.fault.target, UNSYNCED, ordinal))
                if self._drop_other(self._with(place, anchored), place):
                    return

    def _inject_earlier(self) -> None:
        """Move each fault to the earliest of its recent boundaries at which the run still fails, and then delete actions."""
        for place in range(len(self._now.actions)):
            action = self._now.actions[place] if place < len(self._now.actions) else None
            strike = self._strike(place)
            if not isinstance(action, Inject) or action.boundary is None or strike is None:
                continue
            for crossing in reversed(self._crossed_before(place)):
                if crossing.event == action.boundary.event:
                    break
                there = Inject(action.at, action.fault, msgspec.structs.replace(action.boundary, event=crossing.event, ordinal=1))
                same_host = action.boundary.host in (crossing.role, *strike.hosts)
                if same_host and self._speculate(self._with(place, there), self._delete_actions):
                    break

    def _unanchor(self) -> None:
        """Replace a fault's boundary with a fixed time, if that allows deleting another action."""
        for place in range(len(self._now.actions)):
            action = self._now.actions[place] if place < len(self._now.actions) else None
            strike = self._strike(place)
            if isinstance(action, Inject) and action.boundary is not None and strike is not None and len(self._now.actions) <= SEVERAL:
                fault = action.fault
                if hasattr(fault, "target"):
                    fault = msgspec.structs.replace(fault, target=strike.hosts[0])
                plain = Inject(strike.time, fault)
                freed = tuple(sorted((*self._now.actions[:place], plain, *self._now.actions[place + 1 :]), key=time_of))
                self._drop_other(self._now.replace(actions=freed), freed.index(plain))

    def _strike(self, place: int) -> Strike | None:
        """Return the injection of the action at index `place`, or None if it hit no host."""
        return next((s for s in self._kept.strikes if s.action == place and s.struck and s.hosts), None)

    def _crossed_before(self, place: int) -> tuple[InjectionPoint, ...]:
        """Return the last injection points that the target of action `place` reached before the fault, latest first."""
        strike = self._strike(place)
        if strike is None:
            return ()
        found: dict[str, InjectionPoint] = {}
        for event, crossing in reversed(self._crossed()):
            if event.index < strike.index and event.host == strike.hosts[0] and len(found) < ANCHORS:
                found.setdefault(crossing.event, crossing)
        return tuple(found.values())

    def _crossed(self) -> list[tuple[TraceEvent, InjectionPoint]]:
        """Return all hits on injection points in the current schedule's run.  Cost: one traced run per schedule."""
        if self._traced is None or self._traced[0] != self._now:
            self._spend()
            trace = run(self._now, self._scenario, trace=True).trace or ()
            self._each()
            self._traced = self._now, list(injection_point_hits(trace, self._scenario))
        return self._traced[1]

    def _ordinal(self, place: int, crossing: InjectionPoint, since: float) -> int:
        """Count the target's hits on `crossing` between the time `since` and the fault at index `place`.  Return at least 1."""
        strike = self._strike(place)
        assert strike is not None
        assert self._traced is not None
        alike = (event for event, other in self._traced[1] if event.host == strike.hosts[0] and other.event == crossing.event)
        return max(sum(event.time >= since and event.index < strike.index for event in alike), 1)

    def _drop_other(self, candidate: Schedule, place: int) -> bool:
        """Try the candidate without each action other than `place`.  Return True if one of these is kept."""
        actions = candidate.actions
        for other in range(len(actions) - 1):
            gone = other if other < place else other + 1
            if self._try(candidate.replace(actions=actions[:gone] + actions[gone + 1 :])):
                return True
        return False

    def _noise_to_overrides(self) -> None:
        """Convert random noise to individual decisions, and then delete or replace as many of them as possible."""
        if not self._now.noise:
            self._delete_overrides()
            self._delete_crashes()
            self._replace_decisions()
            return
        self._spend()
        kept = run(self._now, self._scenario, keep_noise=True).noise
        self._each()
        explicit = self._now.replace(noise=Noise(), overrides=kept)
        self._speculate(explicit, self._delete_overrides, self._delete_crashes, self._replace_decisions)

    def _delete_overrides(self) -> None:
        self._delete(self._now.overrides, lambda kept: self._now.replace(overrides=kept))

    def _replace_decisions(self) -> None:
        """Try to replace each noise decision with an explicit fault, if few decisions are left."""
        if len(self._now.overrides) > SEVERAL:
            return
        for decision in reversed(self._now.overrides):
            others = tuple(other for other in self._now.overrides if other != decision)
            for fault in faults_for(decision, self._now, self._scenario):
                actions = tuple(sorted((*self._now.actions, fault), key=time_of))
                if self._try(self._now.replace(overrides=others, actions=actions)):
                    break

    def _delete_crashes(self) -> None:
        """Try to delete each crash, and renumber the incarnations in later noise decisions to match."""
        for place in reversed(range(len(self._now.actions))):
            strike = self._strike(place)
            if strike is not None and self._now.overrides:
                self._try(without_crash(self._now, place, self._kept.strikes))

    def _inject_between_events(self) -> None:
        """Remove the noise, and try each fault in the gaps between its target's events, where no boundary exists."""
        if not self._noisy or len(self._now.actions) > SEVERAL:
            return
        actions = self._now.actions
        for place, action in enumerate(actions):
            strike = self._strike(place)
            if strike is None or not isinstance(action, Inject):
                continue
            calm = without_noise(self._now).replace(actions=(*actions[:place], *actions[place + 1 :]))
            self._spend()
            trace = run(calm, self._scenario, trace=True).trace or ()
            self._each()
            since = max((one.at for one in calm.actions[:place]), default=0.0)
            fault = action.fault
            if hasattr(fault, "target"):
                fault = msgspec.structs.replace(fault, target=strike.hosts[0])
            for lull in islice(gaps_between_events(trace, strike.hosts[0], since), LULLS):
                if self._try(calm.replace(actions=tuple(sorted((*calm.actions, Inject(lull, fault)), key=time_of)))):
                    return

    def _simplify(self) -> None:
        """Simplify the settings, each action, the clients and the unique values."""
        self._try(self._now.replace(calm_at=0.0))
        for name, values in self._scenario.settings.items():
            self._try(self._now.replace(settings={**self._now.settings, name: values[0]}))
        for place in range(len(self._now.actions)):
            for simpler in simpler_actions(self._now.actions[place]):
                if self._try(self._with(place, simpler)):
                    break
        self._merge_clients()
        self._try(renumber_unique(self._now, self._scenario))

    def _with(self, place: int, action: Action) -> Schedule:
        actions = list(self._now.actions)
        actions[place] = action
        return self._now.replace(actions=tuple(actions))

    def _merge_clients(self) -> None:
        """Rename clients to the first names, and then try to merge each into the first client."""
        names = self._scenario.client_names()
        used = sorted({a.client for a in self._now.actions if isinstance(a, Call)}, key=names.index)
        for target, name in zip(names, used, strict=False):
            if target != name:
                self._rename(name, target)
        for name in reversed(used[1:]):
            self._rename(name, names[0])

    def _rename(self, name: str, target: str) -> None:
        renamed = tuple(
            msgspec.structs.replace(a, client=target) if isinstance(a, Call) and a.client == name else a for a in self._now.actions
        )
        self._try(self._now.replace(actions=renamed))

    def _retime(self) -> None:
        """Try to make the times of the actions earlier and rounder."""
        actions = self._now.actions
        if not actions:
            return
        for step in (0.1, 0.05):
            even = tuple(move_action(a, round(step * (place + 1), 3)) for place, a in enumerate(actions))
            if even == actions or self._try(self._now.replace(actions=even)):
                return
        for start in (0.0, 1.0):  # one jump, because intermediate times may have more digits and be rejected
            earlier = tuple(move_action(a, round(a.at - actions[0].at + start, 4)) for a in actions)
            if start < actions[0].at and self._try(self._now.replace(actions=earlier)):
                break
        for digits in (0, 1, 2, 3):
            rounded = tuple(sorted((move_action(a, round(a.at, digits)) for a in self._now.actions), key=time_of))
            if self._try(self._now.replace(actions=rounded)):
                break
        for place in range(len(self._now.actions)):
            self._move_earlier(place)
        for place, action in enumerate(self._now.actions):
            for digits in (0, 1, 2, 3):
                if self._try_at(place, round(action.at, digits)):
                    break

    def _move_earlier(self, place: int) -> None:
        """Shift this action and all after it towards the one before."""
        before = self._now.actions[place - 1].at if place else 0.0
        gap = self._now.actions[place].at - before
        for share in (0.0, 0.25, 0.5):
            shift = round(gap * (1 - share), 3)
            if shift <= 0.0005:
                return
            actions = self._now.actions
            earlier = tuple(a if i < place else move_action(a, round(max(a.at - shift, before), 4)) for i, a in enumerate(actions))
            if self._try(self._now.replace(actions=earlier)):
                return

    def _try_at(self, place: int, at: float) -> bool:
        actions = self._now.actions
        low = actions[place - 1].at if place else 0.0
        high = actions[place + 1].at if place + 1 < len(actions) else at
        return low <= at <= high and self._try(self._with(place, move_action(actions[place], at)))


def _lost_nothing(strike: Strike) -> bool:
    """Return True unless the fault was a power loss that found unsynced data."""
    return "units not yet synced" not in strike.detail or " of 0 units" in strike.detail


def shrink(scenario: type[Scenario], record: Record, *, budget: int | None = None) -> Shrunk:
    """Shrink a failing run in at most `budget` runs (default: `BUDGET`), and return the result."""
    return Shrinker(scenario, record, budget=budget).shrink()
