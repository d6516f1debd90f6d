"""Resampling: draw new, small schedules from the clues in a failing run, for the search in `evolve.py`.

Most bugs need only a few actions (the small-scope hypothesis).  But in a long run, deleting an irrelevant action shifts the timing of
everything after it, and the failure disappears.  So the shrinker also builds small schedules from the calls that the evidence names, the
situations in which faults fired, and the scenario's fault kinds.  The templates are:

- `train`: one or two faults, some of the named calls, and then the decisive call repeated `TRAIN` times by all clients.  A wrong response
  may be visible only briefly, or only to one client.  A variant alternates the decisive call with a fault.
- `one`: a single fault, in a situation in which a fault of its kind fired
- `again`: such a fault several times, and possibly a different one last
- `burst`: up to ten calls, with one or two faults among them
- `apart`: several faults with time to recover between them, while the named calls continue

A resampled schedule may have more actions than the current one, because irrelevant calls are easy to delete afterwards.  It is short in
virtual time, so hundreds of them cost as much as a few runs of the original.
"""

from collections.abc import Sequence
from random import Random

import msgspec

from ...sim.fault import AT_ONCE, Fault, draw_from_mix, vary_fault
from ...sim.faults import Kill, PowerLoss
from ...sim.noise import keyed_integer
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Boundary, Call, Inject, Noise, Schedule
from ...sim.workload.shared_arguments import share_arguments
from ..calibration import InjectionPoint
from .simplify import move_action, time_of, without_repeats

__all__ = [
    "CROSSED",
    "FEW",
    "TRAIN",
    "Clues",
    "InjectedFault",
    "assign_times",
    "draw_from_template",
    "in_situation",
    "named_calls",
    "resample_schedule",
    "retarget",
]

TRAIN, VOLLEY, BURST = 60, 20, 10
"""The number of repeated calls in the `train` template and in its alternating variant, and the maximum number of calls in a `burst`."""

CROSSED = 4
"""The number of boundaries with unsynced data that are tried as injection points within one call."""

FAULTS_APART = 3, 7
"""The minimum and maximum number of faults in the `apart` template."""

FARTHEST, EVERY = 2.0, 0.3
"""In the `apart` template: the longest gap between two faults, and the gap between two calls, in virtual seconds."""

LASTING = (AT_ONCE, 0.3, 1.0, 2.0)
"""The possible fault durations in the `apart` template, in virtual seconds."""

FEW, SEVERAL = 2, 6
"""The action counts up to which only a single fault is drawn, and up to which repeated faults are not."""

REORDERING_NOISE = Noise(latency=5.0, duplicate=0.1, reorder=0.3)
"""Noise that delays, duplicates and reorders messages."""


class InjectedFault(msgspec.Struct, frozen=True):
    """A fault that was injected, the host that it hit, and that host's most recent injection points, latest first."""

    action: Inject
    host: str
    points: tuple[InjectionPoint, ...]


class Clues(msgspec.Struct, frozen=True):
    """The facts about a failing run that guide resampling.

    Attributes:
        schedule: The failing schedule.
        named: The calls that the evidence names, with the decisive call last.
        injected: The faults that were injected, in order.
        calls: All calls of the schedule.
        seed: The seed for drawing candidates.
    """

    schedule: Schedule
    named: tuple[Call, ...]
    injected: tuple[InjectedFault, ...]
    calls: tuple[Call, ...]
    seed: int

    def situations(self) -> tuple[Inject, ...]:
        """Return each injected fault aimed at each injection point that preceded it, latest first and without duplicates."""
        found: dict[tuple[object, ...], Inject] = {}
        for injection in reversed(self.injected):
            for point in injection.points:
                there = in_situation(injection, point)
                found.setdefault((type(there.fault), there.boundary), there)
        return tuple(found.values())


def in_situation(injection: InjectedFault, point: InjectionPoint) -> Inject:
    """Return the fault aimed at the next hit of `point`.  The target is the point's role, or the original host if it had no role."""
    actor = point.role or injection.host
    return Inject(injection.action.at, retarget(injection.action.fault, actor), Boundary(actor, point.event, phase=point.phase))


def retarget(fault: Fault, target: str) -> Fault:
    """Return the fault aimed at `target`, or unchanged if it has no target."""
    return vary_fault(fault, target=target) if hasattr(fault, "target") else fault


def named_calls(record: Record) -> tuple[Call, ...]:
    """Return the calls that the failure's evidence names, with the decisive call last."""
    evidence = record.failure.evidence if record.failure is not None else None
    found: list[Call] = []
    for number in evidence.operations if evidence is not None else ():
        operation = record.history.operation(number)
        # After an operation with an unknown outcome, client "c1" continues as process "c1.2".
        wanted = operation.process.partition(".")[0], operation.function
        calls = [action for action in record.schedule.actions if isinstance(action, Call) and action.at <= operation.invoked_at]
        call = next((call for call in reversed(calls) if (call.client, call.operation) == wanted), None)
        if call is not None and call not in found:
            found.append(call)
    return tuple(found)


def resample_schedule(clues: Clues, scenario: type[Scenario], number: int) -> Schedule:
    """Return resampled schedule `number`.  The choice of template depends on the available clues and on the number of actions left."""
    count = len(clues.schedule.actions)
    templates = ["one"] if clues.injected else []
    if count > FEW or not templates:
        templates += ["train", "train", "burst"] if clues.named else ["burst"]
    if count > SEVERAL and clues.injected:
        templates += ["again", "apart"]
    return draw_from_template(clues, scenario, number, templates[number % len(templates)])


def draw_from_template(clues: Clues, scenario: type[Scenario], number: int, template: str) -> Schedule:
    """Return candidate `number` of a template.  `train` needs a named call; `one`, `again` and `apart` need an injected fault."""
    random = Random(keyed_integer(clues.seed, template, number))
    draw = _Resampler(clues, scenario, random)
    templates = {method.__name__: method for method in (draw.train, draw.one, draw.again, draw.burst, draw.apart)}
    actions = templates[template]()
    settings = clues.schedule.settings
    if random.random() < (0.5 if template in ("train", "burst") else 0.2):
        settings = {name: random.choice(list(values)) for name, values in scenario.settings.items()}
    noise = clues.schedule.noise
    if noise:
        noise = random.choice([noise, noise, REORDERING_NOISE, Noise(), Noise(), Noise()])
    distinct = without_repeats(actions, scenario.mutant(clues.schedule.mutant))
    return clues.schedule.replace(seed=number, settings=settings, noise=noise, overrides=(), actions=distinct)


class _Resampler:
    """The random state and the templates for drawing one resampled schedule."""

    def __init__(self, clues: Clues, scenario: type[Scenario], random: Random) -> None:
        self._clues = clues
        self._random = random
        self._situations = clues.situations()
        self._clients = scenario.client_names()
        self._kinds = list(scenario.faults)
        self._cast = scenario.cast()
        self._programs = scenario.hosts
        self._operations = scenario.mutant(clues.schedule.mutant).operations()

    # -- templates --------------------------------------------------------------------------------

    def train(self) -> list[Action]:
        random = self._random
        *others, decisive = self._clues.named
        size = random.choice([1, 2, len(others), len(others)])
        body: list[Action] = [self._with_random_client(call) for call in random.sample(others, min(size, len(others)))]
        for fault in self._draw_faults(random.choice([1, 1, 1, 2]), 0.8):
            body.insert(0 if random.random() < 0.6 else random.randrange(len(body) + 1), fault)
        if random.random() < 0.3:
            return self._alternate_with_fault(decisive)
        # Usually wait a little, because a system that has just started has no leader to target.
        timed = assign_times(body, random.choice([0.0, 0.4, 0.4, 0.4, 1.0]), self._random)
        first, spacing = random.choice([0.0, 0.0, -0.3]) + (timed[-1].at if timed else 0.0), random.choice([0.01, 0.02, 0.03])
        for place in range(TRAIN):
            at = round(max(first, 0.0) + place * spacing, 3)
            timed.append(msgspec.structs.replace(decisive, at=at, client=self._clients[place % len(self._clients)]))
        return sorted(timed, key=time_of)

    def _alternate_with_fault(self, decisive: Call) -> list[Action]:
        """Alternate the decisive call with a fault, so that each repetition has a chance to hit the race."""
        random = self._random
        (fault,) = self._draw_faults(1, 0.3) or (None,)
        gap = random.choice([0.05, 0.2])
        timed: list[Action] = []
        for place in range(VOLLEY):
            at = 0.4 + place * gap
            call = msgspec.structs.replace(decisive, at=round(at, 3), client=self._clients[place % len(self._clients)])
            timed += [call] if fault is None else [call, move_action(fault, round(at + random.uniform(0.0, gap), 3))]
        return timed

    def one(self) -> list[Action]:
        return assign_times([self._draw_aimed_fault()], self._draw_start(), self._random)

    def again(self) -> list[Action]:
        times = self._random.choice([2, 3, 3, 4])
        last = [self._draw_aimed_fault()] if self._random.random() < 0.7 else []
        return assign_times([self._draw_aimed_fault()] * (times - len(last)) + last, self._draw_start(), self._random)

    def burst(self) -> list[Action]:
        random = self._random
        calls = self._clues.named or self._clues.calls
        size = min(random.choice([1, BURST // 2, BURST]), len(calls))
        body: list[Action] = [self._with_random_client(call) for call in random.sample(calls, size)]
        for fault in self._draw_faults(random.choice([1, 1, 2]), 0.5):
            body.insert(random.randrange(len(body) + 1), fault)
        return assign_times(body, random.choice([0.0, 0.4]), self._random)

    def apart(self) -> list[Action]:
        """Draw widely spaced faults.  Each pair of fault kind and target program is equally likely, however often it occurred.

        Among seventy kills, the two that hit a lock service may be the ones that matter.
        """
        random = self._random
        kinds: dict[tuple[type[Fault], int], list[InjectedFault]] = {}
        programs = list(self._programs.values())
        for injection in self._clues.injected:
            program = self._programs.get(injection.host)
            kinds.setdefault((type(injection.action.fault), programs.index(program) if program in programs else -1), []).append(injection)
        at = random.uniform(0.2, 0.6)
        timed: list[Action] = []
        for _ in range(random.randint(*FAULTS_APART)):
            injections = random.choice(list(kinds.values()))
            injection = random.choice(injections)
            roles = [point.role for injection in injections for point in injection.points[:1] if point.role]
            target = random.choice(roles) if roles and random.random() < 0.6 else injection.host
            fault = injection.action.fault
            if self._kinds and random.random() < 0.4:
                fault = draw_from_mix(random.choice(self._kinds), random, self._cast)
                target = getattr(fault, "target", target)
            duration = random.choice(LASTING) if fault.duration else 0.0
            timed.append(Inject(round(at, 3), vary_fault(retarget(fault, target), duration=duration)))
            at += random.uniform(0.1, FARTHEST)
        calls = self._related_calls()
        for place in range(int(at / EVERY) * bool(calls)):
            client = self._clients[place % len(self._clients)]  # rotate, because a blocked client skips its calls
            timed.append(msgspec.structs.replace(random.choice(calls), at=round(EVERY * (place + 1), 3), client=client))
        return sorted(timed, key=time_of)

    def _related_calls(self) -> list[Call]:
        """Return one call of each relevant operation, with the arguments of the last call wherever its sources allow them."""
        calls = self._clues.named or self._clues.calls
        alike: dict[str, Call] = {}
        for call in calls:
            same = {**call.arguments, **share_arguments(self._operations, calls[-1], self._operations[call.operation])}
            alike[call.operation] = msgspec.structs.replace(call, arguments=same)
        return list(alike.values())

    # -- helpers ----------------------------------------------------------------------------------

    def _draw_start(self) -> float:
        """Draw a start time.  It is usually 0, because some injection points are reached only during startup."""
        return 0.0 if self._random.random() < 0.9 else 0.4

    def _with_random_client(self, call: Call) -> Call:
        return msgspec.structs.replace(call, client=self._random.choice(self._clients))

    def _draw_injected_fault(self) -> InjectedFault:
        """Draw one of the injected faults, preferring recent ones."""
        injections = self._clues.injected
        return injections[-1 - min(int(self._random.expovariate(0.3)), len(injections) - 1)]

    def _draw_aimed_fault(self) -> Inject:
        """Draw a fault aimed at a recent injection point.  Half of the draws ignore duplicates, and the other half favour frequent points."""
        random = self._random
        there = self._situations
        if there and random.random() < 0.5:
            return self._redraw_duration(there[min(int(random.expovariate(0.3)), len(there) - 1)])
        injection = self._draw_injected_fault()
        if not injection.points:
            return self._redraw_duration(injection.action)
        return self._redraw_duration(
            in_situation(injection, injection.points[min(int(random.expovariate(0.7)), len(injection.points) - 1)])
        )

    def _draw_faults(self, count: int, fresh: float) -> list[Inject]:
        """Draw `count` faults, or none if there are no fault kinds to draw from."""
        return [self._draw_fault(fresh) for _ in range(count)] if self._kinds or self._clues.injected else []

    def _draw_fault(self, fresh: float) -> Inject:
        """Draw a new fault with probability `fresh`, usually aimed at the first role.  Otherwise reuse a fault of the failing run."""
        random = self._random
        if self._clues.injected and (random.random() >= fresh or not self._kinds):
            return self._draw_aimed_fault() if random.random() < 0.5 else self._redraw_duration(self._draw_injected_fault().action)
        fault = draw_from_mix(random.choice(self._kinds), random, self._cast)
        if self._cast.roles and random.random() < 0.6:
            fault = retarget(fault, self._cast.roles[0])
        return self._redraw_duration(Inject(0.0, fault), 1.0)

    def _redraw_duration(self, action: Inject, likely: float = 0.7) -> Inject:
        """Redraw the fault's duration with probability `likely`.  A longer fault leaves more time for the bug to occur."""
        random = self._random
        if random.random() >= likely:
            return action
        durations = [AT_ONCE, AT_ONCE, 0.1, 1.0] if isinstance(action.fault, Kill | PowerLoss) else [0.3, 1.0, 2.0, 2.0]
        return msgspec.structs.replace(action, fault=vary_fault(action.fault, duration=random.choice(durations)))


def assign_times(actions: Sequence[Action], first: float, random: Random) -> list[Action]:
    """Give the actions new times in order, starting at `first`, with random gaps from a millisecond to a second."""
    at, longest = first, random.choice([10.0, 100.0, 1000.0])
    timed: list[Action] = []
    for action in actions:
        timed.append(move_action(action, round(at, 3)))
        at += 0.001 * longest ** random.random()
    return timed
