"""Count the milestones of a protocol without knowing the protocol.

A **milestone** is an instant in which a host changes its disk or its role, or receives a kind of message that is new on its link.
An **effect** is a change of a disk, a kill point, or the sending of such a message.  Heartbeats and retries are therefore neither.  Both
are counted per **stage**, such as an election or a write, and only for the hosts that are not excluded.

Cost: about three microseconds for each send, delivery and disk operation.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable
from dataclasses import dataclass, field

from ....sim.machine import Machine
from ....sim.net.message_kinds import classify_message
from ....sim.schedule import LOOKUP, Boundary
from ....sim.world import World

__all__ = ["MilestoneCounter", "Stage"]

_CHANGES = frozenset(f"disk:{name}" for name in ("write_at", "append", "truncate", "rename", "remove", "fsync", "fsync_directory"))


@dataclass
class Stage:
    """The counts of one stage.

    Attributes:
        elected_at: The milestone at which a host became the leader, or None.
        on_effect: Called just before each effect, after it has been counted.
    """

    milestones: int = 0
    effects: int = 0
    syncs: int = 0
    elected_at: int | None = None
    on_effect: Callable[[Boundary], None] | None = None
    messages: set[Hashable] = field(default_factory=set)


class MilestoneCounter:
    """Observes the system's hosts.  `role` is the leader's role, or None.  If `killpoints` are declared, no others count."""

    def __init__(self, world: World, role: str | None, killpoints: Collection[str]) -> None:
        self._world = world
        self._role = role
        self._killpoints = killpoints
        self.stage = Stage()
        self._excluded: Collection[str] = ()
        self._milestone_time = self._instant = -1.0
        self._hits: dict[tuple[str, str], int] = defaultdict(int)  # most hits are first ones, for which a `Counter` is slow
        self._roles = {name: machine.observed.get("role") for name, machine in world.machines.items()}
        self._sent: Counter[str] = Counter()
        self._classified: tuple[object, Hashable] = None, None

    def exclude(self, hosts: Collection[str]) -> None:
        """Ignore these hosts, in place of those that were ignored before."""
        self._excluded = hosts
        self._sent.clear()

    def begin_stage(self) -> Stage:
        """Start counting from zero."""
        self.stage = Stage()
        return self.stage

    def find_leader(self) -> str | None:
        """Return the included host that leads.  Without roles, that is the host that has lately sent most to its peers."""
        if self._role is None:
            return max(self._sent, key=self._sent.__getitem__, default=None)
        for name in self._world.system:
            machine = self._world.machines[name]
            if name not in self._excluded and machine.alive and machine.observed.get("role") == self._role:
                return name
        return None

    def observe(self, machine: Machine, event: str, peer: str, body: object) -> None:
        """Count a boundary.  A send or a delivery has a `peer` and a `body`."""
        name, now, stage = machine.name, self._world.now, self.stage
        if now != self._instant:
            self._instant = now
            self._hits.clear()
        self._hits[name, event] += 1
        if event == LOOKUP:
            return
        role = machine.observed.get("role")
        has_new_role = role != self._roles[name]
        self._roles[name] = role
        if name in self._excluded or machine.role != "system":
            return
        if event == "send":
            self._sent[name] += peer in self._world.system
            is_milestone, is_effect = False, self._is_new(event, name, peer, body)
        elif event == "deliver":
            is_milestone, is_effect = peer in self._world.system and self._is_new(event, name, peer, body), False
        elif event.startswith("disk:"):
            is_milestone = is_effect = event in _CHANGES
        else:
            is_milestone = is_effect = event in self._killpoints or not self._killpoints
        if is_milestone or has_new_role:
            stage.milestones += now != self._milestone_time
            self._milestone_time = now
        if has_new_role and role is not None and role == self._role and stage.elected_at is None:
            stage.elected_at = stage.milestones
        if is_effect:
            stage.effects += 1
            stage.syncs += event == "disk:fsync"
            if stage.on_effect is not None:
                stage.on_effect(Boundary(name, event, self._hits[name, event]))

    def _is_new(self, event: str, host: str, peer: str, body: object) -> bool:
        """Return True the first time in a stage that a link within the majority carries a kind of message."""
        if body is None or peer in self._excluded:
            return False
        if body is not self._classified[0]:  # a broadcast passes here once for each send and each delivery
            self._classified = body, classify_message(body)
        message = event, host, peer, self._classified[1]
        if message in self.stage.messages:
            return False
        self.stage.messages.add(message)
        return True
