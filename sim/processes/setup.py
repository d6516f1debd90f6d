"""Run programs before the runs, in a small world of their own.

The world has no noise and a fixed seed.  Its result is therefore the same in every process, even if a schema calls `now()` or `random()`.
"""

import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from ...properties.history import Incident
from ..base.frames import is_installed, is_program
from ..base.user_errors import describe_user_error
from ..devices.clock import EPOCH
from ..engines.debugging import ignoring_breakpoints
from ..world import World
from .errors import ServerError

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["BUILD_TIME", "SetupWorld", "open_setup_world"]

BUILD_TIME = EPOCH - 86_400
"""The Unix time in a setup world.  It is a day before runs start, so that the rows of a schema are in their past."""

_TIME_LIMIT = 3600.0
"""The virtual seconds that a program may take."""


class SetupWorld:
    """A world whose failures are errors, and not verdicts."""

    def __init__(self, world: World) -> None:
        self.world = world
        self._failures: list[str] = []
        failures = self._failures
        self.world.errors.call_on_report(lambda error: failures.append(_describe(error)))

    def await_end(self, machine: Machine, purpose: str, lines: int = 5) -> None:
        """Run until a host's program has ended.  `purpose` is the subject of error messages, which end with `lines` of output.

        Raises:
            ServerError: A program failed, or this one did not end.
        """
        world, failures = self.world, self._failures
        has_ended = world.run_until(lambda: not machine.alive, within=_TIME_LIMIT)
        if world.event_log.inconclusive is not None:
            failures.append(world.event_log.inconclusive.reason)
        crashes = [event.detail for event in world.event_log.history if isinstance(event, Incident) and event.kind == "crash"]
        failures += [f"{crash['error']}: {crash['message']}" for crash in crashes]
        output = [line.text for line in world.event_log.logs[-lines:]]
        if failures:
            raise ServerError("\n".join([f"{purpose} failed: {failures[0]}", *output]))
        if not has_ended:
            where = machine.engine.where() if machine.engine is not None else "nowhere"
            raise ServerError("\n".join([f"{purpose} did not end in {_TIME_LIMIT:g} virtual seconds; it waits at {where}", *output]))


@contextmanager
def open_setup_world(programs: Mapping[str, Callable[[Any], object]], *, shared_localhost: bool | None = None) -> Iterator[SetupWorld]:
    """Boot a world with these hosts, and tear it down after the block."""
    setup = SetupWorld(World(programs, loop="asyncio", preemption=None, may_lose_power=False, shared_localhost=shared_localhost))
    try:
        with ignoring_breakpoints():
            for machine in setup.world.machines.values():
                machine.clock.offset = BUILD_TIME - EPOCH
            setup.world.boot()
            yield setup
    finally:
        setup.world.tear_down()


def _describe(error: BaseException) -> str:
    if isinstance(error, ServerError):
        return str(error)
    if not isinstance(error, Exception):
        return repr(error)
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if is_program(frame.filename)]
    own = [frame for frame in frames if not is_installed(frame.filename)]
    if own and own[-1] is not frames[-1]:  # a driver has raised the error, so name the migration too
        return f"{describe_user_error(error)}, called from {own[-1].filename}:{own[-1].lineno}"
    return describe_user_error(error)
