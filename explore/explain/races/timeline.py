"""The recorded steps of one process, and the disturbances between them.  Nothing here refers to an object of the program."""

from __future__ import annotations

from dataclasses import dataclass, field
from types import CodeType
from typing import NamedTuple

from ....report.races import DisturbanceKind
from .bytecode import Instruction

__all__ = ["WHOLE", "Access", "Actor", "Disturbance", "Step", "Timeline", "Variable"]

WHOLE = ("whole",)
"""The member of a variable that stands for all items of a container."""


class Variable(NamedTuple):
    """A place that holds a value.

    Attributes:
        owner: The number of the object, class, namespace or cell.
        member: `("attribute", name)`, `("item", key)`, or `WHOLE`.
    """

    owner: int
    member: tuple[object, ...]


class Access(NamedTuple):
    """A read or write of a variable.  Entering a `with` block has no variable, but it may take a lock.

    Attributes:
        switches: How many points the thread had passed before at which CPython with the GIL can switch threads.
        owner_type: The name of the type of the variable's owner.
    """

    variable: Variable | None
    writes: bool
    switches: int
    instruction: Instruction
    owner_type: str = ""


@dataclass(eq=False, slots=True)
class Actor:
    """A thread or task.

    Attributes:
        thread: The thread that runs an asyncio task.
        switches: See `Access`.
        steps: The positions of its steps in the timeline.
        preempted: Whether it was preempted after its last instruction.
    """

    name: str
    kind: str
    thread: Actor | None = None
    switches: int = 0
    steps: list[int] = field(default_factory=list)
    preempted: bool = False

    def includes(self, other: Actor) -> bool:
        """Return True if `other` is this actor, or a task that this thread runs."""
        return other is self or other.thread is self


@dataclass(eq=False, slots=True)
class Step:
    """An uninterrupted part of the execution of one line, at `time` in virtual seconds."""

    actor: Actor
    code: CodeType
    line: int
    time: float
    accesses: list[Access] = field(default_factory=list)


@dataclass(eq=False)
class Disturbance:
    """A decision of the schedule that held an actor back, just before the step at `position`.

    Attributes:
        place: The code and line at which the actor was stopped, if that is known.
        within_line: Whether the actor had executed a part of that line.
        ahead: The actors that ran first, although they became runnable later.
    """

    kind: DisturbanceKind
    actor: Actor
    position: int
    time: float
    seconds: float = 0.0
    place: tuple[CodeType, int] | None = None
    within_line: bool = False
    ahead: tuple[Actor, ...] = ()


@dataclass(eq=False)
class Timeline:
    """The steps of one incarnation of a host, in order."""

    host: str
    steps: list[Step] = field(default_factory=list)
    disturbances: list[Disturbance] = field(default_factory=list)
    actors: list[Actor] = field(default_factory=list)
