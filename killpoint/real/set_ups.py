"""Run a scenario's set-ups before time 0 of a real run.  Like clients, they run in the supervisor."""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import trio

from ..sim.http.client import HttpCalls, Login
from ..sim.workload.set_ups import RETRY_DELAY
from .bridge import ThreadedClient, in_trio
from .host import RealClient

__all__ = ["run_set_up"]


class SetUpError(Exception):
    """A set-up did not return in time."""


async def run_set_up(program: Callable[[Any], Any], client: RealClient, calls: HttpCalls, login: Login) -> Login:
    """Run a set-up that starts with `login`, and return the login that it leaves.

    Raises:
        SetUpError: It did not return within `calls.timeout`.
        Exception: Any exception of the set-up.
    """
    assert calls.timeout is not None
    calls.pause = partial(_pause, time.monotonic() + calls.timeout)
    client.http.begin(calls, login)
    with trio.move_on_after(calls.timeout) as scope:
        if not isinstance(client, ThreadedClient):
            await program(client)
        elif inspect.iscoroutinefunction(program):
            await trio.to_thread.run_sync(lambda: asyncio.run(program(client)), abandon_on_cancel=True)
        else:
            await trio.to_thread.run_sync(program, client, abandon_on_cancel=True)
    if scope.cancelled_caught:
        raise SetUpError(f"the set-up did not return within {calls.timeout:g} seconds; if it needs longer, use set_up(timeout=...)")
    return client.http.export_login()


def _pause(deadline: float) -> bool | Awaitable[bool]:
    """Implement `HttpCalls.pause` for a deadline on the monotonic clock."""
    has_time = time.monotonic() + 2 * RETRY_DELAY <= deadline
    seconds = RETRY_DELAY if has_time else 0.0

    async def wait(sleep: Callable[[float], Awaitable[None]]) -> bool:
        await sleep(seconds)
        return has_time

    if in_trio():
        return wait(trio.sleep)
    if asyncio._get_running_loop() is not None:
        return wait(asyncio.sleep)
    time.sleep(seconds)
    return has_time
