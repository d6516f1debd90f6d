"""Make calls that are not actions of the schedule, and wait between them."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property, partial
from math import ceil, inf
from typing import NamedTuple

from ...properties.history import FAIL, INFO, OK, Complete, Event, Invoke, Outcome, Value, is_rejection, render
from ...properties.values.parts import identify
from ..base.error_replies import ErrorReply
from ..base.run_options import FULL, RunOptions
from ..base.thread_observer import observe_threads
from ..engines.debugging import ignoring_breakpoints
from ..scenario.unique_values import count_unused, renew_unique
from ..schedule import Action, Call
from ..workload.clients import Clients
from ..workload.stuck import describe_call
from ..world import MAX_EVENTS, World
from .allowance import Suspicion, check_allowance, confirm_suspicions, report_probe, report_suspicion

__all__ = ["MOST_WORK", "Caller", "Probe", "Result"]

MOST_WORK = 1_000_000
"""The events and wake-ups that one wait may cost.  That is some real seconds, and covers ten minutes of five hosts with fast heartbeats."""

_LAST_EVENT = MAX_EVENTS * 5 // 6
"""The size of a run at which all waiting ends, so that it is never reported as a flood."""

_REST_WORK = 2_000
"""The events and wake-ups after which a rest ends."""

_SLICE = 5.0
"""The virtual seconds of a wait after which its cost is checked."""

_STARTUP = 1.0
"""The virtual seconds in which restarted clients get ready."""

_LOOKS = (0.02, 0.22, 0.92)
"""The times of the looks at a call's stack, as shares of its timeout.  A library's own timeout may end the call early."""


class Probe(NamedTuple):
    """A call that can be made again and again.  It gets new `unique` values each time, unless it `is_exact`."""

    operation: str
    arguments: dict[str, Value]
    client: str
    is_exact: bool = False

    @property
    def identity(self) -> tuple[str, str]:
        """The operation and its arguments, which are the same for all clients."""
        return self.operation, identify(tuple(self.arguments.items()))

    @property
    def subjects(self) -> tuple[str, tuple[str, str], tuple[str, str]]:
        """The operation, the `identity`, and the operation on this client."""
        return self.operation, self.identity, (self.operation, self.client)


class Result(NamedTuple):
    """The end of a call.  `end` is None if the call could not start, or was cut off."""

    probe: Probe
    outcome: Outcome
    error: str
    has_reply: bool = False
    is_instant: bool = False
    end: Complete | None = None
    error_reply: ErrorReply | None = None
    stack: Sequence[str] = ()
    """The last wait of its client, if the call began after `Caller.keeps_stacks_from`."""

    def describe_reply(self) -> list[str]:
        """Return a line of evidence if the call got an HTTP error with a body."""
        if self.error_reply is None or not self.error_reply.body:
            return []
        return [self.error_reply.describe(self.probe.operation)]

    @property
    def unaccepted_status(self) -> int | None:
        """The HTTP status for which `client.http` has raised `Unknown`, or None."""
        if self.error_reply is None or self.error_reply.is_accepted:
            return None
        return self.error_reply.status

    @property
    def is_success(self) -> bool:
        """True if another host has reported success.  An operation that only sleeps proves nothing."""
        return self.outcome is OK and self.has_reply

    @property
    def is_answered(self) -> bool:
        """True for `ok`, and for a call that a host or the operation itself has failed.  A connection that is refused is not an answer."""
        if self.outcome is FAIL:
            return self.has_reply or self.is_instant
        return self.outcome is OK


class Caller:
    """Calls the operations of one run.  `list_used` returns actions among which is the highest `unique` value so far."""

    def __init__(self, world: World, clients: Clients, list_used: Callable[[], Sequence[Action]], options: RunOptions = FULL) -> None:
        self.world = world
        self.options = options
        self.clients = clients
        self.operations = clients.operations
        self._list_used = list_used
        self._reserved: Sequence[Action] = ()
        self.keeps_stacks_from = inf
        self._stacks: dict[int, list[str]] = {}
        self._open: dict[str, tuple[Probe, float]] = {}
        self._make_suspicion: Callable[[str], Suspicion] | None = None

    @contextmanager
    def watch_stall(self, make_suspicion: Callable[[str], Suspicion] | None) -> Iterator[None]:
        """Report the first sign of a stall inside the block to the search, which takes it as decided when the block ends."""
        self._make_suspicion = make_suspicion
        try:
            with confirm_suspicions():
                yield
        finally:
            self._make_suspicion = None

    def note_stall(self, sign: str) -> None:
        """Take a clause that says why the system seems to have stalled."""
        make_suspicion, self._make_suspicion = self._make_suspicion, None
        if make_suspicion is not None:
            report_suspicion(make_suspicion(sign))

    @cached_property
    def _unused(self) -> Iterator[int]:
        return count_unused(self.operations, [*self._list_used(), *self._reserved])

    def reserve_unique(self, actions: Sequence[Action]) -> None:
        """Keep the probes from taking the `unique` values of actions that are still to come."""
        self._reserved = actions

    @property
    def work(self) -> int:
        """The events and wake-ups of the run so far.  Waiting for an idle system costs none."""
        return self.world.event_log.digest.length

    def renew(self, probe: Probe) -> Probe:
        """Return the probe with `unique` values that no call has used."""
        return probe._replace(arguments=renew_unique(self.operations[probe.operation], probe.arguments, self._unused))

    def start(self, probe: Probe) -> bool:
        """Start a call.  Return False if its client is not idle, or the run has stopped."""
        if self.world.stopped:
            return False
        report_probe(probe.operation)
        arguments = probe.arguments if probe.is_exact else self.renew(probe).arguments
        if not self.clients.call(Call(self.world.now, probe.client, probe.operation, arguments)):
            return False
        self._open[probe.client] = probe, self.world.now
        invoke = self.clients.states[probe.client].open
        if invoke is not None and invoke.time >= self.keeps_stacks_from:
            timeout = self.operations[probe.operation].timeout
            for share in _LOOKS:
                self.world.look_at(invoke.time + share * timeout, partial(self._keep_stack, probe.client, invoke))
        return True

    def _keep_stack(self, client: str, invoke: Invoke) -> None:
        state = self.clients.states[client]
        if state.open is invoke:
            self._stacks[invoke.operation] = describe_call(state.machine, invoke.function)

    def collect(self) -> list[Result]:
        """Return the results of the calls that have ended since the last collection."""
        results = []
        for client, (probe, began) in list(self._open.items()):
            state = self.clients.states[client]
            if state.open is None and (end := state.ended) is not None:
                del self._open[client]
                reply = self.clients.error_replies.get(end.operation)
                stack = self._stacks.pop(end.operation, ())
                outcome = OK if is_rejection(end) else end.outcome  # a rejection is as good an answer
                results.append(Result(probe, outcome, end.error or "", state.has_reply, end.time == began, end, reply, stack))
        return results

    def call(self, *probes: Probe) -> list[Result]:
        """Start calls on different clients together, wait for them, and return their results in the same order."""
        check_allowance()
        self._open.clear()
        started = [probe.client for probe in probes if self.start(probe)]
        self.await_idle(*started)
        ended = {result.probe.client: result for result in self.collect()}
        results = [ended.get(probe.client) or Result(probe, INFO, self.clients.explain_skip(probe.client)) for probe in probes]
        for result in results:
            if self._make_suspicion is not None and not result.is_answered:
                self.note_stall(f"with no fault active, {self.describe(result.probe)} ended with: {result.error}")
        return results

    def call_after_silence(self, probe: Probe) -> Result:
        """Make a call, and repeat it unless it is answered.  Its first attempt may meet a connection that an idle timeout has closed."""
        [result] = self.call(probe)
        if not result.is_answered:
            [result] = self.call(probe)
        return result

    def call_rested(self, probe: Probe, seconds: float) -> Result:
        """Make a call, and repeat it after a rest of `seconds` unless it succeeds."""
        result = self.call_after_silence(probe)
        if result.outcome is OK or not seconds:
            return result
        self.rest(seconds)
        return self.call_after_silence(probe)

    def rest(self, seconds: float) -> None:
        """Let time pass as long as that is cheap, because a healthy run may need a rest too."""
        self.wait(seconds, _REST_WORK)

    def await_idle(self, *clients: str) -> None:
        """Let the open calls of these clients end."""
        states = [self.clients.states[client] for client in clients]
        longest = max((spec.timeout for spec in self.operations.values()), default=0.0)
        self.world.run_until(lambda: all(state.open is None for state in states), within=longest + 1.0)

    def wait(self, seconds: float, work: int | None = None) -> bool:
        """Let virtual time pass.  Return False if the run has stopped, or the wait has ended early because it cost more than `work`."""
        world = self.world
        until, limit = world.now + seconds, min(self.work + (work or MOST_WORK), _LAST_EVENT)
        while world.now < until and not world.stopped:
            if self.work >= limit:
                return False
            check_allowance()  # few events may take long
            idle = (world.heap[0][0] if world.heap else until) - world.now
            slices = max(ceil(min(idle, seconds) / _SLICE), 1)  # an idle world has no cost to check
            world.run_to(min(until, world.now + slices * _SLICE), last=True)
        return not world.stopped

    def restart_clients(self) -> None:
        """Restart the client hosts, so that they drop their connections and their memory."""
        world = self.world
        for machine in map(world.machines.__getitem__, world.clients):
            if machine.alive:
                world.kill(machine)
            world.restart(machine)
        self.wait(_STARTUP)

    @contextmanager
    def detach(self) -> Iterator[list[Event]]:
        """Drive a finished run without monitors, trace or debugger.  Yield the list that takes the place of its history."""
        world, log = self.world, self.world.event_log
        history, ended = log.history, world.now
        log.history, log.monitors, log.trace = [], [], log.probe_trace
        try:
            with observe_threads(None), ignoring_breakpoints(), world.drive:
                self.await_idle(*self.clients.states)
                yield log.history
        finally:
            # The probes are not part of the run, so its end and its history must not show them.
            world.now, log.history = ended, history

    def describe(self, probe: Probe) -> str:
        """Return `put(key='k1', value=...)`, with dots for the arguments that get new `unique` values."""
        renewed = probe.arguments
        if not probe.is_exact:
            renewed = renew_unique(self.operations[probe.operation], probe.arguments, iter(range(10**6, 10**7)))
        parts = [f"{name}={render(value) if value == probe.arguments.get(name) else '...'}" for name, value in renewed.items()]
        return f"{probe.operation}({', '.join(parts)})"
