"""Run a test function and its fixtures once.

The fixtures of one test are set up again in each run, inside the host.  Their state is therefore fresh, and their threads, tasks and files
are simulated.  pytest has already resolved their order and their arguments.
"""

import asyncio
import inspect
from builtins import id  # noqa: A004  # the replacement for hosts would use up numbers that the test sees
from collections.abc import AsyncGenerator, Callable, Generator, Mapping
from dataclasses import dataclass, field
from functools import partial
from itertools import takewhile
from typing import Any

import trio

from ...sim.interpose import current as running
from ...sim.threaded import run_to_end

__all__ = ["Body", "BodyRun", "PerRunFixture", "is_async"]

__tracebackhide__ = True  # pytest shows the user's frames only


def is_async(function: object) -> bool:
    """Return True for an `async def` function, with or without `yield`."""
    return inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)


@dataclass(eq=False)
class PerRunFixture:
    """A fixture that each run sets up.  pytest holds this object in place of the value, so `arguments` can contain others."""

    name: str
    function: Callable[..., Any]
    arguments: Mapping[str, object]


@dataclass(frozen=True)
class Body:
    """A test function, its arguments, and its fixtures in the order of setup.  `reset` is called before each run."""

    function: Callable[..., Any]
    arguments: Mapping[str, object]
    fixtures: tuple[PerRunFixture, ...] = ()
    reset: Callable[[], None] = lambda: None
    parameters: Mapping[str, object] = field(default_factory=dict)
    """The values from `parametrize`, whether the test or a fixture gets them."""


class _Request:
    """pytest's `request`, with finalizers and fixtures that belong to one run."""

    def __init__(self, request: Any, run: BodyRun) -> None:
        self._request = request
        self._run = run

    def __getattr__(self, name: str) -> Any:
        return getattr(self._request, name)

    def addfinalizer(self, finalizer: Callable[[], object]) -> None:
        self._run.finalizers.append(finalizer)

    def getfixturevalue(self, name: str) -> object:
        with running.outside():
            value = self._request.getfixturevalue(name)
        return self._run.resolve(value)


class BodyRun:
    """One execution of a body.  `report` is called with each exception of the test or a fixture, before any teardown."""

    def __init__(self, body: Body, report: Callable[[BaseException], None]) -> None:
        self._body = body
        self._report = report
        self._values: dict[PerRunFixture, object] = {}
        self.finalizers: list[Callable[[], object]] = []
        self._cancel: Callable[[], object] = _abandon
        self._adopt: Callable[[object], object] = lambda value: value
        self._adopted: dict[int, object] = {}
        body.reset()

    def abandon(self) -> None:
        """End a test that is stuck, so that its fixtures are torn down.  Call this in the main thread, like a signal handler."""
        self._cancel()

    def run_blocking(self) -> None:
        """Run a plain test in the calling thread."""
        run_to_end(self.run())

    def run_on_asyncio(self) -> None:
        """Run an `async def` test on a new loop.  Plain fixtures that precede the async ones run outside it, so they can run it too."""
        loop = asyncio.new_event_loop()
        asyncio.set_event_loop(loop)
        try:
            for fixture in takewhile(lambda each: not is_async(each.function), self._body.fixtures):
                self.resolve(fixture)
            task = loop.create_task(self.run())
            self._cancel = partial(loop.call_soon_threadsafe, task.cancel)
            loop.run_until_complete(task)
        except BaseException as error:  # noqa: BLE001  # `report` raises those that are not the test's
            self._report(error)
        finally:
            run_to_end(self._tear_down(0))
        _close_loop(loop)

    async def run_on_trio(self, adopt: Callable[[object], object]) -> None:
        """Run an `async def` test in the calling task.  `adopt` gets each argument of the test, and returns the value to use."""
        self._adopt = adopt
        await self.run(trio.CancelScope())

    async def run(self, scope: trio.CancelScope | None = None) -> None:
        """Set up the remaining fixtures, call the test, and tear those fixtures down."""
        earlier = len(self.finalizers)
        cancelled = None
        try:
            self._adopted = {id(value): self._adopt(value) for value in self._body.arguments.values()}
            for fixture in self._body.fixtures:
                await self._set_up(fixture)
            result = self._call(self._body.function, self._body.arguments)
            if inspect.isawaitable(result):
                await self._await_test(result, scope)
        except (asyncio.CancelledError, trio.Cancelled) as error:
            cancelled = error  # a fixture's task group may have caused it, and then raises the real error at its teardown
        except BaseException as error:  # noqa: BLE001  # `report` raises those that are not the test's
            self._report(error)
        finally:
            await self._tear_down(earlier)
        if cancelled is not None:
            self._report(cancelled)

    async def _await_test(self, result: Any, scope: trio.CancelScope | None) -> None:
        if not is_async(self._body.function):
            getattr(result, "close", lambda: None)()
            raise TypeError("the test is a plain function that returned an awaitable, which nothing would run: make it an `async def`")
        if scope is None:
            await result
            return
        with scope:
            self._cancel = scope.cancel
            await result

    def resolve(self, value: object) -> object:
        """Return this run's value of a fixture, after setting it up if necessary.  Any other value needs no setup."""
        if not isinstance(value, PerRunFixture):
            return self._adopted.get(id(value), value)
        if value not in self._values:
            if is_async(value.function):
                raise TypeError(f"getfixturevalue cannot set up the async fixture {value.name!r}: make it an argument of the test")
            run_to_end(self._set_up(value))
        return self._values[value]

    def _call(self, function: Callable[..., Any], arguments: Mapping[str, object]) -> Any:
        values = {name: self.resolve(value) for name, value in arguments.items()}
        if hasattr(values.get("request"), "getfixturevalue"):
            values["request"] = _Request(values["request"], self)
        return function(**values)

    async def _set_up(self, fixture: PerRunFixture) -> None:
        if fixture in self._values:
            return
        function = fixture.function
        value = self._call(function, fixture.arguments)
        if inspect.isasyncgenfunction(function):
            generator, value = value, await anext(value)
            self.finalizers.append(partial(_finish_async_generator, generator, fixture.name))
        elif inspect.isgeneratorfunction(function):
            generator, value = value, next(value)
            self.finalizers.append(partial(_finish_generator, generator, fixture.name))
        elif inspect.iscoroutinefunction(function):
            value = await value
        self._values[fixture] = self._adopt(value) if id(fixture) in self._adopted else value

    async def _tear_down(self, remaining: int) -> None:
        """Call the finalizers, the latest first, until `remaining` are left.  All are called, also after a failure or in a dead host."""
        if len(self.finalizers) == remaining:
            return
        finalizer = self.finalizers.pop()
        try:
            result = finalizer()
            if inspect.iscoroutine(result):
                await result
        except BaseException as error:  # noqa: BLE001  # `report` raises those that are not the fixture's
            self._report(error)
        finally:
            await self._tear_down(remaining)


class _AbandonedError(BaseException):
    """Raised in a plain test that is stuck, after its failure was recorded."""


def _abandon() -> None:
    raise _AbandonedError


def _close_loop(loop: Any) -> None:
    """Close a loop as `asyncio.run` does.  Most tests leave nothing to shut down, and skipping that saves a fifth of a short run."""
    if asyncio.all_tasks(loop) or loop._asyncgens or loop._default_executor:
        with asyncio.Runner(loop_factory=lambda: loop):
            pass
    loop.close()


def _finish_generator(generator: Generator[object], name: str) -> None:
    for _ in generator:
        raise RuntimeError(f"the fixture {name!r} yields more than once")


async def _finish_async_generator(generator: AsyncGenerator[object], name: str) -> None:
    async for _ in generator:
        raise RuntimeError(f"the fixture {name!r} yields more than once")
