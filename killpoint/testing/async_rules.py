"""Run the coroutine of an `async def` rule in the first client's host, while the test lets time pass.

Only the test's own stack may apply an action, because a host cannot drive its world.  So the coroutine asks for each call of an operation,
and waits.  The test then makes the call as a plain rule would, and a replay of the rule does the same.

All coroutines of a run share one host, so that a connection can last from one rule to the next.
"""

from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from inspect import CORO_CREATED, getcoroutinestate, iscoroutinefunction
from pathlib import Path
from typing import Any, NoReturn

from hypothesis import reject

from ..sim.engines import Waiter
from ..sim.scenario import ScenarioError
from ..sim.workload.client_task import ClientTask
from .cluster import Cluster, PendingCall
from .errors import ClusterError, is_failure, is_test_error
from .hypothesis_adapter.examples import capture_example

__all__ = ["AsyncRules"]

__tracebackhide__ = True  # pytest shows the user's frames only

MOST_SECONDS = 600.0
"""The virtual seconds for which one coroutine may run.  That is the longest outage of a search."""


@dataclass
class _Request:
    """A call that the coroutine awaits.  `waiter` is None once that wait has ended."""

    start: Callable[[], PendingCall]
    waiter: Waiter | None
    pending: PendingCall | None = None

    @property
    def is_due(self) -> bool:
        return self.pending is None or self.pending.done


class AsyncRules:
    """The coroutines of one run.

    Args:
        cluster: The run's cluster.
        count_request: Gets the name of each coroutine that has sent a request or data, and whether any data has come back meanwhile.

    Attributes:
        task: The one that is running, or None.
    """

    def __init__(self, cluster: Cluster, count_request: Callable[[str, bool], None]) -> None:
        _check_scenario(cluster)
        self._cluster = cluster
        self._count_request = count_request
        self._session = cluster._kp_session
        self._client = cluster.clients[0]
        self._machine = self._session.world.machines[self._client]
        self._incarnation: int | None = None
        self._requests: list[_Request] = []
        self._calls: list[tuple[str, Coroutine[Any, Any, Any]]] = []
        self.task: ClientTask | None = None
        cluster._kp_call_async = self.call

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Return the result of a coroutine, or raise its exception.  Discard the example if its host dies."""
        task = ClientTask(coroutine, _is_outcome, capture_example())
        try:
            began = self._start(task)
            self._wait_for(task)
        finally:
            self.task = None
            self._requests.clear()
            forgotten = [name for name, call in self._calls if _close_unstarted(call)]
            self._calls.clear()
            _close_unstarted(coroutine)
        if forgotten and task.error is None:
            raise ScenarioError(f"{task.name} never awaited its call of {forgotten[0]}: write `await self.cluster.call(...)`")
        if self._machine.asked_at >= began:
            self._count_request(task.name, self._machine.heard_at >= began)
        if task.error is not None:
            raise _choose_error(task.error)
        return task.result  # type: ignore[return-value]

    def call(self, operation: str, start: Callable[[], PendingCall]) -> Coroutine[Any, Any, Any]:
        """Return a coroutine that lets the test `start` a call, and returns its result.  Call this in the running task."""
        call = self._request(start)
        self._calls.append((operation, call))
        return call

    async def _request(self, start: Callable[[], PendingCall]) -> Any:
        assert self.task is not None
        waiter = self.task.client.engine.create_waiter()
        request = _Request(start, waiter)
        self._requests.append(request)
        try:
            answer = await waiter.wait()
        finally:
            request.waiter = None  # a cancelled wait leaves the call running
        if isinstance(answer, Exception):
            raise answer
        return answer._read_result()

    def _start(self, task: ClientTask) -> float:
        """Start a task once its client is idle, and return that time."""
        cluster, session = self._cluster, self._session
        is_ready = cluster._kp_run_until(lambda: session.is_idle(self._client), cluster._kp_find_patience())
        if not is_ready or self._incarnation not in (None, self._machine.incarnation):
            _discard()
        self._incarnation = self._machine.incarnation
        self.task = task
        began = cluster.now
        session.start_task(self._client, task)
        cluster._kp_pass_tick()
        return began

    def _wait_for(self, task: ClientTask) -> None:
        cluster, machine = self._cluster, self._machine
        deadline = cluster.now + MOST_SECONDS

        def has_died() -> bool:
            return not machine.alive or machine.incarnation != self._incarnation

        def is_due() -> bool:
            return task.has_ended or has_died() or any(request.is_due for request in self._requests)

        while not task.has_ended:
            is_in_time = cluster.now < deadline and cluster._kp_run_until(is_due, deadline - cluster.now)
            if self._session.stopped or (has_died() and not task.has_ended):
                _discard()
            if not is_in_time:
                file, line = task.place
                problem = f"{task.name} still waited at {Path(file).name}:{line} after {MOST_SECONDS:g} virtual seconds"
                raise ScenarioError(f"{problem}.  Give that wait a timeout, because a fault can last until a later rule")
            for request in [each for each in self._requests if each.is_due]:
                self._serve(request)

    def _serve(self, request: _Request) -> None:
        if request.pending is not None:
            self._answer(request, request.pending)
            return
        try:
            request.pending = request.start()
        except (ScenarioError, ClusterError) as error:  # its traceback should lead to the line of the call
            self._answer(request, error)

    def _answer(self, request: _Request, answer: PendingCall | Exception) -> None:
        self._requests.remove(request)
        if request.waiter is not None:
            self._session.wake(self._client, request.waiter, answer)


def _check_scenario(cluster: Cluster) -> None:
    label, operations = cluster._kp_kind.label(), cluster._kp_session.operations.values()
    if not cluster.clients:
        raise ScenarioError(f"an async rule needs a client, but {label} runs its hosts without any: give it an @operation")
    if cluster._kp_kind.loop == "trio" and not all(iscoroutinefunction(spec.function) for spec in operations):
        problem = f"an async rule needs an event loop, but the operations of {label} are plain functions"
        raise ScenarioError(f'{problem}: set `loop = "asyncio"`, or make them `async def`')


def _list_leaves(error: BaseException) -> list[BaseException]:
    if not isinstance(error, BaseExceptionGroup):
        return [error]
    return [leaf for member in error.exceptions for leaf in _list_leaves(member)]


def _is_outcome(error: BaseException) -> bool:
    """Return True for the exceptions that a test may raise, including those with which pytest skips and Hypothesis discards."""
    return all(isinstance(leaf, Exception) or type(leaf).__name__ in ("Failed", "Skipped", "StopTest") for leaf in _list_leaves(error))


def _choose_error(error: BaseException) -> BaseException:
    """Return the exception that decides a rule with several tasks: a mistake of the test, or else a failure, or else a rejection."""
    return max(_list_leaves(error), key=lambda leaf: (is_test_error(leaf), is_failure(leaf)))


def _close_unstarted(coroutine: Coroutine[Any, Any, Any]) -> bool:
    """Close a coroutine that has never run, and return True then.  Python would warn about it."""
    is_unstarted = getcoroutinestate(coroutine) == CORO_CREATED
    if is_unstarted:
        coroutine.close()
    return is_unstarted


def _discard() -> NoReturn:
    """End the example.  The machine may have half an update of its model, or the connections of a dead host."""
    reject()
