"""What a drill is, and which ones a scenario has.

A scenario that names its `roles` has two drills without further code: `node-crash` kills whoever holds the first role, `partition` cuts
it off on a side without a majority.  In both, another host is expected to take the role over.  More are listed in
`Scenario.drills`; one with the name of these replaces it.
"""

from __future__ import annotations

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

__all__ = ["Drill", "DrillError", "Question", "drills_of", "node_crash", "partition", "staged"]

DOWN = 3.0
"""Seconds that the failures of the standard drills last."""

Question = Callable[[Record], str | None]
"""Looks at a run; None if all is well, else what is wrong, in a sentence."""


class DrillError(ValueError):
    """A drill that cannot be planned: says which, and what to change."""


class Drill(msgspec.Struct, frozen=True):
    """A planned failure.

    `fault` is what is injected under load; it lasts for its `duration`.  `expected` says in words which degraded mode the system must
    reach, and `sign` how that is seen; without a sign the system must go on as before.  The system has recovered when the calls that
    were under way have ended and a later one is acknowledged, and, if `recovery` is given, when that is seen, too: all within `within`
    seconds of the failure.

    `load` names the operations that clients call, all that the scenario draws if there are none.  `then` are further calls and faults,
    `at` seconds after the failure, the calls by clients of their own.  `checks` are questions besides, by what must hold; `facts` adds
    what the report should tell.  `about` is one sentence for the report.  `variant` names a subclass of the scenario,
    `package.module:Class`, on which the drill runs instead: for operations that only drills need.  With `killpoint`, the fault
    waits until its target reaches `host.killpoint` of that name.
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
        """Refuses what would only fail in the middle of a run.

        Raises:
            DrillError: a field holds something else than it should.
        """
        wrong = [
            (not isinstance(self.name, str) or not self.name.strip(), f"its name is {self.name!r}: it needs one"),
            (not isinstance(self.fault, Fault), f"`fault` is a fault such as faults.Kill(target='leader'), and not {self.fault!r}"),
            (self.sign is not None and not isinstance(self.sign, Sign), "`sign` is made by observes() or ends()"),
            (self.recovery is not None and not isinstance(self.recovery, Sign), "`recovery` is made by observes() or ends()"),
            (not 0 < self.within < float("inf"), f"`within` is a number of seconds, and not {self.within!r}"),
            (isinstance(self.load, str), f"`load` is a tuple of operations: ({self.load!r},)"),
            (bool(self.killpoint) and not getattr(self.fault, "target", ""), "`killpoint` needs a fault with a target that can reach it"),
        ]
        for is_wrong, said in wrong:
            if is_wrong:
                raise DrillError(f"the drill {self.name!r}: {said}")


def staged(drill: Drill, scenario: type[Scenario]) -> type[Scenario]:
    """The scenario that a drill runs on: its variant, if it has one.

    Raises:
        DrillError: the variant is no subclass of the scenario.
        UnknownScenarioError: it cannot be found.
    """
    if not drill.variant:
        return scenario
    found = find_scenario(drill.variant)
    if not issubclass(found, scenario):
        raise DrillError(f"the drill {drill.name!r}: {drill.variant} is no subclass of {scenario.__name__}")
    return found


def node_crash(role: str) -> Drill:
    """Whoever holds a role is killed, and another host takes over."""
    return Drill(
        "node-crash",
        Kill(target=role, duration=DOWN),
        expected=f"another host becomes {role}",
        sign=observes("others", role=role),
        about=f"The {role} is killed with SIGKILL while requests are under way, and starts again after {DOWN:g} s.",
    )


def partition(role: str) -> Drill:
    """Whoever holds a role is cut off on a side without a majority, and the other side goes on."""
    return Drill(
        "partition",
        Partition(target=role, shape="halves", duration=DOWN),
        expected=f"a host of the other side becomes {role}",
        sign=observes("others", role=role),
        about=f"The network splits the system in two for {DOWN:g} s, with the {role} on a side without a majority.",
    )


def drills_of(scenario: type[Scenario]) -> dict[str, Drill]:
    """The drills of a scenario by name: the standard ones, then its own.

    Raises:
        DrillError: its `drills` are something else.
    """
    standard = [make(scenario.roles[0]) for make in (node_crash, partition)] if scenario.roles else []
    return {drill.name: drill for drill in (*standard, *_own(scenario))}


def chosen(scenario: type[Scenario], names: Sequence[str]) -> list[Drill]:
    """The drills of these names; all for none.

    Raises:
        DrillError: there is no such drill, or none at all.
    """
    known = drills_of(scenario)
    if not known:
        raise DrillError(
            f"{scenario.label()} has no drills: name the `roles` that its hosts observe, the leading one first, or list some in `drills`"
        )
    for name in names:
        if name not in known:
            near = get_close_matches(name, known, 1)
            hint = f"did you mean {near[0]}?" if near else f"it has {', '.join(known)}"
            raise DrillError(f"{scenario.label()} has no drill {name!r}; {hint}")
    return [known[name] for name in names] or [*known.values()]


def _own(scenario: type[Scenario]) -> Sequence[Drill]:
    listed: object = scenario.drills
    if isinstance(listed, str):
        module, _, name = listed.partition(":")
        try:
            listed = getattr(import_module(module), name)
        except (ImportError, AttributeError, ValueError) as error:
            raise DrillError(f"{scenario.label()}: `drills` names {scenario.drills!r}, which cannot be imported: {error}") from error
    if not isinstance(listed, Sequence) or not all(isinstance(drill, Drill) for drill in listed):
        raise DrillError(f"{scenario.label()}: `drills` is a list of killpoint.Drill, and not {listed!r}")
    return listed
