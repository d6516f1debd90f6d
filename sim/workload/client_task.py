"""Run a coroutine of the test's as a task of a client host, beside that client's calls.

The task is no operation, so the history has nothing of it.  Each `await` of the user's own code is an injection point.
"""

import asyncio
import contextvars
from collections.abc import Callable, Coroutine
from functools import partial
from types import FrameType
from typing import Any

import trio

from ..base.frames import await_chain, awaited_object
from ..base.origins import Owner, find_origin
from ..http.client import HttpCalls
from ..injecting.targeting import AWAIT
from ..machine import Machine
from ..scenario import Client
from .cancelling import watch_suspensions

__all__ = ["ClientTask"]

__tracebackhide__ = True  # pytest shows the user's frames only

_HTTP_TIMEOUT = 2.0
"""The default timeout of `client.http`, which is also an operation's default."""


class ClientTask:
    """One coroutine.  Of its exceptions, it keeps those for which `is_outcome` returns True.  The others belong to the event loop.

    `prepare` is called first, in the thread of that loop.

    Attributes:
        client: The client on which it runs, once it has started.
        place: The file and the line of the user's latest `await`.
    """

    client: Client

    def __init__(
        self, coroutine: Coroutine[Any, Any, Any], is_outcome: Callable[[BaseException], bool], prepare: Callable[[], None]
    ) -> None:
        self._prepare = prepare
        self._coroutine: Any = coroutine
        self.name: str = coroutine.__name__  # type: ignore[attr-defined]
        self._is_outcome = is_outcome
        self._awaited: object = None
        self.place = "", 0
        self.has_ended = False
        self.result: object = None
        self.error: BaseException | None = None

    def start(self, client: Client, machine: Machine) -> None:
        """Add the task to the event loop.  Call this in the client's host."""
        self._prepare()
        self.client = client
        client.begin(machine.world.now)
        client.http.begin(HttpCalls(_HTTP_TIMEOUT, machine.watch_stream), machine.login)
        if machine.world.config.loop == "asyncio":
            self._task = asyncio.create_task(self._run(machine))  # the loop keeps only a weak reference
        else:
            trio.lowlevel.spawn_system_task(self._run, machine, name=self.name, context=contextvars.copy_context())

    async def _run(self, machine: Machine) -> None:
        try:
            self.result = await watch_suspensions(self._coroutine, partial(self._pass_await, machine))
        except BaseException as error:
            if not self._is_outcome(error):
                raise
            self.error = error
        self.has_ended = True

    def _pass_await(self, machine: Machine) -> None:
        """Hit the injection point, unless the coroutine has suspended within the same `await` before."""
        own = [part for part in await_chain(self._coroutine) if _is_users(getattr(part, "cr_frame", None))]
        innermost = own[-1] if own else self._coroutine
        awaited = awaited_object(innermost)
        if awaited is self._awaited:
            return
        self._awaited = awaited
        self.place = innermost.cr_frame.f_code.co_filename, innermost.cr_frame.f_lineno
        if machine.armed:
            machine.world.targeting.hit(machine, AWAIT)


def _is_users(frame: FrameType | None) -> bool:
    return frame is not None and find_origin(frame.f_code.co_filename).owner is Owner.USER
