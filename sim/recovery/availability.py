"""The check behind `Available`: call a system while a fault lasts, as TigerBeetle's liveness mode does.

It runs just before the recovery phase of a schedule with `keeps_fault`.  Its calls are part of the history.  An operation has stalled if:

1. A connected quorum owes service (`lasting_faults.py`).
2. No call of the operation succeeds in the allowed time.
3. None succeeds after that time either, although the clients ask the healthy hosts.  So their choice of a host is not to blame.
   Clients that ask only healthy hosts have no reason to try others.  Clients under test have to find those hosts by themselves.
4. It succeeds repeatedly once the fault has ended.  So neither a held lock nor its arguments are to blame.

One shard can stall while the others serve.  So each operation is then checked alone with the first keys of `any_key`, and with
any other key that got no answer.  Any answer ends that check, because the state of a key may explain a failed call.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import cycle
from random import Random

from msgspec.structs import asdict

from ...properties.history import FAIL, OK, History, Value
from ...properties.verdict import SERVICE_INCIDENT, Service, ServiceDemand, ServiceFinding, Status, Verdict
from ..budget import impaired
from ..machine import Machine
from ..record import Doubt, Severity, Strike
from ..scenario import Effect, OperationSpec, Scenario, Unique, any_key
from ..scenario.placeholders import find_keys, replace_keys
from ..scenario.unique_values import has_unique
from ..world import World
from .allowance import Suspicion, charge_work
from .caller import MOST_WORK, Caller, Probe, Result
from .lasting_faults import LastingFaults
from .probes import Probes
from .promise import find_deadline
from .stall_cycle import StallCycle

__all__ = ["check_availability", "find_patience", "is_service_owed", "list_promises"]

_LEAST_SECONDS, _CALMS = 90.0, 4
"""A fault with an end must leave time for a lease of a minute, and for several times `calm`."""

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
    return sorted(_list_demands([*scenario.properties, *scenario.liveness]), key=lambda prop: find_patience(prop, scenario))


def _list_demands(properties: Iterable[object]) -> list[ServiceDemand]:
    """Return each `Available` among the properties and their parts."""
    found = []
    for prop in properties:
        if isinstance(prop, ServiceDemand):
            found.append(prop)
        elif isinstance(parts := getattr(prop, "properties", None), tuple | list):
            found += _list_demands(parts)
    return found


def find_patience(prop: ServiceDemand, scenario: Scenario | type[Scenario]) -> float:
    """Return the least virtual seconds for which an operation must fail before it has stalled."""
    return prop.within or min(max(_LEAST_SECONDS, _CALMS * scenario.calm), find_deadline(scenario, 0.0))


def is_service_owed(caller: Caller, scenario: Scenario, strikes: Sequence[Strike]) -> bool:
    """Return True if a check that began now would demand service."""
    lasting = [LastingFaults(caller.world, scenario, strikes, find_patience(prop, scenario)) for prop in list_promises(scenario)]
    return any(faults.find_excuse(caller.clients.first_success) is None for faults in lasting)


def check_availability(
    caller: Caller, scenario: Scenario, strikes: Sequence[Strike], make_suspicion: Callable[[str], Suspicion] | None
) -> None:
    """Record a finding for each `Available` of the scenario.  A rerun has no `make_suspicion`, because it is not judged."""
    world = caller.world
    for prop in list_promises(scenario):
        if world.stopped:
            break
        # Service is owed under the lasting faults alone, so nothing else may disturb the calls.
        world.noise.calm()
        caller.clients.canceller.disarm()
        for machine in world.machines.values():
            machine.armed.clear()
        faults = LastingFaults(world, scenario, strikes, find_patience(prop, scenario))
        faults.end_others()
        check = _Check(caller, prop, scenario, faults)
        if not _record_finding(caller, check, make_suspicion):
            continue
        for probe in check.list_unanswered():
            if not _record_finding(caller, _KeyCheck(caller, prop, scenario, faults, probe), make_suspicion):
                break


def _record_finding(caller: Caller, check: _Check, make_suspicion: Callable[[str], Suspicion] | None) -> bool:
    """Run a check, record its finding, and let its calls end.  Return True if they were served, and the run goes on."""
    world = caller.world
    with charge_work(), caller.watch_stall(make_suspicion):
        finding = check.run()
    if world.stopped:  # the run gets no finding, which `Available` counts as not judged
        return False
    world.event_log.emit(SERVICE_INCIDENT, None, None, asdict(finding))
    caller.await_idle(*caller.clients.states)
    return finding.service == Service.SERVED and not world.stopped


def _list_keys(spec: OperationSpec, probe: Probe) -> tuple[Value, ...]:
    return tuple(key for name, source in spec.arguments.items() for key in find_keys(source, probe.arguments.get(name)))


def _set_keys(spec: OperationSpec, probe: Probe, keys: Sequence[Value]) -> Probe:
    """Return the probe with these keys in the places of `any_key`.  They repeat if it has more places."""
    supply = cycle(keys)
    arguments = {name: replace_keys(spec.arguments.get(name), value, lambda _: next(supply)) for name, value in probe.arguments.items()}
    return probe._replace(arguments=arguments)


def _is_write(spec: OperationSpec) -> bool:
    return spec.effect is Effect.WRITE or (spec.effect is None and has_unique(spec))


class _Requests:
    """The hosts that each client has asked for each operation, directly or through an outsider such as a proxy."""

    def __init__(self, world: World) -> None:
        self._system = set(world.membership.services)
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

    def describe(self, name: str) -> str:
        """Return the hosts that were asked, as a clause."""
        peers = sorted({peer for each in self._asked.get(name, {}).values() for peer in each})
        return f"{name} keeps asking {', '.join(peers)}" if peers else f"{name} sends nothing to any host"

    def has_asked_only_healthy(self, name: str) -> bool:
        """Return True if system hosts were asked, and none of them was impaired."""
        asked = self._system.intersection(peer for peers in self._asked.get(name, {}).values() for peer in peers)
        return bool(asked) and asked <= self._healthy

    def has_moved(self, name: str) -> bool:
        """Return True if one client has asked a healthy host and another host, as it does when it follows a redirection."""
        return any(peers & self._healthy and len(peers & self._system) > 1 for peers in self._asked.get(name, {}).values())


class _Check:
    """The check of one property in one run."""

    def __init__(self, caller: Caller, prop: ServiceDemand, scenario: Scenario, faults: LastingFaults) -> None:
        self._caller = caller
        self._world = world = caller.world
        self._prop = prop
        self._calm = scenario.calm
        self._may_ask_dead_host = scenario.clients_under_test is False
        self._patience = caller.options.limit_wait(find_patience(prop, scenario))
        self._deadline = caller.options.limit_wait(prop.within or find_deadline(scenario, 0.0))
        self._faults = faults
        required = [name for name in caller.operations if name in (prop.functions or ())]
        self._probes = Probes(caller.operations, History.simulated(world.event_log.history).operations, required)
        self._drawn = [name for name, spec in caller.operations.items() if spec.weight > 0 and name in self._probes.names]
        self._demanded = required or self._drawn
        self._random = Random(0)
        self._results: list[Result] = []
        """The calls that have ended in this round."""
        self._late: list[Result] = []
        """The calls that have ended since the start of the second round, when the failover was over."""
        self._rounds = 0
        self._requests = _Requests(world)
        self._cycle = StallCycle(world)

    def run(self) -> ServiceFinding:
        """Call the system, and return the result."""
        excuse = self._find_excuse() if self._demanded else "there is no operation to call"
        if excuse is not None:
            return self._conclude(Service.NOT_OWED, f"nothing was demanded: {excuse}")
        finding = self._conclude(Service.NOT_OWED, "nothing was demanded: the fault ended too soon")
        for pause in _PAUSES:
            seconds = pause * self._calm
            if not self._can_prove_stall(seconds):
                break
            self._caller.wait(seconds)
            finding = self._run_round()
            if finding.service != Service.SERVED:
                break
        return finding

    def list_unanswered(self) -> Iterator[Probe]:
        """Yield a call for each demanded operation and key that has had no answer since the failover."""
        self._collect()
        operations, client = self._caller.operations, next(iter(self._caller.clients.states))
        probes = [result.probe for result in self._late]
        for name in self._demanded:
            example = self._probes.repeat(name, client)
            probes += [_set_keys(operations[name], example, any_key[first:] + any_key[:first]) for first in range(len(any_key))]
        done = {(each.probe.operation, _list_keys(operations[each.probe.operation], each.probe)) for each in self._late if each.is_answered}
        for probe in probes:
            name, keys = probe.operation, _list_keys(operations[probe.operation], probe)
            if keys and name in self._demanded and (name, keys) not in done and self._can_prove_stall(0.0):
                done.add((name, keys))
                yield probe

    def _can_prove_stall(self, pause: float) -> bool:
        """Return True if the fault outlasts a round that begins after `pause` seconds."""
        return self._world.now + pause + self._patience < self._faults.end

    def _collect(self) -> list[Result]:
        results = self._caller.collect()
        if self._rounds > 1:
            self._late += results
        return results

    def _find_excuse(self) -> str | None:
        return self._faults.find_excuse(self._caller.clients.first_success)

    def _conclude(self, service: Service, message: str) -> ServiceFinding:
        return ServiceFinding(self._prop.name, service.value, message)

    def _begin_round(self) -> None:
        self._collect()
        self._results = []
        self._rounds += 1

    def _count_successes(self) -> Counter[str]:
        return Counter(result.probe.operation for result in self._results if result.outcome is OK)

    def _list_unserved(self) -> list[str]:
        """Return the operations that have not succeeded in this round.  A system that accepts writes may fail other calls."""
        served = set(self._count_successes())
        operations = self._caller.operations
        # Only a write shows a working quorum, because a single host can serve reads.
        if self._prop.functions is None and any(each.is_success and _is_write(operations[each.probe.operation]) for each in self._results):
            failed = {result.probe.operation for result in self._results if result.outcome is FAIL}
            served.update(filter(self._may_fail, failed))
        return [name for name in self._demanded if name not in served]

    def _may_fail(self, name: str) -> bool:
        """Return True if an argument may explain a failed call, or the operation has never succeeded."""
        sources = self._caller.operations[name].arguments.values()
        return name not in self._probes.latest_ok or any(each is not any_key and not isinstance(each, Unique) for each in sources)

    def _make_probe(self, name: str, client: str) -> Probe:
        # Arguments that have worked are the best guess, but some work only once.
        is_varied = self._random.random() < 1 / 2
        return self._probes.vary(name, client, self._random) if is_varied else self._probes.repeat(name, client)

    def _describe(self, names: Sequence[str]) -> str:
        return " or ".join(names)

    def _call_and_wait(self, names: Sequence[str], seconds: float) -> int:
        """Start a call on each idle client, usually of one of these operations, and let time pass.  Return the number of calls."""
        random, idle = self._random, self._caller.clients.list_idle()
        for client in idle:
            name = random.choice(names if random.random() < _FOCUS else self._drawn or names)
            self._caller.start(self._make_probe(name, client))
        if not self._caller.wait(seconds) and not self._world.stopped:  # going on would end the run as a flood
            reason = "the lasting fault took too many events to simulate; lower `within` of Available"
            self._world.event_log.give_up(Verdict(self._prop.name, Status.UNKNOWN, reason))
        self._results += self._collect()
        return len(idle)

    def _call_until(self, list_wanted: Callable[[], Sequence[str]], seconds: float) -> None:
        """Call the wanted operations until there are none, or the time is over, or the calls have cost too much."""
        world, caller = self._world, self._caller
        began, most_work = world.now, caller.work + MOST_WORK
        while (wanted := list_wanted()) and not world.stopped and world.now < began + seconds and caller.work < most_work:
            if world.now > began + self._calm:  # a failover takes less
                caller.note_stall(f"no {self._describe(wanted)} succeeded for {world.now - began:.0f} virtual seconds of a lasting fault")
            gap = min(_BACK_OFF * (world.now - began), began + seconds - world.now)
            self._call_and_wait(wanted, max(gap, _LEAST_GAP))

    def _run_round(self) -> ServiceFinding:
        """Call the operations until each is served, or one has stalled."""
        world = self._world
        began, position = world.now, len(world.event_log.history)
        # Half of a fault with an end is kept for asking all hosts.
        seconds = max(self._patience, min(self._deadline, (self._faults.end - began) / 2))
        self._cycle = StallCycle(world)
        self._begin_round()
        with self._watch_sends():
            self._call_until(self._list_unserved, seconds)
            # A limit on work never proves a stall.
            if self._list_unserved() and world.now < began + seconds:
                return self._give_up(world.now - began)
            self._ask_all_hosts()
        # A success may then be due to the end of the fault.
        if world.now >= self._faults.end:
            return self._conclude(
                Service.UNDECIDED, "the fault ended before a stall was certain; raise the fault's `longest`, or lower `within` of Available"
            )
        if not self._list_unserved():
            return self._conclude(Service.SERVED, "each operation was served while the fault lasted")
        return self._judge_stall(began, self._cycle.describe(world.event_log.history[position:]))

    def _give_up(self, seconds: float) -> ServiceFinding:
        names = self._describe(self._list_unserved())
        message = f"No {names} succeeded in {seconds:.0f} virtual seconds of a lasting fault, and a longer wait takes too many events."
        if not self._world.stopped:
            self._world.event_log.add_doubt(Doubt("recovery-unconfirmed", Severity.UNKNOWN, message, "Give Available a lower `within`."))
        return self._conclude(Service.UNDECIDED, message)

    def _ask_all_hosts(self) -> None:
        """Keep calling after the deadline, until every healthy host has had its chance, or the clients evidently avoid some."""
        world = self._world
        requests = self._requests = _Requests(world)
        calls_left = _CALLS_PER_HOST * len(world.system) * len(self._list_unserved())
        longest = max(spec.timeout for spec in self._caller.operations.values())
        latest = min(world.now + calls_left * longest, self._faults.end)  # clients may be stuck for good
        while (unserved := self._list_unserved()) and not world.stopped:
            if calls_left <= 0 or world.now >= latest or all(map(requests.has_asked_all, unserved)):
                self._call_and_wait(unserved, max(_LEAST_GRACE, _BACK_OFF * self._patience))
                return
            calls_left -= self._call_and_wait(unserved, _LEAST_GAP)

    def _judge_stall(self, began: float, cycle: Sequence[str]) -> ServiceFinding:
        unserved = self._list_unserved()
        if (excuse := self._find_excuse()) is not None:  # a further host has failed by itself
            return self._conclude(Service.UNDECIDED, f"no {self._describe(unserved)} succeeded under a lasting fault, but {excuse}")
        # The quorum cannot be blamed for calls that never reached it.
        tests = self._requests.has_asked_all, self._requests.has_asked_only_healthy, self._requests.has_moved
        suspects = [name for name in unserved if any(test(name) for test in tests)]
        failures = [result for result in self._results if result.outcome is not OK]
        choices = {name: self._requests.describe(name) for name in unserved if name not in suspects}
        # Finding a healthy host is then part of the promise.
        if self._caller.clients.are_under_test:
            suspects = unserved
        if not suspects:
            problem = f"no {self._describe(unserved)} succeeded under a lasting fault, but the clients did not try the healthy hosts"
            stalled = (self._caller.describe(each.probe) for each in failures if each.probe.operation in unserved)
            facts = f"{next(stalled, unserved[0])} stalled first; {choices[unserved[0]]}"
            if self._may_ask_dead_host:
                return self._conclude(Service.NOT_OWED, f"nothing was demanded: {problem}, and `clients_under_test` is False")
            remedy = "let the operation choose another host after an error, or add `clients_under_test = False` to the scenario"
            return self._conclude(Service.UNDECIDED, f"{problem} ({facts}); {remedy}")
        quorum, ended = self._faults.find_quorum(), self._world.now
        errors = {result.probe.operation: result.error for result in failures}
        name = self._find_cured(suspects, len(failures))
        # An operation that fails without the fault too says nothing about availability.
        if name is None:
            problem = f"no {self._describe(suspects)} succeeded under a lasting fault, and hardly any after it"
            return self._conclude(Service.UNDECIDED, f"{problem}; name the operations that must always succeed in `functions`")
        stall = f"no {self._describe([name])} succeeded for {ended - began:.0f} virtual seconds"
        reason = f"{stall}, while enough hosts were up and connected: {', '.join(quorum)}"
        lines = (
            *self._faults.describe(),
            *(f"{each} keeps ending with: {errors[each]}" for each in suspects if each in errors),
            *(
                f"{choices[each]}; with `clients_under_test = True` in the scenario, it must find a working host"
                for each in suspects
                if each in choices
            ),
            *cycle,
            f"{name} works again once the fault ends at {ended:.3f} s; to allow a longer outage, give more seconds in Available(within=...)",
        )
        # The story ends with the first failed call, because the others repeat it.
        ends = [result.end for result in failures if result.probe.operation == name and result.end is not None][:1]
        operations, events = tuple(end.operation for end in ends), tuple(end.index for end in ends)
        return ServiceFinding(self._prop.name, Service.STALLED.value, reason, lines, operations, events, tuple(quorum))

    def _find_cured(self, suspects: Sequence[str], failed_calls: int) -> str | None:
        """End the faults.  Return an operation that then succeeds repeatedly in about as many calls as have failed, or None."""
        world = self._world
        world.end_faults()
        self._begin_round()
        self._call_until(lambda: suspects if self._count_successes().keys().isdisjoint(suspects) else (), self._deadline)
        calls_left = max(failed_calls, _PROOFS * len(world.system) * len(suspects))
        # A short `within` leaves too little time for several slow calls.
        latest = world.now + max(self._patience, _LEAST_SECONDS)
        while calls_left > 0 and world.now < latest and not world.stopped:
            calls_left -= self._call_and_wait(suspects, _LEAST_GAP)
            successes = self._count_successes()
            for name in suspects:
                if successes[name] >= _PROOFS:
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
            for state in self._caller.clients.states.values():
                if state.machine is machine and state.open is not None:
                    self._requests.add_request(state.open.function, machine.name, peer)
        else:
            self._requests.add_relay(machine.name, peer)


class _KeyCheck(_Check):
    """The check of one operation with the keys of one call.  Other operations use them too, as one may have to create a key."""

    def __init__(self, caller: Caller, prop: ServiceDemand, scenario: Scenario, faults: LastingFaults, unanswered: Probe) -> None:
        super().__init__(caller, prop, scenario, faults)
        self._demanded = [unanswered.operation]
        self._keys = _list_keys(caller.operations[unanswered.operation], unanswered)
        self._unanswered = unanswered

    def run(self) -> ServiceFinding:
        """Call the system until the operation gets an answer, and return the result."""
        return self._run_round()

    def _list_unserved(self) -> list[str]:
        answered = {result.probe.operation for result in self._results if result.is_answered}
        return [name for name in self._demanded if name not in answered]

    def _make_probe(self, name: str, client: str) -> Probe:
        if name == self._unanswered.operation:
            return self._unanswered._replace(client=client)
        return _set_keys(self._caller.operations[name], super()._make_probe(name, client), self._keys)

    def _describe(self, names: Sequence[str]) -> str:  # noqa: ARG002  # only one operation is demanded
        return self._caller.describe(self._unanswered)
