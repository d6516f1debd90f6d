"""Random edits of a failing schedule, for the evolutionary search in `evolve.py`.

A mutation is a few edits in a row.  *Reductions* remove actions, time or noise.  *Variations* remove nothing: they aim a fault differently,
add a call, or change a duration, an argument or the seed.  A reduction often keeps the failure only together with a variation, because the
removed action decided which host leads or when a host restarts.

These functions only propose candidates.  The shrinker runs them.
"""

from collections.abc import Callable, Sequence
from random import Random

from msgspec.structs import replace

from ...properties.history import Value
from ...sim.fault import ANY, AT_ONCE, draw_from_mix, vary_fault
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.scenario.unique_values import count_unused
from ...sim.schedule import Action, Boundary, Call, Inject, Noise, Schedule
from ...sim.workload.shared_arguments import share_arguments
from ..calibration import InjectionPoint, choose, log_uniform
from ..generate import fault_mix
from ..inspection.arguments import draw_value
from .denoise import shift_all_actions, slow_faults, without_noise
from .idle_actions import without_idle
from .ordering import READABLE, has_noise
from .resample import assign_times
from .simplify import arm_at_injection, move_action, time_of, without_repeats
from .swap import redraw_action

__all__ = ["mutate_schedule", "mutate_without_noise", "other_calls", "retime", "tail"]

TAIL = 8
"""The maximum number of actions that `tail` keeps."""

REPEATS = 6
"""The number of copies that `repeat_call` adds."""

LONGEST = 2.0
"""The maximum duration of a changed fault in virtual seconds, as in the bundled fault mixes."""


def mutate_schedule(record: Record, scenario: type[Scenario], points: Sequence[InjectionPoint], random: Random) -> Schedule:
    """Return the schedule of a failing run after a few random edits.  `points` are the boundaries to which faults may be moved."""
    editor = _Editor(record, scenario, points, random)
    reductions = [editor.delete, editor.delete, editor.cut, editor.close_gap, *[editor.lower_noise] * has_noise(record.schedule)]
    chosen = random.choices(reductions, k=random.choice([0, 1, 1, 1, 1, 2]))
    for reduce in chosen:
        reduce()
    return editor.varied(least=0 if chosen else 1)


def tail(record: Record, scenario: type[Scenario], points: Sequence[InjectionPoint], random: Random) -> Schedule:
    """Return a mutation that keeps only the last few actions and moves them to the start of the run."""
    editor = _Editor(record, scenario, points, random)
    editor.keep_tail()
    if random.random() < 0.5:
        editor.replace_noise()
    return editor.varied()


def mutate_without_noise(record: Record, scenario: type[Scenario], points: Sequence[InjectionPoint], random: Random) -> Schedule:
    """Return a mutation in which explicit faults replace all noise."""
    editor = _Editor(record, scenario, points, random)
    if random.random() < 0.5:
        editor.close_gap()
    editor.replace_noise()
    if random.random() < 0.5:
        editor.repeat_call()
    return editor.varied()


def other_calls(record: Record, scenario: type[Scenario], points: Sequence[InjectionPoint], random: Random) -> Schedule:
    """Return a mutation in which new calls replace some old ones.  For example, one flush may replace many writes."""
    editor = _Editor(record, scenario, points, random)
    editor.thin_calls()
    for _ in range(random.choice([1, 1, 2, 3])):
        editor.insert_call()
    return editor.varied()


def retime(record: Record, scenario: type[Scenario], points: Sequence[InjectionPoint], random: Random) -> Schedule:
    """Return a mutation without noise that lacks one action.  The others move slightly or get new gaps, and a fault may get a new point."""
    schedule = record.schedule
    fewer = shift_all_actions(schedule, random.getrandbits(32), without=random.randrange(len(schedule.actions) or 1))
    if random.random() < 0.3:
        return fewer
    actions = assign_times(fewer.actions, random.choice([0.0, 0.0, 0.0, 0.4]), random)
    editor = _Editor(replace(record, schedule=fewer), scenario, points, random, actions)
    for _ in range(random.choice([0, 1, 1, 2])):
        editor.change_boundary()
    return editor.build()


class _Editor:
    """A schedule that is being mutated.  An edit that does not apply does nothing."""

    def __init__(
        self,
        record: Record,
        scenario: type[Scenario],
        points: Sequence[InjectionPoint],
        random: Random,
        actions: list[Action] | None = None,
    ) -> None:
        self._scenario = scenario
        self._with_mutant = scenario.mutant(record.schedule.mutant)
        self._points = points
        self._random = random
        self._header = record.schedule
        self._actions = list(without_idle(record)) if actions is None else actions
        if actions is None and random.random() < 0.5:
            # Arm each fault at the time when it fired, so that deleting an earlier fault does not move it.
            late = [arm_at_injection(record.schedule.actions[strike.action], strike) for strike in record.strikes if strike.struck]
            self._actions = sorted([*(action for action in self._actions if isinstance(action, Call)), *late], key=time_of)

    def varied(self, *, least: int = 0) -> Schedule:
        """Apply up to three variations, and return the schedule."""
        variations = [
            self.reseed, self.shift, self.change_duration, self.change_boundary, self.change_target, self.change_host,
            self.change_details, self.change_kind, self.change_setting, self.arm_early,
        ]  # fmt: skip
        for vary in self._random.choices(variations, k=max(self._random.choice([0, 1, 1, 2, 3]), least)):
            vary()
        return self.build()

    def build(self) -> Schedule:
        """Return the schedule as it is now."""
        return self._header.replace(actions=without_repeats(sorted(self._actions, key=time_of), self._with_mutant))

    # -- reductions -------------------------------------------------------------------------------

    def delete(self) -> None:
        """Remove adjacent actions; the others keep their times."""
        del self._actions[self._draw_span()]

    def cut(self) -> None:
        """Remove adjacent actions and the time that they took."""
        span = self._draw_span()
        if span.stop < len(self._actions):
            self._move_from(span.stop, self._actions[span.start].at)
        del self._actions[span]

    def thin_calls(self) -> None:
        """Remove randomly chosen calls: one to three of them, or all but two to five."""
        random = self._random
        calls = [action for action in self._actions if isinstance(action, Call)]
        count = random.choice([1, 2, 3, max(len(calls) - random.randint(2, READABLE - 1), 1)])
        for call in random.sample(calls, min(count, len(calls))):
            self._actions.remove(call)

    def keep_tail(self) -> None:
        """Keep only the last actions, at the start of the run."""
        random = self._random
        del self._actions[: -int(log_uniform(random, 2, TAIL + 1))]
        self._move_from(0, random.choice([0.0, random.uniform(0.0, 1.0)]))
        self.reseed()

    def close_gap(self) -> None:
        """Shorten the wait before an action, long waits more often."""
        times = [0.0, *map(time_of, self._actions)]
        gaps = [max(times[place + 1] - times[place], 0.0) for place in range(len(self._actions))]
        if any(gaps):
            (place,) = self._random.choices(range(len(gaps)), gaps)
            self._move_from(place, times[place] + gaps[place] * self._random.random() ** 2)

    def lower_noise(self) -> None:
        """Halve one sort of noise or switch it off, or drop one decision."""
        header, random = self._header, self._random
        if header.noise:
            sort = random.choice([sort for sort in Noise.__struct_fields__ if getattr(header.noise, sort)])
            amount = round(getattr(header.noise, sort) * random.choice([0.0, 0.0, 0.5]), 4)
            self._header = header.replace(noise=replace(header.noise, **{sort: amount}))
        elif header.overrides:
            gone = random.choice(header.overrides)
            self._header = header.replace(overrides=tuple(one for one in header.overrides if one != gone))

    def replace_noise(self) -> None:
        """Switch all noise off, and add up to two named faults that do something similar."""
        random, faults = self._random, list(slow_faults(self._header, self._scenario))
        self._header = without_noise(self._header)
        kinds = sorted({fault.kind() for fault in faults})
        times = [*map(time_of, self._actions)] or [0.0]
        for kind in random.choices(kinds, k=random.choice([0, 1, 1, 1, 2])) if kinds else ():
            fault = random.choice([fault for fault in faults if fault.kind() == kind])
            seconds = round(log_uniform(random, 0.01, LONGEST), 2)
            at = max(round(random.choice(times) - seconds * random.uniform(-0.5, 1.0), 3), 0.0)
            self._actions.insert(0, random.choice([Inject(times[0], fault), Inject(at, vary_fault(fault, duration=seconds))]))
        self._actions.sort(key=time_of)

    # -- variations -------------------------------------------------------------------------------

    def reseed(self) -> None:
        self._header = self._header.replace(seed=self._random.getrandbits(32))

    def shift(self) -> None:
        """Move one action in time, alone or with all later ones."""
        if self._actions:
            random = self._random
            place = random.randrange(len(self._actions))
            at = self._actions[place].at + random.choice([-1, 1]) * log_uniform(random, 0.003, 0.5)
            self._move_from(place, at, random.choice([place + 1, None]))

    def insert_call(self) -> None:
        """Insert a call of a random operation.  Its arguments usually repeat values from earlier calls."""
        random = self._random
        specs = [spec for spec in self._with_mutant.operations().values() if spec.weight > 0]
        if not specs or not self._actions:
            return
        spec, place = random.choice(specs), random.randint(1, len(self._actions))
        operations = self._with_mutant.operations()
        earlier = [share_arguments(operations, action, spec) for action in self._actions[:place] if isinstance(action, Call)]
        unused = count_unused(operations, self._actions)

        def argument(name: str, description: object) -> Value:
            used = [one[name] for one in earlier if name in one]
            return random.choice(used) if used and random.random() < 0.8 else draw_value(random, description, unused)

        arguments = {name: argument(name, description) for name, description in spec.arguments.items()}
        at = round(self._actions[place - 1].at + log_uniform(random, 0.005, 0.1), 3)
        self._actions.insert(place, Call(at, random.choice(self._scenario.client_names()), spec.name, arguments))
        self._actions.sort(key=time_of)

    def repeat_call(self) -> None:
        """Repeat the last call around its time, from each client in turn, because a wrong response may be visible only briefly."""
        last = next((action for action in reversed(self._actions) if isinstance(action, Call)), None)
        if last is not None:
            gap, clients = log_uniform(self._random, 0.01, 0.2), self._scenario.client_names()
            for number in range(REPEATS):
                at = max(round(last.at + gap * (number - 1.5), 3), 0.0)
                self._actions.append(replace(last, at=at, client=clients[number % len(clients)]))
            self._actions.sort(key=time_of)

    def change_duration(self) -> None:
        def change(action: Inject) -> Inject:
            doubled = min(round(2 * action.fault.duration, 4), LONGEST)
            seconds = self._random.choice([AT_ONCE, doubled, round(log_uniform(self._random, 0.05, LONGEST), 2)])
            return replace(action, fault=vary_fault(action.fault, duration=seconds))

        self._change_fault(change)

    def change_boundary(self) -> None:
        """Move one fault to another injection point, and aim it at the host that reaches that point."""

        def change(action: Inject) -> Inject:
            target = getattr(action.fault, "target", None)
            if not self._is_movable(action) or not self._points:
                return action
            point = choose(self._random, [one for one in self._points if one.role == target] or self._points)
            actor = point.role or ANY
            return Inject(action.at, vary_fault(action.fault, target=actor), Boundary(actor, point.event))

        self._change_fault(change)

    def change_target(self) -> None:
        target = self._random.choice([*self._scenario.roles[:1], *self._scenario.hosts])
        self._change_fault(lambda action: self._retarget(action, target))

    def change_host(self) -> None:
        """Aim all faults of one host at another host or at a role."""
        old = self._random.choice(list(self._scenario.hosts))
        new = self._random.choice([*self._scenario.roles[:1], *self._scenario.hosts])
        for place, action in enumerate(self._actions):
            if isinstance(action, Inject) and getattr(action.fault, "target", None) == old:
                self._actions[place] = self._retarget(action, new)

    def change_details(self) -> None:
        """Draw the arguments of some calls and the parameters of some faults again."""
        for place, action in enumerate(self._actions):
            if self._random.random() < (0.2 if isinstance(action, Call) else 0.7):
                self._actions[place] = redraw_action(action, self._header, self._scenario, self._random, largest=False)

    def change_kind(self) -> None:
        """Replace a fault by one of another kind that the scenario allows."""
        if kinds := fault_mix(self._scenario, self._header.mutant):
            fault = draw_from_mix(self._random.choice(kinds), self._random, self._scenario.cast())
            self._change_fault(lambda action: Inject(action.at, fault))

    def change_setting(self) -> None:
        settings = self._header.settings
        choices = [(name, value) for name, values in self._scenario.settings.items() for value in values if value != settings.get(name)]
        if choices:
            name, value = self._random.choice(choices)
            self._header = self._header.replace(settings={**settings, name: value})

    def arm_early(self) -> None:
        """Arm each fault that waits for a boundary together with the action before it, so that its time no longer matters."""
        for place, action in enumerate(self._actions):
            if isinstance(action, Inject) and action.boundary is not None:
                self._actions[place] = move_action(action, self._actions[place - 1].at if place else 0.0)

    # -- helpers ----------------------------------------------------------------------------------

    def _draw_span(self) -> slice:
        """Draw a slice of adjacent actions.  Short slices are likelier, and the longest covers about half of the actions."""
        count = len(self._actions)
        length = int(log_uniform(self._random, 1, count / 2 + 1))
        start = self._random.randint(0, max(count - length, 0))
        return slice(start, start + length)

    def _move_from(self, first: int, at: float, end: int | None = None) -> None:
        """Move the actions from `first` up to `end` together, so that they begin at `at` (virtual seconds)."""
        some = self._actions[first:end]
        self._actions[first:end] = [move_action(action, max(round(action.at - some[0].at + at, 4), 0.0)) for action in some]

    def _change_fault(self, change: Callable[[Inject], Action]) -> None:
        faults = [(place, action) for place, action in enumerate(self._actions) if isinstance(action, Inject)]
        if faults:
            place, action = self._random.choice(faults)
            self._actions[place] = change(action)

    def _is_movable(self, action: Inject) -> bool:
        """Return True if the fault targets a single host of the system, so that its target can be changed."""
        return getattr(action.fault, "target", None) in (ANY, *self._scenario.hosts, *self._scenario.roles)

    def _retarget(self, action: Inject, target: str) -> Inject:
        if not self._is_movable(action):
            return action
        boundary = None if action.boundary is None else replace(action.boundary, host=target)
        return Inject(action.at, vary_fault(action.fault, target=target), boundary)
