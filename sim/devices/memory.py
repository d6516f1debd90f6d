"""Memory limits that faults impose on a machine.  The smallest active limit applies."""

from collections.abc import Callable

__all__ = ["MemoryLimits"]


class MemoryLimits:
    """The active memory limits of one machine, in bytes.  The object is false if there are none.  Each change calls `changed`."""

    __slots__ = ("_changed", "_limits")

    def __init__(self, changed: Callable[[], None] = lambda: None) -> None:
        self._limits: list[int] = []
        self._changed = changed

    def __bool__(self) -> bool:
        return bool(self._limits)

    @property
    def smallest(self) -> int | None:
        """The limit that applies now, or None."""
        return min(self._limits, default=None)

    def add(self, limit: int) -> None:
        """Activate a limit."""
        self._limits.append(limit)
        self._changed()

    def remove(self, limit: int) -> None:
        """Deactivate a limit."""
        self._limits.remove(limit)
        self._changed()
