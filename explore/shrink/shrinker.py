"""Shrinking a failing schedule to the few actions that matter.

The shrinker edits schedules and runs them; a candidate is accepted only if it violates the same property with the same kind of
evidence, and is smaller (`ordering.py`).  Everything it does is a consequence of two facts: every subset of a schedule's actions is a
valid schedule (a fault that does not apply does nothing), and noise is keyed (taking an action out does not reshuffle what happens
to the rest).

What is tried is a function of the schedule and of its run; what was tried before decides only what comes first.  So shrinking ends when a
whole round finds nothing, and whoever shrinks the result once more finds nothing either, unless a limit ended it.

A round is a row of short steps (`_steps`), what wins most for its runs first.  As soon as one leaves less to understand, or plainer details
of a readable schedule, the next round begins.  Whoever goes on with a schedule that a limit had cut off begins with the step after those
that had been tried in vain.

- **Reducing.** Noise goes, all of it, under this seed or in a variant, or sort by sort. So do actions that did nothing (`idle_actions.py`):
  faults that never struck, calls that never began, whatever came after the violation. Delta debugging of actions follows (Zeller and
  Hildebrandt's ddmin, with complements only), also with other settings and with faults that are armed only just before they strike.
- **The write that a power loss tore**, among a few calls and without noise (`losses` in `resample.py`).
- **Evolutionary search** (`evolve.py`), where more than six actions or any noise is left.  Several independent searches take turns
  with the steps below.
- **Long outages** (`outages.py`) in place of all faults and noise, after each evolutionary search that has stagnated.
- **Endings** (`resample_tail.py`), where many actions are left or noise matters: a few of the last ones, soon after the beginning.
- **A slow part** instead of noise, where more than a handful of actions is left (`denoise.py`).
- **Trouble** around the few calls that are left, where noise matters: hosts that do not hear of one, or crash meanwhile (`denoise.py`).
- **A closer look.** Noise is told as a slow disk or a slow network, or not needed at other times (`denoise.py`); only then it becomes
  single decisions ("drop n1 -> n2 at 0.204 s"), of which delta debugging leaves a few, and those become faults with names where that is
  possible. Faults strike earlier, at boundaries or at plain times, if another action can go with that. Then settings, faults, clients,
  numbers, durations and times become simpler. Where many actions are left, only noise is looked at before the first sketches.
- **One thing for another**, where more than a handful is left: damage that is counted from the end of a file, so that less may be written
  before it; one action less and another with other details or elsewhere in the order, or a fault once more for several calls
  (`swap.py`).
- **Faults far apart** (`far_apart` in `resample.py`), where more than a handful or noise is left. If delta debugging leaves a long
  schedule, they come before the evolutionary search.
- **Schedules drawn anew** from what the run tells of itself: sketches (`resample.py`), endings, and all actions but one at slightly other
  times. Where every deletion moves everything that comes after, this gets by at once where ddmin is stuck.

A step that is no improvement by itself, a schedule drawn anew for example, is a *venture*: what the passes make of it is kept if it is
smaller than what there was before.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import islice

import msgspec

from ...properties._support.gc_control import settled
from ...sim.faults import Kill, PowerLoss
from ...sim.faults.disk import Scar
from ...sim.record import Record, Strike
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Boundary, Call, Inject, Noise, Schedule
from ...sim.session import LINGER, Session, run
from ...sim.targeting import UNSYNCED
from ...sim.trace import TraceEvent
from ..calibration import Crossing, crossed
from ..generate import fault_mix
from .arming import armed_late
from .denoise import faults_for, other_moments, other_times, quiet, slow_parts, slowed, troubled
from .evolve import Population
from .idle_actions import without_idle
from .ordering import READABLE, load, noisy, size
from .outages import one_call_each, outage
from .resample import CROSSED, Blow, Clues, far_apart, losses, named_calls, probe, sketch
from .resample_tail import ending
from .runner import Spent, Trials
from .simplify import lulls, moved, pinned, renumbered, simpler_actions, time_of, variant, without_life
from .swap import exchanges, recurrences, reorderings

__all__ = ["BUDGET", "Shrinker", "Shrunk", "shrink"]

BUDGET = 10_000
"""Runs that shrinking one failure may take; commands and pytest stop sooner where these take longer than a minute."""

VARIANTS = 16
"""How many quiet variants are tried where noise seems to matter."""

ANCHORS = 4
"""How many boundaries before a strike are tried as its anchor."""

LULLS = 24
"""In how many moments between two events of its host a fault is tried."""

SEVERAL = 10
"""With how many actions it is worth to look at each in detail."""

LONG, PROBES = 40, 60
"""With more actions than this trains are tried first, and how many."""

PARTS = 8
"""The first deletions from a long schedule take at least an eighth of its actions."""

FAR_APART = 200
"""How many schedules of faults that are far apart make a step."""

TROUBLED = 300
"""How many quiet schedules, in which hosts do not hear of calls, or crash, make a step; there are three more such steps at the end."""

ENDINGS = 400
"""How many endings of a long schedule are tried, or of one in which noise matters."""

SLICE, AT_FIRST = 50, 2
"""How many endings or sketches make a step, and how many steps of endings come before a closer look; three times as many of sketches."""

FEW = 3
"""With more actions than this endings are tried as well as sketches."""

HANDFUL = 4
"""With more actions than this one thing is tried for another."""

PATIENCE = 80
"""How many sketches are tried per action that is left; three times as many if there are more than people like to read."""

STAGNATION = (100, 300, 600, 600, 600)
"""After how many candidates without progress each evolutionary search of a round ends.  The first are short, so that other steps soon
get a turn."""

OUTAGES = 200
"""How many schedules with long outages make a step."""

MOMENTS = 60
"""How many quiet schedules with other times are tried where noise seems to matter."""


class Shrunk(msgspec.Struct, frozen=True):
    """What shrinking made of a failure: the record of the smallest failing schedule, and how many runs it took.

    `before` and `decisions` say how many actions and single decisions of noise there were.

    It might have become smaller yet where it ended early: `cut_short` says that this was because its runs hang or flood, `spent` that it
    used up its runs or, if it is `late`, its time, and `stopped` that somebody asked it to stop.  Whoever goes on begins with step `next`.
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
        """How many actions are left."""
        return len(self.schedule.actions)


class Shrinker(Trials):
    """Shrinks one failing record, in at most `budget` runs (None: `BUDGET`).

    It begins with step `first`, since those before were tried in vain on this very record; they come last.

    `each` is called after every run; `stop` is asked before every run and ends the shrinking as a spent budget does.  So does `late`, which
    whoever has a clock may set: what is kept otherwise never depends on how fast the machine is.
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
        self._traced: tuple[Schedule, list[tuple[TraceEvent, Crossing]]] | None = None
        self._before = record.schedule
        self._aside: list[Record] = []
        self._first = first

    @property
    def best(self) -> Record:
        """The smallest failing record found so far, at any time."""
        return min((*self._aside, self._kept), key=lambda record: size(record.schedule, self._scenario))

    def shrink(self) -> Shrunk:
        """Run all passes until none of them makes progress, or until the budget is spent."""
        with settled():
            return self._shrink()

    def _shrink(self) -> Shrunk:
        ended = False
        place, vain, before = self._first, 0, self._kept
        try:
            self._tidy()
            if not place:
                self._probe()
            while vain < len(steps := self._steps()):
                before = self._kept
                steps[place % len(steps)]()
                vain = 0 if self._kept is not before else vain + 1
                # Until the schedule is readable, other details are not worth a new round: its searches would keep later steps waiting.
                begins = load(self._now) < load(before.schedule) or (not vain and self._readable)
                place = 0 if begins else place + 1
        except Spent:
            ended = True
        self._kept, self._aside = self.best, []
        cut_short = self._slow_left <= 0
        late = self.late()
        spent = ended and not cut_short and (self.runs >= self._budget or late)
        stopped = ended and not cut_short and not spent
        if load(self._now) < load(before.schedule):
            place = 0
        elif place == self._first and self.runs:
            place += 1  # a step that takes longer than there is time must not keep the others from being tried
        upcoming = place % len(self._steps()) if ended else 0
        actions, decisions = len(self._before.actions), len(self._before.overrides)
        return Shrunk(self._kept, self.runs, actions, cut_short, spent, stopped, late=spent and late, next=upcoming, decisions=decisions)

    def _steps(self) -> list[Callable[[], object]]:
        """What is tried on what there is, in this order, until something of it gets on."""
        steps = self._greedy_steps()
        if self._readable:
            return steps
        first, *others = (partial(self._search, number) for number in range(len(STAGNATION)))
        for number, search in enumerate(others, 1):
            steps.insert(4 * number - 1, search)  # three greedy steps between two searches
        if len(self._now.actions) > LONG:  # deleting these one by one may take all the time there is
            return [self._reduce_coarsely, self._lose, self._strike_apart, first, *steps]
        return [partial(self._reduce, thorough=False), self._lose, first, *steps]

    def _greedy_steps(self) -> list[Callable[[], object]]:
        """The steps that work on the best schedule alone."""
        endings = [partial(self._end_anew, first) for first in range(0, ENDINGS, SLICE)]
        sketches = [partial(self._sketch, first) for first in range(0, self._patience(), SLICE)]
        apart = [partial(self._strike_apart, first) for first in (0, FAR_APART)]
        closely: list[Callable[[], object]] = [self._look_closely, self._reduce, self._reorder]
        if len(self._now.actions) > SEVERAL:
            early, late = sketches[: 3 * AT_FIRST], sketches[3 * AT_FIRST :]
            steps: list[Callable[[], object]] = [self._reduce, apart[0], *endings[:AT_FIRST], self._look_at_noise, self._reduce]
            if len(self._now.actions) <= 2 * SEVERAL:
                return [*steps, *closely, *early, *endings[AT_FIRST:], *late, self._exchange]
            return [*steps, *early, *endings[AT_FIRST:], *closely, *late, self._exchange]
        if self._noisy:
            quieting: list[Callable[[], object]] = [self._strike_in_lulls, self._trouble_calls]
            if len(self._now.actions) > HANDFUL:  # every fault has lulls to try, so with many faults that step comes last
                quieting = [self._slow_a_part, self._trouble_calls, self._strike_in_lulls]
            steps = [self._reduce, *quieting, *endings[:AT_FIRST], *closely]
            more = [partial(self._trouble_calls, first) for first in range(TROUBLED, 4 * TROUBLED, TROUBLED)]
            return [*steps, *endings[AT_FIRST:], self._exchange, *sketches, *apart, *more]
        steps = [self._reduce, *closely, self._exchange, *sketches]
        if len(self._now.actions) <= HANDFUL:
            return steps
        outages = [partial(self._try_outages, first) for first in (0, OUTAGES)] if self._readable else []  # else they follow the searches
        return [*steps, *outages, apart[0]]

    def _reduce(self, *, thorough: bool = True) -> None:
        """Remove noise and actions; if `thorough`, also under other settings."""
        self._quieten()
        self._tidy()
        if thorough:
            self._soften()
            self._try_settings()
        self._delete_pinned()
        self._delete_actions()

    def _reduce_coarsely(self) -> None:
        """Remove noise, and actions in large parts only."""
        self._quieten()
        self._tidy()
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
        any(self._draw_anew(outage(clues, self._scenario, hosts, number)) for number in range(first, first + OUTAGES))

    def _evolve(self, number: int) -> None:
        """One evolutionary search, until the schedule is readable or the search stagnates."""
        crossings = [crossing for blow in self._clues().blows for crossing in blow.crossings]
        population = Population(self._kept, self._scenario, crossings, number)
        tried, vain = {repr(self._now)}, 0
        while vain < STAGNATION[number] and not self._readable:
            vain += 1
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
                vain = 0

    def _lose(self) -> None:
        """A few calls and the power loss that did harm."""
        any(map(self._draw_anew, losses(self._clues())))

    def _look_at_noise(self) -> None:
        """What noise did, while many actions are left."""
        if self._noisy and self._name_noise():
            self._strike_earlier()

    def _look_closely(self) -> None:
        """What is worth its runs only where few actions are left."""
        self._tell_noise()
        self._wait_without_idle()
        self._strike_earlier()
        self._anchor()
        self._release()
        self._simplify()
        self._retime()

    # -- steps ------------------------------------------------------------------------------------

    def _try(self, candidate: Schedule) -> bool:
        """Run a candidate if it is smaller; keep it if it fails in the same way."""
        return size(candidate, self._scenario) < size(self._now, self._scenario) and super()._try(candidate)

    def _venture(self, candidate: Schedule, *passes: Callable[[], None]) -> bool:
        """Take a step that need not be an improvement, and keep what the passes make of it if that is one."""
        before = self._kept
        if not super()._try(candidate):
            return False
        self._aside.append(before)
        try:
            for step in passes:
                step()
        finally:
            if size(self._now, self._scenario) >= size(before.schedule, self._scenario):
                self._kept = before
            self._aside.remove(before)
        return self._kept is not before

    # -- passes -----------------------------------------------------------------------------------

    def _quieten(self) -> None:
        """Less noise."""
        if not self._noisy:
            return
        calm = quiet(self._now)
        if self._try(calm) or any(self._try(variant(calm, number, self._scenario)) for number in range(VARIANTS)):
            return
        for sort in Noise.__struct_fields__:
            if getattr(self._now.noise, sort):
                self._try(self._now.replace(noise=msgspec.structs.replace(self._now.noise, **{sort: 0.0})))

    def _tidy(self) -> None:
        """Actions that did nothing, and those after the violation, go."""
        while self._try(self._now.replace(actions=without_idle(self._kept))):
            pass

    def _wait_without_idle(self) -> None:
        """An action that did nothing may still put off the calm phase; then it goes, and the schedule says when that begins."""
        actions = self._now.actions
        if len(busy := without_idle(self._kept)) < len(actions):
            self._try(self._now.replace(actions=busy, calm_at=max(round(actions[-1].at + LINGER, 6), self._now.calm_at)))

    def _soften(self) -> None:
        """Among few actions, a power loss that lost nothing becomes a kill; this is done early, in case the time runs out."""
        for place, action in enumerate(self._now.actions if len(self._now.actions) <= READABLE else ()):
            strike = self._strike(place)
            if isinstance(action, Inject) and isinstance(action.fault, PowerLoss) and strike is not None and _lost_nothing(strike):
                kill = Kill(target=action.fault.target, duration=action.fault.duration)
                self._try(self._with(place, Inject(action.at, kill, action.boundary)))

    def _try_settings(self) -> None:
        """Other settings, which may need fewer actions: a log that is cut after every second entry is soon cut."""
        if len(self._now.actions) <= HANDFUL:
            return
        for name, values in self._scenario.settings.items():
            for value in values:
                changed = self._now.replace(settings={**self._now.settings, name: value})
                self._venture(changed, self._tidy, self._delete_pinned, self._delete_actions)

    def _delete_pinned(self) -> None:
        """Arm faults only just before they strike, and delete then.

        Actions that wait for the same boundary strike at successive crossings, so that taking one out moves all later ones.  Armed
        at the time of its strike each is independent of the others.
        """
        strikes = {strike.action: strike for strike in self._kept.strikes}
        actions = tuple(pinned(action, strikes.get(place)) for place, action in enumerate(self._now.actions))
        late = self._now.replace(actions=tuple(sorted(actions, key=time_of)))
        if late == self._now or self._venture(late, self._delete_actions):
            return
        # Much can be crossed at one moment: then it matters which crossing it is.
        self._spend()
        self._venture(armed_late(self._now, self._scenario, self._kept.strikes), self._delete_actions)

    def _probe(self) -> None:
        """On a long schedule, try trains of the decisive call and delete large parts: either may save most of the work."""
        if len(self._now.actions) <= LONG:
            return
        if named_calls(self._kept):
            clues = self._clues()
            any(self._draw_anew(probe(clues, self._scenario, number)) for number in range(PROBES))
        self._delete_parts(PARTS)

    def _delete_parts(self, parts: int) -> None:
        """Delta debugging that divides the actions into about so many parts at most."""
        self._delete(self._now.actions, lambda kept: self._now.replace(actions=kept), least=max(len(self._now.actions) // parts, 2))

    def _strike_apart(self, first: int = 0) -> None:
        """Faults far apart, a slice of such schedules.  One in a hundred or so fails, and what they shrink to differs: so all are tried."""
        clues = self._clues()
        for number in range(first, first + FAR_APART * bool(clues.blows)):
            self._draw_anew(far_apart(clues, self._scenario, number))

    def _trouble_calls(self, first: int = 0) -> None:
        """What noise did by troubling some hosts around each of the few calls that are left."""
        if self._noisy:
            now, places = self._now, tuple(dict.fromkeys(crossing for _, crossing in self._crossed()))
            any(self._draw_anew(troubled(now, self._scenario, places, number)) for number in range(first, first + TROUBLED))

    def _end_anew(self, first: int = 0) -> None:
        """The last few actions, soon after the beginning, where many are left or noise seems to matter: a slice of such endings."""
        number = first
        while (len(self._now.actions) > SEVERAL or self._noisy) and number < first + SLICE:
            drawn = ending(self._kept, number)
            if self._noisy and number % 2:
                drawn = slowed(drawn, self._now, self._scenario, number)
            number = first if self._draw_anew(drawn) else number + 1

    def _patience(self) -> int:
        """How many sketches are tried on what there is."""
        left = len(self._now.actions)
        return 0 if load(self._now) <= 1 else left * (PATIENCE if left <= READABLE else 3 * PATIENCE)

    def _sketch(self, first: int = 0) -> None:
        """Small schedules drawn anew, a slice of them, until one is smaller than what there was."""
        clues, record, left = self._clues(), self._kept, len(self._now.actions)
        ways: list[Callable[[int], Schedule]] = [
            lambda number: other_moments(record.schedule, number, without=number % left),
            lambda number: sketch(clues, self._scenario, number),
            lambda number: ending(record, number),
        ][: 2 if left <= FEW else 3]
        drawn = (ways[number % len(ways)](number // len(ways)) for number in range(first, min(first + SLICE, self._patience())))
        # What fails all the more often for being large seldom becomes smaller than the few actions that there are.
        any(self._draw_anew(anew) for anew in drawn if left > FEW or len(anew.actions) <= SEVERAL)

    def _exchange(self) -> bool:
        """One thing for another, where more than a handful is left; True if that made progress."""
        if len(self._now.actions) <= HANDFUL:
            return False
        now = self._damaged_from_end()
        if self._venture(now, self._delete_pinned, self._delete_actions):
            return True
        return any(map(self._draw_anew, recurrences(now))) or any(map(self._try, exchanges(now, self._scenario)))

    def _reorder(self) -> None:
        """One action less and another one earlier or later, where few are left: each call behind the fault that it waits for, say."""
        if 2 < len(self._now.actions) <= READABLE:
            any(map(self._try, reorderings(self._now)))

    def _damaged_from_end(self) -> Schedule:
        """The schedule with places of damage counted from the end of the files, so that less may be written before."""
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
        return noisy(self._now)

    @property
    def _readable(self) -> bool:
        return len(self._now.actions) <= READABLE and not self._noisy

    def _draw_anew(self, drawn: Schedule) -> bool:
        """Keep what was drawn if it fails and becomes smaller than what there is."""
        return self._venture(drawn, self._keep_named, self._tidy, self._delete_pinned, self._delete_actions)

    def _clues(self) -> Clues:
        """What the best record tells."""
        struck = ((place, action, self._strike(place)) for place, action in enumerate(self._now.actions))
        blows = tuple(
            Blow(action, strike.hosts[0], self._crossed_before(place), _lost_nothing(strike))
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

    def _tell_noise(self) -> None:
        """Say what noise did without it: by other moments to strike, by faults with names, and only then one decision at a time."""
        if self._noisy and not self._name_noise():
            self._noise_to_overrides()

    def _slow_a_part(self) -> None:
        """Say what noise did by one slow disk or link: the cheapest way to a quiet schedule, though it adds an action."""
        any(map(self._try, slow_parts(self._now, self._scenario)))

    def _name_noise(self) -> bool:
        """Say what noise did by other moments to strike, or by faults with names; True if that is possible."""
        now = self._now
        forms = (slow_parts(now, self._scenario), other_times(now), (other_moments(now, number) for number in range(MOMENTS)))
        return any(self._try(form) for several in forms for form in several)

    def _anchor(self) -> None:
        """Let faults wait for boundaries, where that frees the run from noise or from some other action."""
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
                    if self._try(there.replace(noise=Noise(), overrides=())) if self._noisy else self._drops_one(there, place):
                        return
        if isinstance(action.fault, Kill | PowerLoss) and not self._noisy:  # what is being synced then was no boundary before the strike
            for ordinal in range(1, CROSSED + 1):
                if self._drops_one(self._with(place, Inject(early, action.fault, Boundary(action.fault.target, UNSYNCED, ordinal))), place):
                    return

    def _strike_earlier(self) -> None:
        """Let faults strike at the earliest of the last boundaries before their strike: what came in between did not matter.

        What is left to happen is then what must, so that more can be deleted.
        """
        for place in range(len(self._now.actions)):
            action = self._now.actions[place] if place < len(self._now.actions) else None
            strike = self._strike(place)
            if not isinstance(action, Inject) or action.boundary is None or strike is None:
                continue
            for crossing in reversed(self._crossed_before(place)):
                if crossing.event == action.boundary.event:
                    break
                there = Inject(action.at, action.fault, msgspec.structs.replace(action.boundary, event=crossing.event, ordinal=1))
                if action.boundary.host in (crossing.role, *strike.hosts) and self._venture(self._with(place, there), self._delete_actions):
                    break

    def _release(self) -> None:
        """Let faults strike at plain times after all, where some other action can go with the boundary."""
        for place in range(len(self._now.actions)):
            action = self._now.actions[place] if place < len(self._now.actions) else None
            strike = self._strike(place)
            if isinstance(action, Inject) and action.boundary is not None and strike is not None and len(self._now.actions) <= SEVERAL:
                fault = action.fault
                if hasattr(fault, "target"):
                    fault = msgspec.structs.replace(fault, target=strike.hosts[0])
                plain = Inject(strike.time, fault)
                freed = tuple(sorted((*self._now.actions[:place], plain, *self._now.actions[place + 1 :]), key=time_of))
                self._drops_one(self._now.replace(actions=freed), freed.index(plain))

    def _strike(self, place: int) -> Strike | None:
        """What an action did, if it struck somebody."""
        return next((s for s in self._kept.strikes if s.action == place and s.struck and s.hosts), None)

    def _crossed_before(self, place: int) -> tuple[Crossing, ...]:
        """The boundaries that the struck host crossed last before this strike, latest first."""
        strike = self._strike(place)
        if strike is None:
            return ()
        found: dict[str, Crossing] = {}
        for event, crossing in reversed(self._crossed()):
            if event.index < strike.index and event.host == strike.hosts[0] and len(found) < ANCHORS:
                found.setdefault(crossing.event, crossing)
        return tuple(found.values())

    def _crossed(self) -> list[tuple[TraceEvent, Crossing]]:
        """All boundaries that hosts cross in the run of the best schedule."""
        if self._traced is None or self._traced[0] != self._now:
            self._spend()
            trace = run(self._now, self._scenario, trace=True).trace or ()
            self._each()
            self._traced = self._now, list(crossed(trace, self._scenario))
        return self._traced[1]

    def _ordinal(self, place: int, crossing: Crossing, since: float) -> int:
        """How many boundaries of this kind the struck host had crossed since then when the fault struck."""
        strike = self._strike(place)
        assert strike is not None
        assert self._traced is not None
        alike = (event for event, other in self._traced[1] if event.host == strike.hosts[0] and other.event == crossing.event)
        return max(sum(event.time >= since and event.index < strike.index for event in alike), 1)

    def _drops_one(self, candidate: Schedule, place: int) -> bool:
        """Accept the candidate if some other action can go with it."""
        actions = candidate.actions
        for other in range(len(actions) - 1):
            gone = other if other < place else other + 1
            if self._try(candidate.replace(actions=actions[:gone] + actions[gone + 1 :])):
                return True
        return False

    def _noise_to_overrides(self) -> None:
        """Say what the noise did, one decision at a time, and switch the noise off."""
        if not self._now.noise:
            self._delete_overrides()
            self._delete_lives()
            self._name_decisions()
            return
        self._spend()
        kept = run(self._now, self._scenario, keep_noise=True).noise
        self._each()
        self._venture(self._now.replace(noise=Noise(), overrides=kept), self._delete_overrides, self._delete_lives, self._name_decisions)

    def _delete_overrides(self) -> None:
        self._delete(self._now.overrides, lambda kept: self._now.replace(overrides=kept))

    def _name_decisions(self) -> None:
        """Say what single decisions of noise did by faults with names, where few of them are left."""
        if len(self._now.overrides) > SEVERAL:
            return
        for decision in reversed(self._now.overrides):
            others = tuple(other for other in self._now.overrides if other != decision)
            for fault in faults_for(decision, self._now, self._scenario):
                actions = tuple(sorted((*self._now.actions, fault), key=time_of))
                if self._try(self._now.replace(overrides=others, actions=actions)):
                    break

    def _delete_lives(self) -> None:
        """Drop stops of hosts to which noise did something later on."""
        for place in reversed(range(len(self._now.actions))):
            strike = self._strike(place)
            if strike is not None and self._now.overrides:
                self._try(without_life(self._now, place, self._kept.strikes))

    def _strike_in_lulls(self) -> None:
        """Without noise the moment for a fault is another: it may lie between two things that its host does, where there is no boundary."""
        if not self._noisy or len(self._now.actions) > SEVERAL:
            return
        actions = self._now.actions
        for place, action in enumerate(actions):
            strike = self._strike(place)
            if strike is None or not isinstance(action, Inject):
                continue
            calm = quiet(self._now).replace(actions=(*actions[:place], *actions[place + 1 :]))
            self._spend()
            trace = run(calm, self._scenario, trace=True).trace or ()
            self._each()
            since = max((one.at for one in calm.actions[:place]), default=0.0)
            fault = action.fault
            if hasattr(fault, "target"):
                fault = msgspec.structs.replace(fault, target=strike.hosts[0])
            for lull in islice(lulls(trace, strike.hosts[0], since), LULLS):
                if self._try(calm.replace(actions=tuple(sorted((*calm.actions, Inject(lull, fault)), key=time_of)))):
                    return

    def _simplify(self) -> None:
        """Simpler settings, then each action as simple as it can be."""
        self._try(self._now.replace(calm_at=0.0))
        for name, values in self._scenario.settings.items():
            self._try(self._now.replace(settings={**self._now.settings, name: values[0]}))
        for place in range(len(self._now.actions)):
            for simpler in simpler_actions(self._now.actions[place]):
                if self._try(self._with(place, simpler)):
                    break
        self._merge_clients()
        self._try(renumbered(self._now, self._scenario))

    def _with(self, place: int, action: Action) -> Schedule:
        actions = list(self._now.actions)
        actions[place] = action
        return self._now.replace(actions=tuple(actions))

    def _merge_clients(self) -> None:
        """Fewer clients: rename the last in use to the first."""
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
        """Earlier and rounder times."""
        actions = self._now.actions
        if not actions:
            return
        for step in (0.1, 0.05):
            even = tuple(moved(a, round(step * (place + 1), 3)) for place, a in enumerate(actions))
            if even == actions or self._try(self._now.replace(actions=even)):
                return
        for start in (0.0, 1.0):  # in one go, since a time in between may have more digits, which is no improvement
            earlier = tuple(moved(a, round(a.at - actions[0].at + start, 4)) for a in actions)
            if start < actions[0].at and self._try(self._now.replace(actions=earlier)):
                break
        for digits in (0, 1, 2, 3):
            rounded = tuple(sorted((moved(a, round(a.at, digits)) for a in self._now.actions), key=time_of))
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
            earlier = tuple(a if i < place else moved(a, round(max(a.at - shift, before), 4)) for i, a in enumerate(actions))
            if self._try(self._now.replace(actions=earlier)):
                return

    def _try_at(self, place: int, at: float) -> bool:
        actions = self._now.actions
        low = actions[place - 1].at if place else 0.0
        high = actions[place + 1].at if place + 1 < len(actions) else at
        return low <= at <= high and self._try(self._with(place, moved(actions[place], at)))


def _lost_nothing(strike: Strike) -> bool:
    """Whether a fault took nothing from a disk."""
    return "units not yet synced" not in strike.detail or " of 0 units" in strike.detail


def shrink(scenario: type[Scenario], record: Record, *, budget: int | None = None) -> Shrunk:
    """Shrink a failing record; see the module docstring."""
    return Shrinker(scenario, record, budget=budget).shrink()
