"""Let workers run the next tasks of a search, and hand their outcomes over in the search's own order.

One schedule can cost as much as hundreds of others.  So only the outcomes wait for their turn, and the other workers run ahead meanwhile.
Cheap tasks travel several to a message.  The clock decides how many, which changes no outcome.
"""

import signal
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from typing import NamedTuple

from ..support.limits import is_interrupted
from ..support.workers import POLL, Worker, WorkerError, wait_for_any
from .abandon import SPARE
from .suspicions import Suspicions
from .tasks import Answer, Deferred, Finished, Outcome, Stopped, Task

__all__ = ["LocalRunner", "Runner"]

__tracebackhide__ = True  # pytest shows the user's frames only

_MESSAGE_SECONDS = 0.1
"""The work in one message.  A message itself costs some milliseconds."""

_MOST_HELD = 1000
"""The outcomes per worker that may wait for an earlier one.  It bounds their memory."""


class _Message(NamedTuple):
    tasks: Sequence[Task]
    sent_at: float


class Runner[Handle](ABC):
    """The workers of one search.  A subclass reaches each running message through a handle.

    Args:
        size: The number of workers.
        suspicions: Gets the workers' suspects as soon as they arrive, because the search may end before their turn.
        in_order: Whether the search ends at its first failure.  Otherwise, outcomes are handed over as they arrive.

    Attributes:
        begun: The tasks that were planned and not taken yet, in order.
        patience: The seconds for which a search whose time is up still waits for them.  A worker may never answer.
        most_tasks: The most tasks in one message.
    """

    patience = 10.0
    most_tasks = 32

    def __init__(self, size: int, suspicions: Suspicions, *, in_order: bool = True) -> None:
        self.size = size
        self.begun: dict[int, Task] = {}
        self._suspicions = suspicions
        self._in_order = in_order
        self._running: dict[Handle, _Message] = {}
        self._returned: deque[Task] = deque()
        """The tasks that a worker has left to the others."""
        self._outcomes: dict[int, Outcome] = {}
        self._message_size = 1
        self._has_setback = self._is_abandoned = self.holds_failure = False

    def fill(self, plan: Callable[[], Task | None]) -> None:
        """Give each idle worker tasks.  Plan none after an outcome that will end the workers."""
        while len(self._running) < self._count_slots():
            tasks = [self._returned.popleft() for _ in range(min(self._message_size, len(self._returned)))]
            if not tasks and not self._has_setback and len(self.begun) < _MOST_HELD * self.size:
                for task in islice(iter(plan, None), self._message_size):
                    self.begun[task.number] = task
                    tasks.append(task)
            if not tasks:
                return
            self._submit(tasks)

    def take(self) -> tuple[Task, Outcome] | None:
        """Return the next task with its outcome, or None if that has not arrived."""
        number = next(iter(self.begun if self._in_order else self._outcomes), None)
        if number not in self._outcomes:
            return None
        return self.begun.pop(number), self._outcomes.pop(number)

    def receive(self) -> None:
        """Wait briefly for answers."""
        for handle in self._wait():
            tasks, sent_at = self._running.pop(handle)
            try:
                answer = self._read(handle)
            except WorkerError as error:
                answer = Answer({tasks[0].number: self._describe_loss(tasks[0], error)})
            seconds = (time.monotonic() - sent_at) / len(answer.outcomes)
            self._message_size = max(1, min(int(_MESSAGE_SECONDS / max(seconds, 1e-6)), self.most_tasks))
            self._keep(tasks, answer)

    def abandon(self) -> None:
        """Stop the running tasks, and wait briefly for their suspects and their unfinished schedules."""
        self._is_abandoned = True
        self._interrupt()
        deadline = time.monotonic() + SPARE
        while self._running and time.monotonic() < deadline:
            self.receive()
        for message in self._running.values():
            self._outcomes[message.tasks[0].number] = Stopped()

    def describe(self) -> str:
        """Return a line that says what each worker is running."""
        now, parts = time.monotonic(), []
        for place, (tasks, sent_at) in enumerate(islice(self._running.values(), self.size), 1):
            numbers = f"schedule {tasks[0].number}" if len(tasks) == 1 else f"schedules {tasks[0].number} to {tasks[-1].number}"
            parts.append(f"process {place}: {numbers} for {now - sent_at:.0f} s")
        if self._outcomes:
            parts.append(f"{len(self._outcomes)} later ones are done")
        return "; ".join(parts)

    def _submit(self, tasks: Sequence[Task]) -> None:
        self._running[self._send(tasks)] = _Message(tasks, time.monotonic())

    def _keep(self, tasks: Sequence[Task], answer: Answer) -> None:
        self._suspicions.shortener.stops.update(answer.stops)
        self._suspicions.adopt(answer.suspects)
        for task in tasks:
            outcome = answer.outcomes.get(task.number)
            if outcome is None:
                self._returned.append(task)
                continue
            is_stopped = isinstance(outcome, Stopped) or (isinstance(outcome, Finished) and outcome.is_cut)
            if is_stopped and not self._is_abandoned and not is_interrupted():
                outcome = self._describe_loss(task, WorkerError("received SIGTERM"))
            self._outcomes[task.number] = outcome
            if not isinstance(outcome, Finished | Deferred):
                self._has_setback = True
            elif isinstance(outcome, Finished) and outcome.failure is not None and self._in_order:
                self._has_setback = self.holds_failure = True
                self._suspicions.adopt([outcome.failure.make_suspect()])

    def _count_slots(self) -> int:
        """Return the number of messages that may be unanswered."""
        return self.size

    @abstractmethod
    def close(self) -> None:
        """End the workers."""

    @abstractmethod
    def _send(self, tasks: Sequence[Task]) -> Handle:
        """Let a worker pass the tasks to `answer_tasks`."""

    @abstractmethod
    def _wait(self) -> Iterable[Handle]:
        """Return the handles whose answers have arrived.  Wait at most `POLL` seconds for the first."""

    @abstractmethod
    def _read(self, handle: Handle) -> Answer:
        """Return an answer, or raise `WorkerError`."""

    @abstractmethod
    def _interrupt(self) -> None:
        """Make the workers answer at once."""

    @abstractmethod
    def _describe_loss(self, task: Task, error: WorkerError) -> Outcome:
        """Return the outcome of a task whose worker has died or raised."""


class LocalRunner(Runner[Worker]):
    """A runner whose workers are child processes."""

    def __init__(self, size: int, suspicions: Suspicions, *, in_order: bool = True) -> None:
        super().__init__(size, suspicions, in_order=in_order)
        self._workers: list[Worker] = []

    def close(self) -> None:
        """Kill the busy workers, let the others exit, and wait for all."""
        for worker in self._workers:  # all first, so that they exit in parallel
            if worker in self._running:
                worker.send_kill()
            worker.connection.close()
        while self._workers:
            self._workers.pop().join()

    def _find_idle(self) -> Worker | None:
        return next((worker for worker in self._workers if worker not in self._running), None)

    def _wait(self) -> Iterable[Worker]:
        return wait_for_any(self._running, POLL)

    def _interrupt(self) -> None:
        for worker in self._running:
            worker.send_kill(signal.SIGTERM)
