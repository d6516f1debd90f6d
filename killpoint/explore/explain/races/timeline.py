"""The recorded line visits of one process, and the disturbances between them.  Nothing here refers to an object of the program."""

from dataclasses import dataclass, field
from types import CodeType
from typing import NamedTuple

from ....report.failures.races import DisturbanceKind
from ....sim.cpython.bytecode import Instruction
from ....sim.schedule import Place

__all__ = ["LOCK", "WHOLE", "Access", "Actor", "Decision", "Disturbance", "LineVisit", "Submission", "Timeline", "Variable"]

WHOLE = ("whole",)
"""The member of a variable that stands for all items of a container."""
LOCK = ("lock",)
"""The member of a variable that stands for the state of a lock."""


class Variable(NamedTuple):
    """A place that holds a value.

    Attributes:
        owner: The number of the object, class, namespace or cell.
        member: `("attribute", name)`, `("item", key)`, `WHOLE` or `LOCK`.
    """

    owner: int
    member: tuple[object, ...]


class Access(NamedTuple):
    """A read or write of a variable.

    Attributes:
        switches: How many points the thread had passed before at which CPython with the GIL can switch threads.
        owner_type: The name of the type of the variable's owner.
    """

    variable: Variable
    writes: bool
    switches: int
    instruction: Instruction
    owner_type: str = ""


@dataclass(eq=False, slots=True)
class Actor:
    """A thread or task.

    Attributes:
        thread: The thread that runs an asyncio task.
        creator: The actor that started it, if that is known, and `created` is the position at which it did.
        switches: See `Access`.
        visits: The positions of its visits in the timeline.
        preempted: Whether it was preempted after its last instruction.
    """

    name: str
    kind: str
    thread: Actor | None = None
    creator: Actor | None = None
    created: int = 0
    switches: int = 0
    visits: list[int] = field(default_factory=list)
    preempted: bool = False

    def starts_after(self, visit: LineVisit, position: int) -> bool:
        """Return True if the actor of a visit has created this actor, or one of its creators, after that visit."""
        actor = self
        while actor.creator is not None:
            if actor.creator is visit.actor:
                return position < actor.created
            actor = actor.creator
        return False


@dataclass(eq=False, slots=True)
class LineVisit:
    """A **visit**: an uninterrupted part of the execution of one line, at `time` in virtual seconds.

    Attributes:
        raised: The name of the type of the last exception that it raised or passed on, or "".
        cancelled: Whether that was the cancellation of a task.
    """

    actor: Actor
    code: CodeType
    line: int
    time: float
    accesses: list[Access] = field(default_factory=list)
    raised: str = ""
    cancelled: bool = False


class Submission(NamedTuple):
    """The actor that gave a job to a worker thread, and the position of the visit that did so."""

    actor: Actor
    position: int | None


class Decision(NamedTuple):
    """A delay or cancellation whose actor is not known yet.  `where` is the line of its timer as `file:line`, or ""."""

    kind: DisturbanceKind
    position: int
    time: float
    seconds: float
    where: str


@dataclass(eq=False)
class Disturbance:
    """A decision of the schedule that held an actor back, just before the visit at `position`.

    Attributes:
        place: The code and line at which the actor was stopped, if that is known.
        after_call: For a preemption inside that line, the call that had just returned.
        after_entry: Whether that call entered the item of a `with` statement.
        before_store: For a preemption inside that line, the store that came next.
        gil_switches: Whether CPython with the GIL can switch threads at exactly that place.
        ahead: The actors that ran first, although they became runnable later.
        origin: The line that set the timer or timeout, as `file:line`.
        submission: The origin of the job that the actor runs.
        repeats: For a fault that preempts at every hit, its place.  `hit` is the number of this hit.
    """

    kind: DisturbanceKind
    actor: Actor
    position: int
    time: float
    seconds: float = 0.0
    place: tuple[CodeType, int] | None = None
    after_call: Instruction | None = None
    after_entry: bool = False
    before_store: Instruction | None = None
    gil_switches: bool = False
    ahead: tuple[Actor, ...] = ()
    origin: str = ""
    submission: Submission | None = None
    repeats: Place | None = None
    hit: int = 0


@dataclass(eq=False)
class Timeline:
    """The visits of one incarnation of a host, in order."""

    host: str
    visits: list[LineVisit] = field(default_factory=list)
    disturbances: list[Disturbance] = field(default_factory=list)
    decisions: list[Decision] = field(default_factory=list)
    actors: list[Actor] = field(default_factory=list)
