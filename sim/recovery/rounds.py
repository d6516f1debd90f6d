"""Plan and call rounds of probes.

The first round is short, because a healthy system needs no other.  Later rounds add many calls of the operations that did not succeed in it.
Clients that choose a host at random would otherwise miss a dead one.
"""

from collections.abc import Callable, Collection, Container, Iterable, Sequence
from collections.abc import Set as AbstractSet
from copy import copy
from enum import Enum, auto
from itertools import cycle, islice
from math import inf
from random import Random
from typing import NamedTuple

from ...properties.history import OK, Operation
from ..scenario.keys import is_read
from .caller import Caller, Probe, Result
from .probes import Probes

__all__ = [
    "Round",
    "Rounds",
    "Size",
    "Subject",
]

Subject = str | tuple[str, str]
"""The name of an operation, the `identity` of one of its calls, or its name paired with a client's name."""

_MOST_REPEATS = 30
"""The distinct unsuccessful calls that a round repeats."""

_COPIES = 16
"""The further calls of a suspect operation in a long round.  Random choices among three hosts miss one in 0.15 % of such rounds."""

_RETRIES = 6
"""The other arguments that the short round tries for a failed operation."""


class Size(Enum):
    """The size of an ordinary round."""

    SHORT = auto()
    LONG = auto()


class Round(NamedTuple):
    """The answers to one step of a pace.

    Attributes:
        results: The result of each call.
        is_complete: False if the deadline or the end of the run has cut it short.
        size: Its size, or None if the step has named its own calls.
        start: The virtual seconds after the start of the pace for which it was planned.
        silence: The virtual seconds since the end of the previous round.
    """

    results: Sequence[Result] = ()
    is_complete: bool = True
    size: Size | None = None
    start: float = 0.0
    silence: float = 0.0

    @property
    def has_success(self) -> bool:
        """True if a host has reported success."""
        return any(result.is_success for result in self.results)

    @property
    def is_dead(self) -> bool:
        """True if calls went wrong, and no host reported success.  A system that answers only "no leader" does not work."""
        return not self.has_success and any(result.outcome is not OK for result in self.results)

    @property
    def succeeded(self) -> set[Subject]:
        """The calls that were `ok`, and their operations."""
        probes = [result.probe for result in self.results if result.outcome is OK]
        return {subject for probe in probes for subject in probe.subjects}

    def select(self, subjects: AbstractSet[Subject]) -> list[Result]:
        """Return the results of these operations and calls."""
        return [result for result in self.results if not subjects.isdisjoint(result.probe.subjects)]


class Rounds:
    """The probes of one run, which its control run repeats.

    Args:
        probes: The calls of the run.
        clients: The names of its clients.
        since: The virtual time from which its own successes count for the first round.
        failed_by_host: The ids of its calls that a host failed or rejected.

    Attributes:
        expected: The operations and calls that should not fail for ever.
        is_unrestricted: False for the rounds that `select` returns.
    """

    def __init__(self, probes: Probes, clients: Sequence[str], since: float, failed_by_host: Container[int]) -> None:
        self._probes = probes
        self._clients = clients
        failed: dict[tuple[str, str], Probe] = {}
        # Faults most often break the key or the host of a call that went wrong.
        for call in reversed(probes.calls):
            if not call.ok and call.function in probes.names and len(failed) < _MOST_REPEATS:
                probe = probes.copy(call)
                failed.setdefault(probe.identity, probe)
        # A success in the recovery phase is as good as a probe, and costs nothing more.
        working = {name for name, call in probes.latest_ok.items() if call.invoked_at >= since}
        covered = working.union(name for name, _ in failed)
        self._short = [*failed.values(), *(probes.repeat(name, clients[0]) for name in probes.names if name not in covered)]
        # The reads come first, or the probe of a write could end their stall before any probe has met it.
        reads = {name for name in probes.names if is_read(probes.operations[name])}
        self._short.sort(key=lambda probe: probe.operation not in reads)
        self._long: list[Probe] = []
        self._names = probes.names
        self.is_unrestricted = True
        self.expected: list[Subject] = []
        for name in probes.names:
            calls = [call for call in probes.calls if call.function == name]
            # `final` promises a success.  Any other operation must first show that it can succeed.
            least = 0 if probes.operations[name].final else 1
            if name not in working and _is_reliable(calls, failed_by_host, least):
                self.expected.append(name)
            if any(call.id in failed_by_host for call in calls):
                by_identity: dict[Subject, list[Operation]] = {}
                for call in calls:
                    by_identity.setdefault(probes.copy(call).identity, []).append(call)
                # One success says little about a call such as `create`, which succeeds only once.
                self.expected += [each for each in failed if _is_reliable(by_identity.get(each, ()), failed_by_host, least=2)]

    def add_each_client(self, failed_by_host: Container[int]) -> None:
        """Probe each operation on each client from the first round on, so that working clients cannot hide a broken one."""
        probes = self._probes
        for client in self._clients:
            own = [call for call in probes.calls if probes.copy_exactly(call).client == client]
            for name in probes.names:
                self._short.append(probes.repeat(name, client))
                if _is_reliable([call for call in own if call.function == name], failed_by_host, least=1):
                    self.expected.append((name, client))

    def select(self, names: Collection[str]) -> Rounds:
        """Return rounds with only the calls of these operations."""
        selected = copy(self)
        selected._short = [probe for probe in self._short if probe.operation in names]
        selected._long = [probe for probe in self._long if probe.operation in names]
        selected._names = [name for name in self._names if name in names]
        selected.expected, selected.is_unrestricted = [], False
        return selected

    def call(self, caller: Caller, calls: Sequence[Probe] | Size, until: float = inf, rest: float | None = None) -> Round:
        """Call one round, but stop at the time `until`.  `Step` describes `rest`."""
        if calls is Size.SHORT:
            return self._call_short(caller, until)
        if calls is Size.LONG:
            return self._call_long(caller, until)
        if rest is None:
            return _call_each(caller, calls, until, caller.call)
        return _call_each(caller, calls, until, lambda probe: [caller.call_rested(probe, rest)])

    def _call_short(self, caller: Caller, until: float) -> Round:
        stalled: set[str] = set()

        def call_twice(probe: Probe) -> list[Result]:
            # An answer at the second attempt shows a stale connection, and that no other operation has had to repair anything.
            results = caller.call(probe)
            if not results[-1].is_answered and len(self._names) > 1 and probe.operation not in stalled:
                results += caller.call(probe)
            if not results[-1].is_answered:
                stalled.add(probe.operation)
            return results

        first = _call_each(caller, self._short, until, call_twice)._replace(size=Size.SHORT)
        # Only the original run chooses probes, so that its reruns make the same calls.
        if not self._long:
            first = self._retry_failed(caller, first)
            self._long = self._lengthen(first, 1 if caller.options.brief else _COPIES)
        return first

    def _call_long(self, caller: Caller, until: float) -> Round:
        """Call a long round.  If nothing succeeds, also call each operation on all clients at once, as a barrier needs."""
        long = _call_each(caller, self._long, until, caller.call)._replace(size=Size.LONG)
        if not long.is_complete or not long.is_dead:
            return long
        results = list(long.results)
        for name in self._names:
            results += caller.call(*(self._probes.repeat(name, client) for client in self._clients))
        return long._replace(results=tuple(results))

    def _retry_failed(self, caller: Caller, first: Round) -> Round:
        """Add calls with other arguments to the short round, if a working system has failed an operation.  That saves a long round."""
        random = Random(0)
        for name in [each for each in self.expected if isinstance(each, str)] * _RETRIES:
            if name not in first.succeeded and first.has_success and all(result.is_answered for result in first.results):
                self._short.append(self._probes.vary(name, self._clients[0], random))
                first = first._replace(results=(*first.results, *caller.call(self._short[-1])))
        return first

    def _lengthen(self, first: Round, copies: int) -> list[Probe]:
        """Return the probes of the long rounds.  Each client calls each operation, because it may hold the lock that another waits for."""
        probes, random = self._probes, Random(0)
        suspects = {result.probe.operation for result in first.results if result.outcome is not OK}
        long = [*self._short, *(probes.repeat(name, client) for name in probes.names for client in self._clients[:_COPIES])]
        for client in islice(cycle(self._clients), copies):
            long += [probes.vary(name, client, random) for name in probes.names if name in suspects]
        return long


def _call_each(caller: Caller, probes: Iterable[Probe], until: float, call: Callable[[Probe], list[Result]]) -> Round:
    """Call the probes one after another.  Stop at the time `until`, unless all so far were answered."""
    results: list[Result] = []
    for probe in probes:
        # Timeouts must not stretch the deadline, but a round that can still be whole may finish.
        if caller.world.now > until and not all(result.is_answered for result in results):
            return Round(tuple(results), is_complete=False)
        results += call(probe)
    return Round(tuple(results), is_complete=not caller.world.stopped)


def _is_reliable(calls: Sequence[Operation], failed_by_host: Container[int], least: int) -> bool:
    """Return True if at least `least` calls succeeded, all before the first failure.  A compare-and-set fails between successes."""
    successes = [call.id for call in calls if call.ok]
    latest = max(successes, default=0)
    return len(successes) >= least and not any(call.id in failed_by_host and call.id < latest for call in calls)
