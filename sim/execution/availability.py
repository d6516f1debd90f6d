"""The check behind `Available`: call a system while a fault lasts, as TigerBeetle's liveness mode does.

It runs just before the recovery phase of a schedule with `keeps_fault`.  Its calls are part of the history.  An operation has stalled if:

1. A connected quorum owes service (`lasting_faults.py`).
2. No call of the operation succeeds in the allowed time.
3. None succeeds after that time either, although the clients ask the healthy hosts.  So their choice of a host is not to blame.
4. It succeeds repeatedly once the fault has ended.  So neither a held lock nor its arguments are to blame.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from math import inf
from typing import TYPE_CHECKING

from msgspec.structs import asdict

from ...properties.history import FAIL, OK, Complete, Invoke
from ...properties.verdict import SERVICE_INCIDENT, Service, ServiceDemand, ServiceFinding
from ..budget import impaired
from ..record import Doubt, Severity, Strike
from ..scenario import OperationSpec, Scenario
from ..schedule import Action, Call
from .clients import Clients
from .keys import is_known_write, is_read
from .lasting_faults import LastingFaults
from .probes import Prober
from .stall_cycle import StallCycle
from .unique_values import has_unique

if TYPE_CHECKING:
    from ..machine import Machine
    from ..world import World

__all__ = ["check_availability", "find_patience", "is_service_owed", "list_promises"]

_LEAST_SECONDS, _CALMS = 90.0, 4
"""The default patience outlasts a lease of a minute, and several times what the scenario allows for a recovery."""

_MOST_SECONDS, _CHEAP_WORK = 600.0, 10_000
"""The default patience grows to this time while it costs few events and slices.  Systems with long timeouts have few."""

_MOST_WORK = 1_000_000
"""The events and slices that one wait may cost.  Two such waits stay below the event limit of a run."""

_PAUSES = (0, 1, 3)
"""The pause before each round, in units of `calm`.  One round is not enough, because a leader may still serve from its lease."""

_LEAST_GAP, _BACK_OFF = 0.05, 0.2
"""The seconds between calls, and the share of the time waited to which they grow.  Many unanswered writes make a history hard to check."""

_FOCUS = 0.8
"""The share of calls for the operations that have not succeeded.  They may wait for another one, as `acquire` waits for `release`."""

_CALLS_PER_HOST = 12
"""The calls after which a client's choice of hosts is known.  Random choices miss one host this often once in 100,000 tries."""

_LEAST_GRACE = 1.0
"""The seconds that the last host to be asked gets for its answer, at least."""

_PROOFS = 8
"""The successes that show that an operation works without the fault.  Chance puts so many into one half of the calls 1 time in 256."""

_WATCHED = "availability"
"""A key in `Machine.armed` that makes the machine report its sends."""


def list_promises(scenario: Scenario | type[Scenario]) -> list[ServiceDemand]:
    """Return the scenario's `Available` properties, the most urgent first."""
    return sorted(_list_demands([*scenario.properties, *scenario.liveness]), key=lambda prop: find_patience(prop, scenario.calm))


def _list_demands(properties: Iterable[object]) -> list[ServiceDemand]:
    """Return each `Available` among the properties and their parts."""
    found = []
    for prop in properties:
        if isinstance(prop, ServiceDemand):
            found.append(prop)
        elif isinstance(parts := getattr(prop, "properties", None), tuple | list):
            found += _list_demands(parts)
    return found


def find_patience(prop: ServiceDemand, calm: float) -> float:
    """Return the least virtual seconds for which an operation must fail before it has stalled."""
    return prop.within or max(_LEAST_SECONDS, _CALMS * calm)


def is_service_owed(world: World, scenario: Scenario, strikes: Sequence[Strike]) -> bool:
    """Return True if a check that began now would demand service."""
    patiences = [find_patience(prop, scenario.calm) for prop in list_promises(scenario)]
    return any(LastingFaults(world, scenario, strikes, seconds).find_excuse() is None for seconds in patiences)


def check_availability(
    world: World, scenario: Scenario, clients: Clients, actions: Sequence[Action], strikes: Sequence[Strike]
) -> list[Call]:
    """Record a finding for each `Available` of the scenario.  Return the calls that were made."""
    calls: list[Call] = []
    for prop in list_promises(scenario):
        if world.stopped:
            break
        world.noise.calm()
        clients.canceller.disarm()
        for machine in world.machines.values():
            machine.armed.clear()
        patience = find_patience(prop, scenario.calm)
        faults = LastingFaults(world, scenario, strikes, patience)
        faults.end_others()
        caller = _Caller(world, clients, scenario.operations(), [*actions, *calls], prop)
        finding = _Check(world, prop, scenario.calm, faults, caller).run()
        calls += caller.calls
        if not world.stopped:
            world.event_log.emit(SERVICE_INCIDENT, None, None, asdict(finding))
            caller.await_calls()
    return calls


class _Caller(Prober):
    """Keeps all clients calling, with the arguments that probes have.

    Attributes:
        demanded: The operations that must succeed.
        successes: The number of successful calls of each operation in this round.
        failures: The ends of the other calls of this round.
    """

    def __init__(
        self, world: World, clients: Clients, operations: Mapping[str, OperationSpec], actions: Sequence[Action], prop: ServiceDemand
    ) -> None:
        super().__init__(world, clients, operations, actions, since=inf, required=prop.functions or ())
        self._drawn = [name for name, spec in operations.items() if spec.weight > 0]
        self._accepts_refusals = prop.functions is None
        self.demanded = [spec.name for spec in self._specs if spec.name in (prop.functions or self._drawn)]
        self.calls: list[Call] = []
        self.successes: Counter[str] = Counter()
        self.failures: dict[str, list[Complete]] = {}
        self._refused: set[str] = set()
        self._functions: dict[int, str] = {}
        self._position = len(world.event_log.history)

    def begin_round(self) -> None:
        """Forget the outcomes so far."""
        self._count_outcomes()
        self.successes.clear()
        self._refused.clear()
        self.failures = {name: [] for name in self._operations}

    def list_unserved(self) -> list[str]:
        """Return the operations that have not succeeded in this round.  A system that accepts writes may refuse other calls."""
        unserved = [name for name in self.demanded if not self.successes[name]]
        if self._accepts_refusals and any(_is_write(self._operations[name]) for name in self.successes):
            return [name for name in unserved if name not in self._refused]
        return unserved

    def call_and_wait(self, names: Sequence[str], seconds: float) -> None:
        """Start a call on each idle client, usually of one of these operations, and let time pass."""
        for client in self._clients.list_idle():
            choices = names if self._random.random() < _FOCUS else self._drawn or names
            spec = self._operations[self._random.choice(choices)]
            choose = self._random.choice((self._vary_arguments, self._repeat_arguments))
            self.calls.append(self._make_call(client, spec, choose(spec)))
            if not self._world.stopped:
                self._clients.call(self.calls[-1])
        self._world.advance(seconds)
        self._count_outcomes()

    def _count_outcomes(self) -> None:
        history = self._world.event_log.history
        for event in history[self._position :]:
            if isinstance(event, Invoke):
                self._functions[event.operation] = event.function
            elif isinstance(event, Complete) and event.operation in self._functions:
                self._count_outcome(self._functions[event.operation], event)
        self._position = len(history)

    def _count_outcome(self, name: str, end: Complete) -> None:
        if end.outcome is OK:
            self.successes[name] += 1
            return
        self.failures[name].append(end)
        self.errors[name] = str(end.error)
        if end.outcome is FAIL and self._may_be_refused(self._operations[name]):
            self._refused.add(name)

    def list_running(self, machine: Machine) -> list[str]:
        """Return the operations that the clients on a machine are running."""
        return [state.open.function for state in self._clients.states.values() if state.machine is machine and state.open is not None]

    def await_calls(self) -> None:
        """Let the calls end, so that the recovery phase finds its clients idle."""
        if self.calls:
            self._await_calls()


def _is_write(spec: OperationSpec) -> bool:
    return is_known_write(spec) or (has_unique(spec) and not is_read(spec))


class _Requests:
    """The hosts that each client has asked for each operation, directly or through an outsider such as a proxy."""

    def __init__(self, world: World) -> None:
        self._system = set(world.system)
        self._healthy = self._system - impaired(world)
        self._asked: dict[str, dict[str, set[str]]] = {}

    def add_request(self, name: str, client: str, peer: str) -> None:
        """Record a message of a client that runs the operation `name`."""
        self._asked.setdefault(name, {}).setdefault(client, set()).add(peer)

    def add_relay(self, outsider: str, peer: str) -> None:
        """Record a message of an outsider."""
        for clients in self._asked.values():
            for peers in clients.values():
                if outsider in peers:
                    peers.add(peer)

    def has_asked_all(self, name: str) -> bool:
        """Return True if every healthy host was asked."""
        return not self._healthy.difference(*self._asked.get(name, {}).values())

    def has_moved(self, name: str) -> bool:
        """Return True if one client has asked a healthy host and another host, as it does when it follows a redirection."""
        return any(peers & self._healthy and len(peers & self._system) > 1 for peers in self._asked.get(name, {}).values())


class _Check:
    """The check of one property in one run."""

    def __init__(self, world: World, prop: ServiceDemand, calm: float, faults: LastingFaults, caller: _Caller) -> None:
        self._world = world
        self._prop = prop
        self._calm = calm
        self._patience = find_patience(prop, calm)
        self._faults = faults
        self._caller = caller
        self._requests = _Requests(world)
        self._cycle = StallCycle(world)

    def run(self) -> ServiceFinding:
        """Call the system, and return the result."""
        excuse = self._faults.find_excuse() if self._caller.demanded else "there is no operation to call"
        if excuse is not None:
            return self._conclude(Service.NOT_OWED, f"nothing was demanded: {excuse}")
        for pause in _PAUSES:
            seconds = pause * self._calm
            if self._world.now + seconds + self._patience >= self._faults.end:
                break
            self._world.advance(seconds)
            finding = self._run_round()
            if finding is not None:
                return finding
        return self._conclude(Service.SERVED, "each operation was served while the fault lasted")

    def _conclude(self, service: Service, message: str) -> ServiceFinding:
        return ServiceFinding(self._prop.name, service.value, message)

    def _run_round(self) -> ServiceFinding | None:
        """Return None if every operation is served."""
        world, caller = self._world, self._caller
        began, position = world.now, len(world.event_log.history)
        self._cycle = StallCycle(world)
        caller.begin_round()
        with self._watch_sends():
            self._call_patiently(caller.list_unserved, self._faults.end)
            if caller.list_unserved() and world.now < began + self._patience:
                return self._give_up(world.now - began)
            self._ask_all_hosts()
        if world.now >= self._faults.end:
            return self._conclude(Service.UNDECIDED, "the fault ended before a stall was certain; raise `longest`, or lower `within`")
        if not caller.list_unserved():
            return None
        return self._judge_stall(began, self._cycle.describe(world.event_log.history[position:]))

    def _give_up(self, seconds: float) -> ServiceFinding:
        names = " or ".join(self._caller.list_unserved())
        message = f"No {names} succeeded in {seconds:.0f} virtual seconds of a lasting fault, and a longer wait takes too many events."
        if not self._world.stopped:
            self._world.event_log.add_doubt(Doubt("availability-unconfirmed", Severity.UNKNOWN, message, "Lower `within`."))
        return self._conclude(Service.UNDECIDED, message)

    def _call_patiently(self, list_wanted: Callable[[], Sequence[str]], fault_end: float = inf) -> None:
        """Call the wanted operations until there are none, or the patience has run out."""
        world, caller = self._world, self._caller
        began, work_before = world.now, caller.work
        while (wanted := list_wanted()) and not world.stopped:
            work = caller.work - work_before
            deadline = began + self._patience
            if self._prop.within is None and work < _CHEAP_WORK:
                # Half of a limited fault is kept for asking all hosts.
                deadline = max(deadline, began + min(_MOST_SECONDS, (fault_end - began) / 2))
            if world.now >= deadline or work >= _MOST_WORK:
                return
            gap = min(_BACK_OFF * (world.now - began), deadline - world.now)
            caller.call_and_wait(wanted, max(gap, _LEAST_GAP))

    def _ask_all_hosts(self) -> None:
        """Keep calling after the deadline, until every healthy host has had its chance, or the clients evidently avoid some."""
        world, caller = self._world, self._caller
        requests = self._requests = _Requests(world)
        most_calls = len(caller.calls) + _CALLS_PER_HOST * len(world.system) * len(caller.list_unserved())
        most_work = caller.work + _MOST_WORK // 2
        latest = min(world.now + _CALLS_PER_HOST * _MOST_SECONDS, self._faults.end)  # clients may be stuck for good
        while (unserved := caller.list_unserved()) and not world.stopped:
            is_spent = len(caller.calls) >= most_calls or caller.work >= most_work or world.now >= latest
            if is_spent or all(map(requests.has_asked_all, unserved)):
                caller.call_and_wait(unserved, max(_LEAST_GRACE, _BACK_OFF * self._patience))
                return
            caller.call_and_wait(unserved, _LEAST_GAP)

    def _judge_stall(self, began: float, cycle: Sequence[str]) -> ServiceFinding:
        world, caller = self._world, self._caller
        unserved = caller.list_unserved()
        if (excuse := self._faults.find_excuse()) is not None:  # a further host has failed by itself
            return self._conclude(Service.UNDECIDED, f"no {' or '.join(unserved)} succeeded under a lasting fault, but {excuse}")
        suspects = [name for name in unserved if self._requests.has_asked_all(name) or self._requests.has_moved(name)]
        if not suspects:
            problem = f"no {' or '.join(unserved)} succeeded under a lasting fault, but the clients did not try the healthy hosts"
            return self._conclude(Service.UNDECIDED, f"{problem}; let the operation choose another host after an error")
        quorum, ended = self._faults.find_quorum(), world.now
        failures, errors = caller.failures, dict(caller.errors)
        name = self._find_cured(suspects, sum(map(len, failures.values())))
        if name is None:
            problem = f"no {' or '.join(suspects)} succeeded under a lasting fault, and hardly any after it"
            return self._conclude(Service.UNDECIDED, f"{problem}; name the operations that must always succeed in `functions`")
        reason = f"no {name} succeeded for {ended - began:.0f} virtual seconds, with a healthy and connected quorum: {', '.join(quorum)}"
        lines = (
            *self._faults.describe(),
            *(f"{each} keeps ending with: {errors[each]}" for each in suspects if each in errors),
            *cycle,
            f"{name} works again once the fault ends at {ended:.3f} s; if the system needs longer than that, raise `within`",
        )
        # The story ends with the first failed call, because the others repeat it.
        operations = tuple(end.operation for end in failures[name][:1])
        events = tuple(end.index for end in failures[name][:1])
        return ServiceFinding(self._prop.name, Service.STALLED.value, reason, lines, operations, events, tuple(quorum))

    def _find_cured(self, suspects: Sequence[str], failed_calls: int) -> str | None:
        """End the faults.  Return an operation that then succeeds repeatedly in about as many calls as have failed, or None."""
        caller = self._caller
        self._world.end_faults()
        caller.begin_round()
        self._call_patiently(lambda: () if any(caller.successes[name] for name in suspects) else suspects)
        most_calls = len(caller.calls) + max(failed_calls, _PROOFS * len(self._world.system) * len(suspects))
        deadline = self._world.now + max(self._patience, _LEAST_SECONDS)
        while len(caller.calls) < most_calls and self._world.now < deadline and not self._world.stopped:
            caller.call_and_wait(suspects, _LEAST_GAP)
            for name in suspects:
                if caller.successes[name] >= _PROOFS:
                    return name
        return None

    @contextmanager
    def _watch_sends(self) -> Iterator[None]:
        world = self._world
        outer, world.targeting.observer = world.targeting.observer, self._note_boundary
        for machine in world.machines.values():
            machine.armed[_WATCHED] = []
        try:
            yield
        finally:
            world.targeting.observer = outer
            for machine in world.machines.values():
                machine.armed.pop(_WATCHED, None)

    def _note_boundary(self, machine: Machine, event: str, peer: str, body: object) -> None:
        if event != "send":
            return
        if machine.name in self._world.system:
            self._cycle.add_send(machine.name, peer, body)
        elif machine.name in self._world.clients:
            for name in self._caller.list_running(machine):
                self._requests.add_request(name, machine.name, peer)
        else:
            self._requests.add_relay(machine.name, peer)
