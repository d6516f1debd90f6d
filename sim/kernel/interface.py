"""The interfaces of a machine and a world to a network stack.  `Machine`, `World` and `Network` document the members."""

# ruff: noqa: D102  # the classes that implement these protocols document their members

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from ..engines.engine import EngineHost, EngineWorld

if TYPE_CHECKING:
    from ..disk import DiskImage
    from ..injecting.targeting import ArmedFault, Targeting
    from .localhost import Localhost
    from .names import Resolver
    from .segment import Segment
    from .stack import NetworkStack
    from .tcp import TcpConnection

__all__ = ["KernelHost", "KernelWorld", "Links"]


class _TwinRoutes(Protocol):
    def route_packet(self, sender: Any, target: Any, port: int, *, is_datagram: bool) -> KernelHost: ...
    def note_datagram_read(self, reader: Any, sender: Any, port: int) -> None: ...


class Links(Protocol):
    """The network between machines."""

    latency: float
    localhost: Localhost

    @property
    def twins(self) -> _TwinRoutes | None: ...
    def is_cut(self, sender: str, to: str) -> bool: ...
    def carry(self, machine: Any, target: Any, segment: Segment) -> None: ...
    def take(self, message: Any, target: Any) -> None: ...
    def trace_ending(self, end: TcpConnection, error: int) -> None: ...


class KernelWorld(EngineWorld, Protocol):
    """The members of `World` that a network stack uses."""

    targeting: Targeting[Any]
    resolver: Resolver

    @property
    def machines(self) -> Mapping[str, KernelHost]: ...
    @property
    def machines_by_index(self) -> Sequence[KernelHost]: ...
    @property
    def network(self) -> Links: ...
    def run(self, machine: Any) -> None: ...
    def schedule_timer(self, time: float, machine: Any, call: Callable[[], None]) -> None: ...


class KernelHost(EngineHost, Protocol):
    """The members of `Machine` that a network stack uses."""

    stopping: Callable[[], None] | None
    index: int
    moves: int
    affected: Counter[str]
    powered: bool
    sends: int
    slices: int
    addressee: str
    armed: dict[str, list[ArmedFault]]
    disk: DiskImage
    stack: NetworkStack | None
    files: Any

    @property
    def world(self) -> KernelWorld: ...
    @property
    def identity(self) -> KernelHost: ...
