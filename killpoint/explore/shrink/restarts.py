"""Random restarts: short, new schedules without noise, for the evolutionary search in `evolve.py`.

A mutation stays close to its parent, so it cannot escape a failure that rests on a chain of coincidences.  A random restart looks for
another way to the same failure.  It keeps the fault budget and usually the settings of the failing run, and at most a few of its actions.

Each function takes the parent's record, the scenario, the boundaries to which faults may be moved, and a random generator.  It returns a
candidate for the shrinker to run.
"""

from collections.abc import Sequence
from random import Random

from msgspec.structs import replace

from ...sim.fault import ANY, AT_ONCE, Fault, draw_from_mix, vary_fault
from ...sim.noise import keyed_integer
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Boundary, Call, Inject, Schedule
from ..calibration import InjectionPoint, log_uniform
from ..generate import apply_nemesis, calibrate, draw_argument, draw_schedule, fault_mix
from ..nemeses.bridge_restart import bridge_restart
from ..nemeses.context import Context
from ..nemeses.default import UNALLOTTED, add_backgrounds
from ..nemeses.double_crash import CRASHES
from ..nemeses.kinds import with_tag
from ..nemeses.leader_churn import prefer_killpoints
from ..nemeses.quorum_contention import CONTENTION
from .denoise import without_noise
from .idle_actions import without_idle
from .mutations import mutate_schedule
from .ordering import READABLE
from .resample import named_calls
from .simplify import time_of

__all__ = [
    "generate_contention",
    "generate_contention_prefix",
    "generate_prefix",
    "has_quorum_contention",
    "leader_crashes",
    "one_round",
    "quick_failovers",
]

PREFIX = 20
"""The number of actions that a random restart takes from a generated schedule."""


def generate_prefix(record: Record, scenario: type[Scenario], _points: Sequence[InjectionPoint], random: Random) -> Schedule:
    """Return the first actions of a newly generated schedule."""
    fresh = draw_schedule(calibrate(scenario), random.getrandbits(32), 0, mutant=record.schedule.mutant).schedule
    return without_noise(record.schedule).replace(seed=fresh.seed, actions=fresh.actions[:PREFIX])


def has_quorum_contention(scenario: type[Scenario]) -> bool:
    """Return True if clients can contend for quorums: a majority leaves a host out, and no leader orders their requests."""
    return scenario._kp_draws_calls() and scenario.clients > 1 and len(scenario.hosts) > 2 and calibrate(scenario).failover is None


def generate_contention(scenario: type[Scenario], seed: int, *, mutant: str | None = None, bridged: bool = False) -> Schedule:
    """Return a schedule with partial broadcasts, usually from `quorum-contention`.  If `bridged`, prefer `bridge-restart`."""
    random = Random(keyed_integer(seed, "contended"))
    mix = fault_mix(scenario, mutant)
    bridged = bridged and "partition" in mix.names() and bool(with_tag(mix, scenario.cast(), "crash")) and has_quorum_contention(scenario)

    def selects(key: str, _count: int) -> bool:
        return key == "partial" and not bridged

    ctx = Context(calibrate(scenario), random, seed=seed, mutant=mutant, budget=None, where=None, selects=selects, arguments=draw_argument)
    return apply_nemesis(ctx, add_backgrounds(bridge_restart if bridged else CONTENTION, *UNALLOTTED))


def generate_contention_prefix(record: Record, scenario: type[Scenario], _points: Sequence[InjectionPoint], random: Random) -> Schedule:
    """Return a schedule in which clients contend under partial broadcasts or across a bridge.  One such fault may replace several
    partitions.
    """
    fresh = generate_contention(scenario, random.getrandbits(32), mutant=record.schedule.mutant, bridged=random.random() < 0.4)
    return without_noise(record.schedule).replace(seed=fresh.seed, actions=fresh.actions[:PREFIX])


def leader_crashes(record: Record, scenario: type[Scenario], points: Sequence[InjectionPoint], random: Random) -> Schedule:
    """Return a schedule that crashes each new leader at a boundary.  Fall back to a mutation if the scenario has no leader to crash."""
    known = calibrate(scenario).failover
    if known is None or not known.after or (crash := _draw_leader_crash(record, scenario, random)) is None:
        return mutate_schedule(record, scenario, points, random)
    leader = scenario.roles[0]
    events = sorted({point.event for point in prefer_killpoints(known.after, random)})
    downtimes = [AT_ONCE, AT_ONCE, round(known.seconds / 2, 4), round(known.seconds * 2, 4)]
    # Crashes that are armed together hit successive leaders.  The last is armed later, so that the run lasts until the others have fired.
    times = [0.0] * (READABLE - 1) + [round(known.seconds * READABLE * random.uniform(0.4, 1.2), 3)]
    actions = tuple(
        Inject(at, vary_fault(crash, duration=random.choice(downtimes)), Boundary(leader, random.choice(events))) for at in times
    )
    return without_noise(record.schedule).replace(seed=random.getrandbits(32), actions=actions)


def quick_failovers(record: Record, scenario: type[Scenario], points: Sequence[InjectionPoint], random: Random) -> Schedule:
    """Return a few of the calls that the evidence names, close together, while leaders restart.

    The first leader usually crashes during the first call, so that its client retries.  A restart changes the leader faster than a timeout,
    and may replace a slow network and several partitions.  Fall back to a mutation if the scenario has no leader to crash.
    """
    known, crash = calibrate(scenario).failover, _draw_leader_crash(record, scenario, random)
    if known is None or crash is None:
        return mutate_schedule(record, scenario, points, random)
    leader, clients = scenario.roles[0], scenario.client_names()
    calls = _draw_few_calls(named_calls(record), random)
    at, gap = known.seconds * random.uniform(2.0, 4.0), known.seconds * log_uniform(random, 0.3, 2.0)
    actions: list[Action] = []
    for place, call in enumerate(calls):
        at += 3 * known.seconds * (place == len(calls) - 1 and random.random() < 0.7)  # the last call observes the result
        # The first client may be blocked for a long time, so the other clients make the later calls.
        actions.append(replace(call, at=round(at, 3), client=random.choice(clients[1:] or clients) if place else clients[0]))
        at += gap * random.random()
    times = [action.at for action in actions[:-1]]
    places = [point for point in calibrate(scenario).points if point.role == leader]
    serving = [point for point in places if point.sort == "killpoint"] or places
    for number in range(READABLE - len(calls)):
        fault = vary_fault(crash, duration=AT_ONCE)
        if serving and random.random() < (0.2 if number else 0.7):
            actions.insert(0, Inject(random.choice(times) if number else times[0], fault, Boundary(leader, random.choice(serving).event)))
        else:
            actions.append(Inject(round(random.choice(times) + gap * random.random(), 3), fault))
    return without_noise(record.schedule).replace(seed=random.getrandbits(32), actions=tuple(sorted(actions, key=time_of)))


def _draw_few_calls(calls: Sequence[Call], random: Random) -> list[Call]:
    """Draw up to five calls, preferring distinct ones, and sort them by time.  Half of the time, shuffle all but the first."""
    shuffled = random.sample(calls, len(calls))
    different = list({repr((call.operation, call.arguments)): call for call in shuffled}.values())
    few = sorted([*different, *(call for call in shuffled if call not in different)][: random.choice([3, 4, 4, 4, 5])], key=time_of)
    if random.random() < 0.5:
        few[1:] = random.sample(few[1:], len(few) - 1)
    return few


def _draw_leader_crash(record: Record, scenario: type[Scenario], random: Random) -> Fault | None:
    """Draw a crash aimed at the leader.  Return None if the scenario has no crash faults, or if the drawn one targets an external host."""
    cast = scenario.cast()
    kinds = [kind for kind in fault_mix(scenario, record.schedule.mutant) if kind[0] in CRASHES]
    crash = draw_from_mix(random.choice(kinds), random, cast) if kinds else None
    if crash is None or getattr(crash, "target", None) not in (ANY, *cast.hosts, *cast.roles):
        return None
    return vary_fault(crash, target=cast.roles[0])


def one_round(record: Record, scenario: type[Scenario], points: Sequence[InjectionPoint], random: Random) -> Schedule:
    """Return one timed fault of the parent, one fault that waits for a boundary, and the last call.  Fall back to a mutation if a fault is
    missing.

    Repeated failovers may be needed only under a particular setting, so each setting is reset to its simplest value with probability 0.5.
    """
    known, actions = calibrate(scenario).failover, without_idle(record)
    faults = [action for action in actions if isinstance(action, Inject)]
    timed, waiting = [one for one in faults if one.boundary is None], [one for one in faults if one.boundary is not None]
    if known is None or not timed or not waiting:
        return mutate_schedule(record, scenario, points, random)
    at = round(known.seconds * random.uniform(2.0, 4.0), 3)
    calls = [replace(action, at=2 * at) for action in actions if isinstance(action, Call)]
    few = (replace(random.choice(timed), at=at), replace(random.choice(waiting), at=at), *calls[-1:])
    simplest = {name: values[0] for name, values in scenario.settings.items() if random.random() < 0.5}
    return without_noise(record.schedule).replace(
        seed=random.getrandbits(32), actions=few, settings={**record.schedule.settings, **simplest}
    )
