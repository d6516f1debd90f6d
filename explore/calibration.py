"""Where faults can strike: the kinds of boundary that hosts of a scenario cross, by role and phase.

Most boundaries are crossed in a few common situations (the leader, replicating), and bugs hide in the rare ones (a follower that has
just voted).  A fault that waits for the n-th crossing of anything all but certainly strikes in a common one.  So a few fault-free
and mildly faulty runs are watched first, and faults are then aimed at situations, each as likely as the other, however often it
occurs.  Placing faults at what was seen to happen instead of at random is the idea of ALICE (Pillai et al. 2014) and of CrashTuner
(Lu et al. 2019); ours needs no analysis of the program, since hosts tell their role and phase.

A census depends on the scenario's code only.  It costs `RUNS` traced runs, once per process.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from random import Random
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from ..properties.history import Observe
from ..sim.faults import Kill
from ..sim.scenario import Scenario
from ..sim.schedule import Inject
from ..sim.session import Session, run
from ..sim.trace import TraceEvent

if TYPE_CHECKING:
    from ..sim.schedule import Schedule

__all__ = ["RUNS", "Crossing", "Replacement", "choose", "crossed", "log_uniform", "replacement", "watch"]

RUNS = 6

STARTED, PATIENCE = 2.0, 6.0
"""Virtual seconds after which a system has a leader, and within which it has another one when that is gone."""


class Crossing(msgspec.Struct, frozen=True, order=True):
    """A kind of boundary in a situation.  `role` and `phase` are empty where the scenario declares none, or the host told none.

    `sort` is what the event is: `killpoint`, `disk`, or `message`.
    """

    phase: str
    role: str
    sort: str
    event: str

    @property
    def part(self) -> str:
        """The part of the system that a kill point belongs to, by the first word of its name; the sort of any other event."""
        return self.event.partition("-")[0] if self.sort == "killpoint" else self.sort


class Replacement(NamedTuple):
    """How the host that has the first of a system's roles is replaced, while no client calls.

    It takes so many virtual seconds; `meanwhile` is what is crossed until then, and `after` what its successor crosses from then on.
    """

    seconds: float
    meanwhile: tuple[Crossing, ...]
    after: tuple[Crossing, ...]


def log_uniform(random: Random, least: float, most: float) -> float:
    """A number whose order of magnitude is as likely as any other."""
    return float(least * (most / least) ** random.random())


def choose(random: Random, among: Sequence[Crossing]) -> Crossing:
    """One crossing: each phase as likely as the other, then each role in it, each sort of event, each event.

    Kill points are places that somebody thought dangerous: they are twice as likely as each other sort.
    """
    for field in ("phase", "role", "sort", "event"):
        values = sorted({getattr(crossing, field) for crossing in among})
        if field == "sort" and "killpoint" in values:
            values.append("killpoint")
        value = random.choice(values)
        among = [crossing for crossing in among if getattr(crossing, field) == value]
    return among[0]


def watch(scenario: type[Scenario], schedules: Iterable[Schedule]) -> tuple[Crossing, ...]:
    """What system hosts cross while these schedules run, sorted; kill points that were declared and not crossed come without a situation.

    Only what the scenario declares is told apart: roles, phases, and kill points if there are any among its declarations.  Nothing is
    judged, so it ends soon whatever the properties are.
    """
    found: dict[Crossing, None] = {}
    for schedule in schedules:
        record = run(schedule, scenario, trace=True, judge=False)
        found.update((crossing, None) for _, crossing in crossed(record.trace or (), scenario))
        if record.failure is not None:
            break
    reached = {crossing.event for crossing in found}
    missed = [Crossing("", "", "killpoint", name) for name in scenario.killpoints if name not in reached]
    return tuple(sorted([*found, *missed]))


def replacement(scenario: type[Scenario]) -> Replacement | None:
    """How the system replaces the host that has the first of its roles: the time is the median of three runs, what is crossed that of all.

    None if it has no roles, does not replace it, or several hosts have it at once, so that it orders nothing.  Cost: three traced runs of
    some seconds in which no client calls.
    """
    if not scenario.roles:
        return None
    found: list[Replacement] = []
    for seed in range(3):
        one, hung = _replaced(scenario, seed)
        if hung:  # each time for as long as the watchdog waits
            return None
        found += [one] if one is not None else []
    found.sort()
    if not found:
        return None
    meanwhile = {crossing for one in found for crossing in one.meanwhile}
    after = {crossing for one in found for crossing in one.after}
    return Replacement(found[len(found) // 2].seconds, tuple(sorted(meanwhile)), tuple(sorted(after)))


def _replaced(scenario: type[Scenario], seed: int) -> tuple[Replacement | None, bool]:
    """What one run shows, and whether it was ended because a host hangs or floods the others."""
    role = scenario.roles[0]
    session = Session(scenario, seed=seed, budget="unlimited", judge=False, trace=True)
    try:
        session.advance_to(STARTED)
        if sum(machine.observed.get("role") == role for machine in session.world.machines.values()) > 1:
            return None, session.stopped
        session.apply(Inject(STARTED, Kill(target=role)))
        session.advance_to(STARTED + PATIENCE)
        told = (event for event in session.world.history if isinstance(event, Observe) and event.time > STARTED)
        another = next((event for event in told if event.values.get("role") == role), None)
        if another is None:
            return None, session.stopped
        later = [(event, crossing) for event, crossing in crossed(session.world.trace or (), scenario) if event.time > STARTED]
        meanwhile = {crossing for event, crossing in later if event.index < another.index}
        after = {crossing for event, crossing in later if event.index > another.index and crossing.role == role}
        return Replacement(another.time - STARTED, tuple(sorted(meanwhile)), tuple(sorted(after))), session.stopped
    finally:
        session.close()


def crossed(trace: Sequence[TraceEvent], scenario: type[Scenario]) -> Iterator[tuple[TraceEvent, Crossing]]:
    """The events of a trace that are boundaries of system hosts, each with what it is a crossing of."""
    situations: dict[str, tuple[str, str]] = {}
    for event in trace:
        host = event.host
        if host is None or host not in scenario.hosts:
            continue
        phase, role = situations.get(host, ("", ""))
        match event.kind:
            case "start" | "restart":
                situations[host] = ("", "")
            case "observe":
                phase, role = str(event.detail.get("phase", phase)), str(event.detail.get("role", role))
                situations[host] = (phase if phase in scenario.phases else "", role if role in scenario.roles else "")
            case "killpoint" if not scenario.killpoints or event.detail["name"] in scenario.killpoints:
                yield event, Crossing(phase, role, "killpoint", str(event.detail["name"]))
            case "send" | "deliver":
                yield event, Crossing(phase, role, "message", event.kind)
            case "disk":
                yield event, Crossing(phase, role, "disk", f"disk:{event.detail['operation']}")
