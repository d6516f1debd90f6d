"""The clients of a run: their program, and the events that their calls add to the history."""

import inspect
from collections.abc import Callable, Mapping
from functools import partial
from typing import NamedTuple

from ...properties.history import FAIL, INFO, OK, Complete, Invoke, Outcome, Value, is_rejection
from ...properties.values import CopyError
from ..base.error_replies import ErrorReply
from ..base.frames import defined_at
from ..engines.engine import Waiter
from ..http.client import HttpCalls
from ..machine import Machine
from ..recording.digest import Tag
from ..recording.payload import capture, capture_result, copy_values, describe_unfit, encode_argument
from ..scenario import Client, OperationSpec, Scenario, ScenarioError
from ..scenario.earlier_results import EarlierResults
from ..schedule import Call
from ..threaded.kept_thread import KeptThread
from ..world import World
from .cancelling import Canceller
from .client_task import ClientTask
from .operations import TIMEOUT, execute_in_thread, execute_operation, revise_outcome
from .rejections import copy_rejection
from .shared_clients import serve_together
from .storms import StormWatch
from .stuck import describe_call, is_answered

__all__ = ["Clients"]

_ROUNDING = 1e-6
"""The seconds by which a timeout may seem to come early."""

_ENDED = {outcome: str(outcome) for outcome in Outcome}

_JUST_BEFORE = 1e-4
"""The virtual seconds before a call's timeout at which its stack is still intact."""


class Overdue(NamedTuple):
    """A call of a `must_end` operation that was still open at its timeout, and the stack of its client at that time."""

    invoke: Invoke
    timeout: float
    stack: list[str]


class _ClientState:
    """The state of one client: its waiter, its open operation and its process name in the history."""

    def __init__(self, name: str, machine: Machine) -> None:
        self.name = name
        self.machine = machine
        self.processes = 1
        self.process = name
        self.waiter: Waiter | None = None  # set while the client waits for a call
        self.open: Invoke | None = None
        self.ended: Complete | None = None
        self.has_reply = False
        """Whether the latest call has ended on a reply from another host."""


class Clients:
    """Starts calls on the client hosts of one world, and records their outcomes.  Error messages name the scenario as `label`.

    Attributes:
        operations: The scenario's operations, by name.
        properties: The scenario's properties.
        are_under_test: Whether a stall that only the clients cause is a violation.
        started: The number of calls that have started, which is also the id of the latest.
        skipped: The number of calls whose client was busy, paused or down.
        last_unanswered: The virtual time at which a call last ended with neither a success nor a rejection, or -1.
        first_success: The end of the first call for which another host reported success.
        last_success: The end of the latest such call.
        failed_by_host: The ids of the rejected calls, and of those that failed after a reply from another host.
        error_replies: The HTTP error of each unsuccessful call that got one, by its id.
        results: The results that `earlier` can refer to.
        overdue: The first call that had to end by itself, and did not.
        listeners: Each gets the client's name and the outcome of every call that ends.
    """

    def __init__(self, scenario: Scenario, operations: Mapping[str, OperationSpec], label: str) -> None:
        self._scenario = scenario
        self.operations = operations
        self.properties = scenario.properties
        self.are_under_test = scenario._kp_tests_clients()
        self._label = label
        self._blocking = {name for name, spec in operations.items() if not inspect.iscoroutinefunction(spec.function)}
        self.states: dict[str, _ClientState] = {}
        self.canceller = Canceller()
        self._storms = StormWatch()
        self.started = self.skipped = 0
        self.last_unanswered = -1.0
        self.first_success: Complete | None = None
        self.last_success: Complete | None = None
        self.failed_by_host: set[int] = set()
        self.error_replies: dict[int, ErrorReply] = {}
        self.results = EarlierResults()
        self.overdue: Overdue | None = None
        self.listeners: list[Callable[[str, Outcome], None]] = []

    def attach(self, world: World) -> None:
        """Use the client hosts of `world`, which must run the result of `create_program`."""
        self._world = world
        world.check_limits = self._storms.check
        for name in world.clients:
            host = world.clients[0] if world.config.clients_share_host else name
            self.states[name] = _ClientState(name, world.machines[host])

    def start(self) -> None:
        """Let clients start, so that a call at time 0 finds its client ready."""
        with self._world.drive:
            for client in self.states.values():
                self._world.run_now(client.machine)

    def close(self) -> None:
        """Take no more calls."""
        for client in self.states.values():
            client.waiter = None  # the task would keep its whole host alive

    def dissolve(self) -> None:
        """Break the reference cycles through the clients' program.  See `World.dissolve`."""
        self.states.clear()
        self.listeners.clear()
        del self._world

    def list_open(self) -> list[Invoke]:
        """Return the calls that have not ended."""
        return [client.open for client in self.states.values() if client.open is not None]

    def has_open_call(self) -> bool:
        """Return True if a call has not ended."""
        return any(client.open is not None for client in self.states.values())

    def list_idle(self) -> list[str]:
        """Return the clients that can start an operation."""
        return [name for name, client in self.states.items() if client.waiter is not None and not client.machine.paused]

    def resolve(self, action: Call) -> tuple[OperationSpec, _ClientState]:
        """Return the operation and the client of a call.  Raise ScenarioError if the call does not fit the scenario."""
        spec = self.operations.get(action.operation)
        client = self.states.get(action.client)
        if spec is None or client is None:
            what = f"operation {action.operation!r}" if spec is None else f"client {action.client!r}"
            have = ", ".join(self.operations if spec is None else self.states)
            raise ScenarioError(f"{self._label} has no {what}; it has {have or 'none'}")
        arguments = action.arguments
        if (arguments or spec.arguments) and arguments.keys() != spec.arguments.keys():
            raise ScenarioError(f"operation {spec.name} takes {', '.join(spec.arguments) or 'no arguments'}, not {arguments}")
        return spec, client

    def call(self, action: Call) -> bool:
        """Start an operation on a client.  Return False if the client is busy, paused or down, or a reference has no result."""
        spec, client = self.resolve(action)
        machine = client.machine
        if client.waiter is None or machine.paused:
            self.skipped += 1
            return False
        arguments = self.results.resolve(spec, action.arguments)
        if arguments is None:
            return False
        world = self._world
        argument: Value = None
        if arguments:
            argument = tuple([arguments[name] for name in spec.arguments]) if len(arguments) > 1 else next(iter(arguments.values()))
        try:
            code = encode_argument(argument)
        except CopyError as error:
            unfit = describe_unfit(f"operation {spec.name} is called with", argument, error, defined_at(spec.function))
            raise ScenarioError(f"{self._label}: {unfit}") from None
        self.started += 1
        log = world.event_log
        log.index = index = log.index + 1
        invoke = client.open = Invoke(index, world.now, client.process, self.started, spec.name, argument)
        world.note((Tag.INVOKE, world.now, client.process, spec.name, code))
        if log.trace is not None:
            detail = {"process": client.process, "operation": invoke.operation, "function": spec.name, "argument": argument}
            log.traced(index, "invoke", machine.name, None, detail)
        log.record(invoke)
        if spec.must_end:
            world.look_at(world.now + spec.timeout - _JUST_BEFORE, partial(self._check_end, client, invoke, spec.timeout))
        if self.canceller.waiting:
            spec = self.canceller.wrap(spec, self._scenario.loop)
        waiter, client.waiter = client.waiter, None
        waiter.give((spec, arguments, invoke))
        world.run(machine)
        return True

    def start_task(self, name: str, task: ClientTask) -> None:
        """Let an idle client start a task.  It stays free for calls."""
        client = self.states[name]
        waiter, client.waiter = client.waiter, None
        assert waiter is not None
        self.wake(name, waiter, task)

    def wake(self, name: str, waiter: Waiter, value: object) -> None:
        """End a wait on a client's host, and run that host."""
        waiter.give(value)
        self._world.run(self.states[name].machine)

    def _check_end(self, client: _ClientState, invoke: Invoke, timeout: float) -> None:
        if client.open is invoke and not client.machine.paused and self.overdue is None:
            self.overdue = Overdue(invoke, timeout, describe_call(client.machine, invoke.function))

    def explain_skip(self, name: str) -> str:
        """Return the reason why a client cannot start an operation now."""
        client = self.states[name]
        machine = client.machine
        if not machine.alive:
            return f"{machine.name} was down"
        if machine.paused:
            return f"{machine.name} was paused"
        if client.open is not None:
            return f"{client.name} was busy"
        if client.waiter is not None:
            return "no call had returned a result for earlier()"
        return f"{machine.name} was starting"

    async def _serve(self, host: Client) -> None:
        """Run a client host: wait for a call, execute it and record its outcome, forever.

        One event loop serves all calls, so connection pools last.
        """
        client, engine = self.states[host.name], host.engine
        handle = client.machine.handle
        limit = engine.create_limiter()
        kept = KeptThread() if self.are_under_test and not self._world.config.fresh_threads else None
        while True:
            client.waiter = engine.create_waiter()
            order = await client.waiter.wait()
            if type(order) is ClientTask:
                order.start(host, client.machine)
                continue
            spec, given, invoke = order
            host.begin(invoke.time)
            calls = HttpCalls(spec.timeout, client.machine.watch_stream)
            host.http.begin(calls, client.machine.login)
            arguments = copy_values(given)
            is_abandoned = partial(self.canceller.has_abandoned, invoke.index)
            on_rejection = partial(self._keep_rejection, invoke.operation) if spec.raises else None
            if spec.name in self._blocking:
                ended = await execute_in_thread(self._scenario, spec, host, arguments, is_abandoned, kept, on_rejection)
            else:
                ended = await execute_operation(self._scenario, spec, host, arguments, limit, is_abandoned, on_rejection)
            if client.machine.handle is not handle:  # the client was killed
                return
            if ended[2] == TIMEOUT and handle is not None and (sender := handle.find_unread_sender(invoke.time)):
                ended = INFO, None, f"{TIMEOUT} with an unread message from {sender}; answer a request with message.reply(), not send()"
            if calls.error_reply is not None and ended[0] is not OK:
                self.error_replies[invoke.operation] = calls.error_reply
            if not self._finish_call(client, spec, given, invoke, *revise_outcome(ended, calls)):
                await engine.create_waiter().wait()

    def _keep_rejection(self, operation: int, error: Exception) -> None:
        rejections = self._world.event_log.rejections
        if rejections is not None:
            rejections[operation] = copy_rejection(error)

    async def _serve_all(self, host: Client) -> None:
        """Serve all clients on the first client's host."""
        first, *guests = self.states
        if host.name == first:
            await serve_together(host, guests, self._serve)
        else:
            await host.engine.create_waiter().wait()

    def create_program(self) -> Callable[[Client], object]:
        """Return the clients' program.  Blocking operations without asyncio need a plain function, which gets the thread engine."""
        serve = self._serve_all if self._scenario._kp_clients_share_host else self._serve
        if self._blocking and self._scenario.loop == "trio":
            return lambda host: host.engine.call(serve(host))
        return serve

    def _finish_call(
        self,
        client: _ClientState,
        spec: OperationSpec,
        arguments: Mapping[str, Value],
        invoke: Invoke,
        ended: Outcome,
        result: Value,
        error: str | None,
    ) -> bool:
        """Record the outcome of an operation.  Return False if its result cannot be recorded, which ends the run."""
        try:
            snapshot, code = capture_result(result)
        except CopyError as unfit:
            self._world.event_log.fail(describe_unfit(f"operation {spec.name} returns", result, unfit, defined_at(spec.function)))
            return False
        if ended is OK:
            self.results.add(spec.name, arguments, snapshot)
        self._complete(client, invoke, ended, snapshot, error, code)
        return True

    def _complete(self, client: _ClientState, invoke: Invoke, ended: Outcome, result: Value, error: str | None, code: bytes) -> None:
        world = self._world
        log = world.event_log
        log.index = index = log.index + 1
        client.open = None
        world.note((Tag.COMPLETE, world.now, invoke.operation, _ENDED[ended], code))
        if log.trace is not None:
            detail = {"process": invoke.process, "operation": invoke.operation, "outcome": str(ended), "result": result, "error": error}
            log.traced(index, "complete", client.machine.name, invoke.index, detail)
        if ended is INFO or (ended is FAIL and result is None):
            self.last_unanswered = world.now
        for listener in self.listeners:
            listener(client.name, ended)
        if ended is INFO:
            client.processes += 1
            client.process = f"{client.name}.{client.processes}"
        client.ended = end = Complete(index, world.now, invoke.process, invoke.operation, ended, result, error)
        self._note_reply(client, invoke, end)
        if world.noise.calmed:
            self._storms.note_call(world, invoke.function, is_answered=ended is OK or invoke.operation in self.failed_by_host)
        log.record(end)

    def _note_reply(self, client: _ClientState, invoke: Invoke, end: Complete) -> None:
        if is_rejection(end):
            self.failed_by_host.add(end.operation)
        if end.outcome is OK or is_rejection(end):
            client.has_reply = client.machine.heard_at > invoke.time
            if client.has_reply:
                self.first_success = self.first_success or end
                self.last_success = end
            return
        is_cut_off = end.outcome is INFO and end.time - invoke.time > self.operations[invoke.function].timeout - _ROUNDING
        client.has_reply = is_answered(client.machine, invoke.time, may_back_off=not is_cut_off)
        if client.has_reply and end.outcome is FAIL:
            self.failed_by_host.add(end.operation)

    def record_death(self, machine: Machine) -> None:
        """Complete the open operation of a killed client as `info`."""
        for client in self.states.values():
            if client.machine is not machine:
                continue
            client.waiter = None
            if client.open is not None:
                self._complete(client, client.open, Outcome.INFO, None, "the client died", capture(None)[1])
