"""Call a scenario's operations after a run, to see whether the system works.

One unsuccessful call proves nothing.  The system may be slow, a lease may have to expire, or the call may wait for another one, as `acquire`
waits for `release`.  So all clients call all operations in rounds, with growing waits between them.  A healthy system needs no round: it
answers one call of each operation.

Probes come after the verdicts.  They are not part of the history, the trace or the digest.  `hangs.py` judges their results.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import count
from random import Random
from typing import TYPE_CHECKING, NamedTuple

from ...properties.history import FAIL, INFO, OK, Complete, Event, Invoke, Value
from ..base.thread_observer import observe_threads
from ..runtime.debugging import ignoring_breakpoints
from ..scenario import OperationSpec, Unique, any_key
from ..schedule import Action, Call
from .argument_pools import argument_pool
from .clients import Clients
from .keys import is_pool, is_read, list_read_back, may_remove, name_arguments, takes_keys
from .placeholders import fill, replace_keys
from .read_back import Read
from .unique_values import count_unused, renew_unique

if TYPE_CHECKING:
    from ..world import World

__all__ = ["Prober", "Unreadable"]

_WAITS = (0.0, 2.0, 8.0, 20.0, 90.0, 480.0, 3600.0)
"""The virtual seconds before each round.  The rounds outlast the usual leases and timeouts: 10 s, 30 s, 2 minutes, 10 minutes and an hour."""

_SLICE = 5.0
"""The virtual seconds of a wait after which the budget is checked again."""

_READS = 9
"""The reads of a missing key in one round.  A client may choose a host at random, while only the leader answers."""

_STREAK = 12
"""The answers in a row that show a steady operation.  If one of three hosts is silent, random choices miss it this often in 1 % of tries."""

_STARTUP = 1.0
"""The virtual seconds in which restarted clients get ready."""


class Unreadable(NamedTuple):
    """A key, and the outcome of its latest read."""

    key: Value
    problem: str


class Prober:
    """Probes the world of a run that has its verdicts.  The world cannot continue its run afterwards.

    Args:
        world: The world.
        clients: Its clients.
        operations: The scenario's operations.
        actions: The actions of the run.
        since: The virtual time from which the run's own calls count as probes.
        missing: The acknowledged keys that the read-back could not read.
        required: The operations to probe even if they have no weight and were never called.

    Attributes:
        succeeded: The operations for which another host has reported success.
        is_answered: Whether another host has accepted or refused any call.
        pending: The operations that have not been seen to work.
        unsteady: The operations that have been seen to work, but of which further calls got no answer.
        missing: The keys that have not been read.
        unreadable: The first of those keys, once it has been probed.
        events: The history of the probes.
    """

    def __init__(
        self,
        world: World,
        clients: Clients,
        operations: Mapping[str, OperationSpec],
        actions: Sequence[Action],
        since: float,
        missing: Sequence[Value] = (),
        *,
        required: Iterable[str] = (),
    ) -> None:
        self._world = world
        self._clients = clients
        self._operations = operations
        self._unused = count_unused(operations, actions)
        self._random = Random(0)
        self._began = world.now
        self._work_before = world.event_log.index + world.slices
        self.missing = list(missing)
        self.unreadable: Unreadable | None = None
        self.events: list[Event] = []
        self.succeeded: set[str] = set()
        self.is_answered = False
        self.errors: dict[str, str] = {}
        """The error of each operation whose latest call did not succeed."""
        calls = list(_pair_events(world.event_log.history))
        self._earlier_calls = calls
        self._unanswered: set[str] = set()
        self.unsteady: list[str] = []
        self._used: dict[str, list[Value]] = {}
        self._latest_ok: dict[str, Value] = {}
        for invoke, end in calls:
            self._used.setdefault(invoke.function, []).append(invoke.argument)
            if end.outcome is OK:
                self._latest_ok[invoke.function] = invoke.argument
        named = {*self._used, *required}
        self._specs = [spec for spec in operations.values() if spec.weight > 0 or spec.final or spec.name in named]
        self._simplest = {spec.name: _choose_simplest(spec) for spec in self._specs if spec.name not in self._used}
        self.pending = [spec.name for spec in self._specs]
        latest = {invoke.function: (invoke, end) for invoke, end in calls if invoke.time >= since}
        for invoke, end in latest.values():
            self._count(invoke, end)

    @property
    def seconds(self) -> float:
        """The virtual time that the probes have taken."""
        return self._world.now - self._began

    @property
    def work(self) -> int:
        """The events and slices that the probes have taken.  Waiting for an idle system costs none."""
        return self._world.event_log.index + self._world.slices - self._work_before

    def works(self) -> bool:
        """Return True if every operation is answered, every key is read, and one call has succeeded."""
        if self.pending or self.missing:
            return False
        # Operations that ask no other host can only show that they do not fail.
        return bool(self.succeeded) or not self.errors

    @contextmanager
    def detach(self) -> Iterator[None]:
        """Drive the world without monitors, trace or debugger.  All probes belong inside this block."""
        world, log = self._world, self._world.event_log
        history = log.history
        log.history, log.monitors, log.trace = self.events, [], None
        try:
            with observe_threads(None), ignoring_breakpoints(), world.drive:
                self._await_calls()
                yield
        finally:
            world.now, log.history = self._began, history

    def call_pending(self) -> None:
        """Call each pending operation once on the first client, as in its latest successful call."""
        self._read_missing()
        for spec in self._list_harmless():
            if spec.name in self.pending:
                self._call([self._make_call(self._world.clients[0], spec, self._repeat_arguments(spec))])

    def call_in_rounds(self, is_done: Callable[[], bool]) -> None:
        """Wait and call in turn, until `is_done()` or the last round.  A wait that is cut short is still followed by its round."""
        world = self._world
        for wait in _WAITS:
            if world.stopped or is_done():
                return
            until = world.now + wait
            while world.now < until and not world.stopped and not is_done():
                world.run_to(min(until, world.now + _SLICE), last=True)
            self.call_round(self.works)
            self.check_steady()

    def check_steady(self, names: Sequence[str] | None = None) -> None:
        """Repeat operations that seem to work, and make them pending again if a call gets no answer.

        Clients that choose a host at random hide one that never came back.  The default is the operations that have left a probe
        unanswered, in a run whose calls were once answered steadily.
        """
        if not self.works():
            return
        if names is None:
            if not _has_streak(end for _, end in self._earlier_calls):
                return
            names = sorted(self._unanswered)
        self.unsteady = [spec.name for spec in self._specs if spec.name in names and not self._is_steady(spec)]
        self.pending.extend(self.unsteady)

    def _is_steady(self, spec: OperationSpec) -> bool:
        for _ in range(_STREAK):
            call = self._make_call(self._world.clients[0], spec, self._repeat_arguments(spec))
            if any(end.outcome is INFO for end in self._call([call])):
                return False
        return True

    def call_round(self, is_done: Callable[[], bool] = bool) -> None:
        """Call each operation on all clients at once, as a barrier needs.  Then overlap different operations, as a long poll needs."""
        clients = self._world.clients
        self._read_missing()
        specs = self._list_harmless()
        for choose in (self._vary_arguments, self._repeat_arguments):
            for spec in specs:
                if is_done():
                    return
                self._call([self._make_call(client, spec, choose(spec)) for client in clients])
        if len(specs) > 1 and not is_done():
            mixed = [(client, self._random.choice(specs)) for client in clients]
            self._call([self._make_call(client, spec, self._vary_arguments(spec)) for client, spec in mixed])

    def restart_clients(self) -> None:
        """Restart the client hosts, so that they drop their connections and their memory."""
        world = self._world
        for name in world.clients:
            machine = world.machines[name]
            if machine.alive:
                world.kill(machine)
            world.restart(machine)
        world.advance(_STARTUP)

    def forget(self) -> None:
        """Count only the calls from now on."""
        self.succeeded.clear()
        self.pending = [spec.name for spec in self._specs]

    def _list_harmless(self) -> list[OperationSpec]:
        """Return the operations that cannot remove a missing key."""
        if not self.missing:
            return self._specs
        return [spec for spec in self._specs if takes_keys(spec) or is_read(spec) or not may_remove(spec)]

    def _read_missing(self) -> None:
        """Read the missing keys in turn, up to the first that is still unreadable."""
        while self.missing and self._read(self.missing[0]):
            del self.missing[0]
            self.unreadable = None

    def _read(self, key: Value) -> bool:
        clients = self._world.clients
        for choice in range(_READS):
            for spec in list_read_back(self._operations):
                call = Read(spec, key, choice).call(self._world.now, clients[choice % len(clients)])
                for end in self._call([call]):
                    if end.outcome is OK:
                        return True
                    self.unreadable = Unreadable(key, f"{spec.name} of {key!r}: {end.error}")
        return False

    def _repeat_arguments(self, spec: OperationSpec) -> dict[str, Value]:
        if spec.name not in self._used:
            return dict(self._simplest[spec.name])
        return name_arguments(spec, self._latest_ok.get(spec.name, self._used[spec.name][-1]))

    def _vary_arguments(self, spec: OperationSpec) -> dict[str, Value]:
        if spec.name in self._used:
            arguments = name_arguments(spec, self._random.choice(self._used[spec.name]))
        else:
            arguments = dict(self._simplest[spec.name])
        for name, pool in spec.arguments.items():
            if is_pool(pool):
                arguments[name] = self._random.choice(pool)
        return arguments

    def _make_call(self, client: str, spec: OperationSpec, arguments: dict[str, Value]) -> Call:
        """Return a call with new `unique` values.  Each argument is a template, or a value of an earlier call."""
        filled = {name: fill(value, self._unused, self._random.choice) for name, value in arguments.items()}
        renewed = renew_unique(spec, filled, self._unused)
        arguments = {name: replace_keys(spec.arguments[name], value, self._avoid_missing) for name, value in renewed.items()}
        return Call(self._world.now, client, spec.name, arguments)

    def _avoid_missing(self, key: Value) -> Value:
        """Return another key in place of a missing one, because a write would hide its loss."""
        if key not in self.missing:
            return key
        return next(other for other in map("k{}".format, count(1)) if other not in self.missing)

    def _call(self, calls: Iterable[Call]) -> list[Complete]:
        """Start the calls together, and return their outcomes."""
        first = len(self.events)
        for call in calls:
            if not self._world.stopped:
                self._clients.call(call)
        self._await_calls()
        ends = []
        for invoke, end in _pair_events(self.events[first:]):
            self._count(invoke, end)
            ends.append(end)
        return ends

    def _await_calls(self) -> None:
        longest = max(spec.timeout for spec in self._operations.values())
        self._world.run_until(lambda: not self._clients.has_open_call(), within=min(longest + 1.0, _WAITS[-1]))

    def _count(self, invoke: Invoke, end: Complete) -> None:
        name = invoke.function
        # A call that took no time cannot have heard from another host.
        is_remote = end.time != invoke.time
        if is_remote and end.outcome is not INFO:
            self.is_answered = True
        if is_remote and end.outcome is OK:
            self.succeeded.add(name)
        if end.outcome is INFO:
            self._unanswered.add(name)
        if end.outcome is OK:
            self.errors.pop(name, None)
        else:
            self.errors[name] = str(end.error)
        is_settled = end.outcome is OK or (end.outcome is FAIL and self._may_be_refused(self._operations[name]))
        if is_settled and name in self.pending:
            self.pending.remove(name)

    def _may_be_refused(self, spec: OperationSpec) -> bool:
        """Return True if a refusal counts as an answer: an argument may explain it, or the operation has never succeeded."""
        if spec.name not in self._latest_ok:
            return True
        return any(source is not any_key and not isinstance(source, Unique) for source in spec.arguments.values())


def _pair_events(events: Iterable[Event]) -> Iterator[tuple[Invoke, Complete]]:
    """Yield the calls that begin and end among the events, in order of completion."""
    invoked: dict[int, Invoke] = {}
    for event in events:
        if type(event) is Invoke:
            invoked[event.operation] = event
        elif type(event) is Complete and event.operation in invoked:
            yield invoked[event.operation], event


def _has_streak(ends: Iterable[Complete]) -> bool:
    """Return True if `_STREAK` calls in a row were answered."""
    streak = 0
    for end in ends:
        streak = 0 if end.outcome is INFO else streak + 1
        if streak >= _STREAK:
            return True
    return False


def _choose_simplest(spec: OperationSpec) -> dict[str, Value]:
    """Return the first choice for each argument that is not `unique`."""
    arguments: dict[str, Value] = {}
    for name, source in spec.arguments.items():
        if is_pool(source):
            arguments[name] = source[0]
        elif not isinstance(source, Unique):
            arguments[name] = argument_pool(source)[0]
    return arguments
