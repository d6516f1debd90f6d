"""The members that simulated and real runs both offer to faults.  `World` and `Machine` document them.

The code of a fault with `for_real` takes a `FaultWorld`, so that a type checker rejects any member that a real run lacks.
"""

# ruff: noqa: D102

from collections import Counter
from collections.abc import Callable, Collection, Iterable
from typing import Protocol

from ..properties.history import Value
from .devices.memory import MemoryLimits
from .disk.errors import ActiveDiskEffects
from .engines.process_hosts import ProcessHostEngine, ProcessHostInstance
from .injecting.fault_ends import Described, FaultEnds
from .injecting.membership import Hooks, Member, Roster
from .recording.outcomes import UnsyncedLoss

__all__ = ["FaultDisk", "FaultMachine", "FaultWorld"]


class _Clock(Protocol):
    offset: float
    wall_readings: int


class _Network(Protocol):
    @property
    def cuts(self) -> Collection[tuple[str, str]]: ...
    def cut(self, links: Iterable[tuple[str, str]]) -> None: ...
    def heal(self, links: Iterable[tuple[str, str]]) -> None: ...
    def is_cut(self, sender: str, to: str) -> bool: ...
    def find_separated(self, host: str) -> frozenset[str]: ...
    def count_affected(self, how: str, links: Iterable[tuple[str, str]], /) -> int: ...


class FaultDisk(Protocol):
    """A simulated disk or a real folder."""

    def files(self) -> dict[str, int]: ...
    def flip_bit(self, path: str, bit: int) -> None: ...
    def cut(self, path: str, size: int) -> None: ...


class FaultMachine(Member, Protocol):
    """A simulated or real machine."""

    incarnation: int
    paused: bool
    stopping: Callable[[], None] | None
    slow: float
    external_cuts: int
    lost_durable_data: bool
    is_forked: bool
    memory_limits: MemoryLimits
    disk_troubles: ActiveDiskEffects
    affected: Counter[str]

    @property
    def coming_up(self) -> bool: ...
    @property
    def clock(self) -> _Clock: ...
    @property
    def disk(self) -> FaultDisk: ...
    @property
    def last_loss(self) -> UnsyncedLoss | None: ...
    @property
    def instance(self) -> ProcessHostInstance | None: ...
    @property
    def processes(self) -> ProcessHostEngine | None: ...
    def disconnect(self) -> None: ...


class FaultWorld[MachineT: FaultMachine](Protocol):
    """A simulated or real world."""

    machines: dict[str, MachineT]
    system: tuple[str, ...]
    clients: tuple[str, ...]
    scenario: Hooks | None
    membership: Roster[MachineT]
    tolerates: int | None
    max_faulty: int | None
    fault_ends: FaultEnds
    strike_index: int | None
    strike_action: int

    @property
    def now(self) -> float: ...
    @property
    def network(self) -> _Network: ...
    @property
    def striking(self) -> Described | None: ...
    @property
    def troubled(self) -> bool: ...
    def resolve(self, target: str) -> MachineT | None: ...
    def resolve_several(self, target: str, key: int) -> list[MachineT]: ...
    def incident(self, kind: str, host: str | None = None, cause: int | None = None, **detail: Value) -> int: ...
    def kill(self, machine: MachineT, *, keep: str | None = None, cause: int | None = None) -> str: ...
    def terminate(self, machine: MachineT, cause: int | None = None) -> None: ...
    def restart(self, machine: MachineT, cause: int | None = None) -> None: ...
    def pause(self, machine: MachineT, cause: int | None = None) -> None: ...
    def resume(self, machine: MachineT, cause: int | None = None) -> None: ...
    def schedule_timer(self, time: float, machine: MachineT, call: Callable[[], None], /) -> None: ...
    def schedule_end(self, time: float, action: int, end: Callable[[], None], /) -> None: ...
    def end_later(self, duration: float, end: Callable[[], None]) -> None: ...
    def watch_effect(self, action: int, count: Callable[[], int], /) -> Callable[[], None]: ...
