"""Results and errors for tasks that wait on a Raft member."""

import msgspec
import trio

from ...properties.history import Value

__all__ = ["Applied", "LeadershipLostError", "NotLeaderError", "Waiter"]


class Applied(msgspec.Struct, frozen=True):
    """A command's log index and the state machine's result."""

    index: int
    result: Value


class NotLeaderError(Exception):
    """This host is not the leader, and the request had no effect.  `leader` is the known leader, or None."""

    def __init__(self, name: str, leader: str | None) -> None:
        super().__init__(f"{name} does not lead; " + (f"ask {leader}" if leader else "no leader is known, try again later"))
        self.leader = leader


class LeadershipLostError(Exception):
    """This host lost leadership before the command was committed.  The command may or may not take effect."""

    def __init__(self, name: str, index: int, term: int) -> None:
        super().__init__(f"{name} ceased to lead before entry {index} of term {term} was committed; nobody knows if it will be")


class Waiter:
    """A future for the outcome of a request made in `term`."""

    __slots__ = ("done", "error", "result", "term")

    def __init__(self, term: int) -> None:
        self.term = term
        self.done = trio.Event()
        self.result: Value = None
        self.error: Exception | None = None

    async def wait(self) -> Value:
        """Wait for the outcome.  Return the result or raise the error."""
        await self.done.wait()
        if self.error is not None:
            raise self.error
        return self.result

    def finish(self, result: Value = None, error: Exception | None = None) -> None:
        """Set the outcome and wake the waiting task."""
        self.result, self.error = result, error
        self.done.set()
