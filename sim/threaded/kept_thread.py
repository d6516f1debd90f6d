"""Keep one thread for the calls of a client, as a worker does.  Many drivers store their connection in a `threading.local`.

Only the program sees one thread.  The scheduler sees a new thread with a new number for each call, and none between calls.  A preemption
names a thread by that number, so it stays with its call, and an idle client contends with no other thread.
"""

from collections.abc import Callable

from .thread import SimThread
from .waiter import calling_thread

__all__ = ["KeptThread"]


class KeptThread:
    """The thread of one incarnation of a client."""

    def __init__(self) -> None:
        self._thread: SimThread | None = None
        self._calls: list[Callable[[], object]] = []

    def submit(self, call: Callable[[], object]) -> None:
        """Run a call in the thread.  Use a temporary thread while an earlier call runs on after its timeout."""
        engine = calling_thread().engine
        if self._thread is None or self._thread.done:
            self._calls.append(call)
            self._thread = engine.spawn(self._serve)
        elif self._thread in engine.shelved:
            self._calls.append(call)
            engine.unshelve(self._thread)
        else:
            engine.spawn(call)

    def _serve(self) -> None:
        thread = calling_thread()
        while True:
            self._calls.pop()()  # a variable would keep the arguments alive between calls
            if thread.unwinds:  # the call has caught the exception of the teardown
                return
            thread.engine.shelve(thread)
