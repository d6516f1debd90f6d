"""The `Drill` type, and the lookup of a scenario's drills.

A scenario that declares `roles` gets two standard drills.  `node-crash` kills the host with the first role, and `partition` isolates that
host on a side without a majority.  Both expect another host to take over the role.  `Scenario.drills` adds more drills, and replaces a
standard drill of the same name.
"""

from collections.abc import Callable, Mapping, Sequence
from difflib import get_close_matches
from importlib import import_module

import msgspec

from ...sim.fault import Fault
from ...sim.faults import Kill, Partition
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Action
from ..catalog import find_scenario
from .expectations import Sign, observes

__all__ = ["Drill", "DrillError", "Question", "drills_of", "node_crash", "partition", "resolve_drill_scenario"]

DOWN = 3.0
"""Duration of the faults of the standard drills, in seconds."""

Question = Callable[[Record], str | None]
"""A custom check of a run.  It returns None if the run passes, or a sentence that describes the problem."""


class DrillError(ValueError):
    """A drill is malformed, does not exist, or cannot be planned."""


class Drill(msgspec.Struct, frozen=True):
    """A planned failure: one fault under load, the expected degraded mode, and a deadline for recovery.

    The system has recovered when all calls that were in flight have completed, a later call is acknowledged, and `recovery`, if given, has
    matched.

    Args:
        name: The name that selects the drill on the command line.
        fault: The fault to inject.  It lasts for its `duration`.
        expected: The expected degraded mode in words, for the report.
        sign: Detects the degraded mode.  Create it with `observes` or `ends`.  If None, no degraded mode is required.
        recovery: An additional condition for recovery, also from `observes` or `ends`.
        within: The deadline for recovery, in seconds after the fault.
        load: The names of the operations that clients call.  If empty, they call all operations with a positive weight.
        then: Further calls and faults.  Their `at` counts from the time of `fault`, and each call gets its own client.
        about: One sentence that describes the drill in the report.
        variant: A subclass of the scenario to run instead, as `package.module:Class`.  Use it for operations that only drills need.
        checks: Custom checks by name.  Each takes the run's `Record`, and returns None or a description of the problem.
        facts: Takes the run's `Record`, and returns additional values for the report.
        killpoint: If given, the fault waits until its target calls `host.killpoint` with this name.

    Raises:
        DrillError: An argument is invalid.

    Example:
        >>> from killpoint import faults, observes
        >>> kill = faults.Kill(target="leader", duration=3.0)
        >>> drill = Drill("failover", kill, sign=observes("others", role="leader"))
    """

    name: str
    fault: Fault
    expected: str = "the system goes on as before"
    sign: Sign | None = None
    recovery: Sign | None = None
    within: float = 10.0
    load: tuple[str, ...] = ()
    then: tuple[Action, ...] = ()
    about: str = ""
    variant: str = ""
    checks: Mapping[str, Question] = {}
    facts: Callable[[Record], Mapping[str, object]] | None = None
    killpoint: str = ""

    def __post_init__(self) -> None:
        """Validate the fields now, so that a mistake does not surface in the middle of a run."""
        wrong = [
            (not isinstance(self.name, str) or not self.name.strip(), f"`name` must be a non-empty string, not {self.name!r}"),
            (not isinstance(self.fault, Fault), f"`fault` must be a fault such as faults.Kill(target='leader'), not {self.fault!r}"),
            (self.sign is not None and not isinstance(self.sign, Sign), "`sign` must come from observes() or ends()"),
            (self.recovery is not None and not isinstance(self.recovery, Sign), "`recovery` must come from observes() or ends()"),
            (not 0 < self.within < float("inf"), f"`within` must be a positive number of seconds, not {self.within!r}"),
            (isinstance(self.load, str), f"`load` must be a tuple of operation names, such as ({self.load!r},)"),
            (bool(self.killpoint) and not getattr(self.fault, "target", ""), "`killpoint` needs a fault with a target that can reach it"),
        ]
        for is_wrong, message in wrong:
            if is_wrong:
                raise DrillError(f"the drill {self.name!r}: {message}")


def resolve_drill_scenario(drill: Drill, scenario: type[Scenario]) -> type[Scenario]:
    """Return the scenario class that a drill runs on: the drill's variant if it has one, otherwise `scenario`.

    Raises:
        DrillError: The variant is not a subclass of the scenario.
        UnknownScenarioError: The variant cannot be found.
    """
    if not drill.variant:
        return scenario
    found = find_scenario(drill.variant)
    if not issubclass(found, scenario):
        raise DrillError(f"the drill {drill.name!r}: {drill.variant} is not a subclass of {scenario.__name__}")
    return found


def node_crash(role: str) -> Drill:
    """Return the standard drill that kills the host with `role` and expects another host to take over."""
    return Drill(
        "node-crash",
        Kill(target=role, duration=DOWN),
        expected=f"another host becomes {role}",
        sign=observes("others", role=role),
        about=f"The {role} is killed with SIGKILL while requests are under way, and starts again after {DOWN:g} s.",
    )


def partition(role: str) -> Drill:
    """Return the standard drill that isolates the host with `role` from the majority and expects another host to take over."""
    return Drill(
        "partition",
        Partition(target=role, shape="halves", duration=DOWN),
        expected=f"a host of the other side becomes {role}",
        sign=observes("others", role=role),
        about=f"The network splits the system in two for {DOWN:g} s, with the {role} on a side without a majority.",
    )


def drills_of(scenario: type[Scenario]) -> dict[str, Drill]:
    """Return the drills of a scenario by name, the standard drills first.

    Raises:
        DrillError: `scenario.drills` is not a sequence of drills, or cannot be imported.
    """
    standard = [make(scenario.roles[0]) for make in (node_crash, partition)] if scenario.roles else []
    return {drill.name: drill for drill in (*standard, *_load_declared_drills(scenario))}


def select_drills(scenario: type[Scenario], names: Sequence[str]) -> list[Drill]:
    """Return the drills with these names, or all drills if `names` is empty.

    Raises:
        DrillError: A name is unknown, or the scenario has no drills.
    """
    known = drills_of(scenario)
    if not known:
        raise DrillError(f"{scenario.label()} has no drills: declare its `roles`, the leader's first, or list drills in `drills`")
    for name in names:
        if name not in known:
            near = get_close_matches(name, known, 1)
            hint = f"did you mean {near[0]}?" if near else f"it has {', '.join(known)}"
            raise DrillError(f"{scenario.label()} has no drill {name!r}; {hint}")
    return [known[name] for name in names] or [*known.values()]


def _load_declared_drills(scenario: type[Scenario]) -> Sequence[Drill]:
    listed: object = scenario.drills
    if isinstance(listed, str):
        module, _, name = listed.partition(":")
        try:
            listed = getattr(import_module(module), name)
        except (ImportError, AttributeError, ValueError) as error:
            raise DrillError(f"{scenario.label()}: `drills` names {scenario.drills!r}, which cannot be imported: {error}") from error
    if not isinstance(listed, Sequence) or not all(isinstance(drill, Drill) for drill in listed):
        raise DrillError(f"{scenario.label()}: `drills` must be a list of killpoint.Drill, not {listed!r}")
    return listed
