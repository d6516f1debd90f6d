"""The clients of a real run.  They are tasks in the supervisor, so one clock times all operations."""

from collections.abc import Callable, Mapping
from functools import partial

import trio

from ..properties.history import Complete, Invoke, Outcome, Value, is_rejection
from ..properties.values import CopyError
from ..sim.base.frames import defined_at
from ..sim.http.client import HttpCalls, Login
from ..sim.recording.payload import UnfitValueError, capture, capture_result, copy_values, describe_unfit
from ..sim.scenario import OperationSpec, Scenario
from ..sim.scenario.earlier_results import EarlierResults
from ..sim.schedule import Call
from ..sim.workload.operations import execute_operation, revise_outcome
from ..sim.workload.shared_clients import GuestClient
from .bridge import ThreadedClient
from .client_threads import ClientThreads
from .control_channel import HostEvent, crash_detail
from .event_log import RealEventLog
from .host import RealClient

__all__ = ["ClientRunner", "LocalChannel"]


class LocalChannel:
    """The control channel of a host that runs inside the supervisor."""

    def __init__(self, name: str, diary: RealEventLog) -> None:
        self._name = name
        self._diary = diary

    def report_event(self, happening: HostEvent) -> None:
        """Record an event in the event log."""
        self._diary.append_host_event(self._name, 1, happening)

    def hit(self, *_: str) -> None:
        """Do nothing, because clients have no injection points."""


class ClientRunner:
    """Runs one client's operations and records them.

    `now()` returns the seconds since the run began.  `number()` returns the next operation id, shared by all clients.
    `has_ended(server, time)` returns True if the process at a name or address has not run throughout since that time.
    """

    def __init__(
        self,
        client: RealClient | GuestClient,
        scenario: Scenario,
        diary: RealEventLog,
        now: Callable[[], float],
        number: Callable[[], int],
        has_ended: Callable[[str, float], bool],
        results: EarlierResults,
    ) -> None:
        self._results = results
        self.client = client
        self.threads = ClientThreads()
        self._execute = self.threads.execute if isinstance(client, ThreadedClient) else execute_operation
        self.dead = False
        self.outcome = Outcome.INFO
        """Whether the last operation has succeeded."""
        self.idle = trio.Event()
        self.idle.set()
        self._scenario = scenario
        self._diary = diary
        self._now = now
        self._number = number
        self._has_ended = has_ended
        self.login = Login()
        self._processes = 1
        self._process = client.name

    def create_guest(self, name: str, seed: int) -> ClientRunner:
        """Return the runner of another client that shares this client's host and event loop."""
        guest = ClientRunner(
            GuestClient(self.client, name, seed), self._scenario, self._diary, self._now, self._number, self._has_ended, self._results
        )
        guest._execute = self._execute
        return guest

    def mark_busy(self) -> None:
        """Mark the client as busy before its operation starts."""
        self.outcome = Outcome.INFO
        self.idle = trio.Event()

    async def call(self, spec: OperationSpec, action: Call) -> None:
        """Run an operation and record its invocation and completion.  Call `mark_busy` first."""
        values = tuple(action.arguments[name] for name in spec.arguments)
        argument = None if not values else values[0] if len(values) == 1 else values
        try:
            capture(argument)
        except CopyError as unfit:
            raise describe_unfit(f"operation {spec.name} is called with", argument, unfit, defined_at(spec.function)) from None
        began = self._now()
        invoke = Invoke(0, 0.0, self._process, self._number(), spec.name, argument)
        detail: Mapping[str, Value] = {"process": self._process, "operation": invoke.operation, "function": spec.name, "argument": argument}
        cause = self._diary.write(began, "invoke", self.client.name, detail, None, invoke)
        self.client.begin(began)
        calls = HttpCalls(spec.timeout, lambda server, _port: partial(self._has_ended, server, began))
        self.client.http.begin(calls, self.login)
        try:
            ended = await self._execute(self._scenario, spec, self.client, copy_values(action.arguments))
            outcome, result, error = revise_outcome(ended, calls)
        except trio.Cancelled, UnfitValueError:
            raise  # the run is over
        except BaseException as raised:  # noqa: BLE001  # a bug in the operation counts as a host crash
            self._diary.write(self._now(), "crash", self.client.name, crash_detail(raised))
            self.dead = True
            self.idle.set()
            return
        try:
            result, _ = capture_result(result)
        except CopyError as unfit:
            raise describe_unfit(f"operation {spec.name} returns", result, unfit, defined_at(spec.function)) from None
        complete = Complete(0, 0.0, self._process, invoke.operation, outcome, result, error)
        detail = {"process": self._process, "operation": invoke.operation, "outcome": str(outcome), "result": result, "error": error}
        self._diary.write(self._now(), "complete", self.client.name, detail, cause, complete)
        self.outcome = Outcome.OK if is_rejection(complete) else outcome
        if outcome is Outcome.OK:
            self._results.add(spec.name, action.arguments, result)
        if outcome is Outcome.INFO:
            self._processes += 1
            self._process = f"{self.client.name}.{self._processes}"
        self.idle.set()
