"""The protocols that an application's state machine implements."""

from typing import Protocol, runtime_checkable

from ...properties.history import Value

__all__ = ["Snapshotting", "StateMachine"]


class StateMachine(Protocol):
    """A replicated state machine.  The same commands in the same order must give the same state and results on every host."""

    async def apply(self, index: int, command: Value) -> Value:
        """Apply the committed command at `index` and return its result, which `propose` passes to its caller."""
        ...


@runtime_checkable
class Snapshotting(StateMachine, Protocol):
    """A state machine that can be saved and restored.  The log is compacted only if the machine implements this."""

    def snapshot(self) -> bytes:
        """Serialize the state after the last applied entry.  Equal states must give equal bytes on every host."""
        ...

    async def restore(self, index: int, data: bytes) -> None:
        """Replace the state with a snapshot taken after the entry at `index`."""
        ...
