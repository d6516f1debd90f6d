"""Choose the arguments of probes from the calls that a run has made."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import count
from random import Random

from ...properties.history import Operation, Value
from ..scenario import OperationSpec
from ..scenario.arguments import UNDRAWN
from ..scenario.earlier_results import takes_earlier
from ..scenario.keys import is_pool, list_values, name_arguments
from ..scenario.placeholders import fill
from ..scenario.unique_values import renew_unique
from .caller import Probe

__all__ = ["Probes"]


def _needs_example(spec: OperationSpec) -> bool:
    """Return True if only a call of the run can give the operation its arguments."""
    return takes_earlier(spec) or any(source is UNDRAWN for source in spec.arguments.values())


class Probes:
    """Makes probes that resemble `calls`.  Their `unique` values are numbered from 1, so that probes which differ only there are equal.

    Attributes:
        calls: The calls of the run, in order of invocation.
        names: The operations to probe: those that are drawn, final, called or `required`, unless they may block.
        latest_ok: The latest successful call of each operation.
    """

    def __init__(self, operations: Mapping[str, OperationSpec], calls: Sequence[Operation], required: Iterable[str] = ()) -> None:
        self.operations = operations
        self.calls = [call for call in calls if call.function in operations]
        self.latest_ok = {call.function: call for call in self.calls if call.ok}
        self._used: dict[str, list[Operation]] = {}
        for call in self.calls:
            self._used.setdefault(call.function, []).append(call)
        wanted = [spec for spec in operations.values() if spec.weight > 0 or spec.final or spec.name in self._used]
        names = dict.fromkeys([*(spec.name for spec in wanted if not spec.may_block), *required])
        self.names = [name for name in names if name in self._used or not _needs_example(operations[name])]
        # The first values of a strategy need Hypothesis, which should not run inside the world.
        unused = [operations[name] for name in self.names if name not in self._used]
        self._simplest = {spec.name: {name: list_values(source)[0] for name, source in spec.arguments.items()} for spec in unused}

    def copy(self, call: Operation) -> Probe:
        """Return the probe that repeats a call on its client."""
        exact = self.copy_exactly(call)
        return self._create(exact.operation, exact.arguments, exact.client)

    def copy_exactly(self, call: Operation) -> Probe:
        """Return the probe that repeats a call on its client, with the same `unique` values."""
        arguments = name_arguments(self.operations[call.function], call.argument)
        return Probe(call.function, arguments, call.process.partition(".")[0], is_exact=True)

    def find_first_stalled(self, stalled: Iterable[Probe]) -> Operation | None:
        """Return the run's first call from which a stalled operation never succeeded again on its client."""
        failing = {(probe.operation, probe.client) for probe in stalled}
        first = None
        for call in reversed(self.calls):
            subject = call.function, self.copy_exactly(call).client
            if call.ok:
                failing.discard(subject)
            elif subject in failing:
                first = call
        return first

    def repeat(self, name: str, client: str) -> Probe:
        """Return a probe like the latest successful call of an operation, or else like its latest call."""
        if name not in self._used:
            return self._create(name, {key: fill(value, count(1)) for key, value in self._simplest[name].items()}, client)
        return self.copy(self.latest_ok.get(name, self._used[name][-1]))._replace(client=client)

    def vary(self, name: str, client: str, random: Random) -> Probe:
        """Return a probe like a random call of an operation, with other values from the lists of its arguments."""
        example = self.copy(random.choice(self._used[name])) if name in self._used else self.repeat(name, client)
        arguments = dict(example.arguments)
        for key, pool in self.operations[name].arguments.items():
            if is_pool(pool) and not takes_earlier(self.operations[name]):
                arguments[key] = fill(random.choice(pool), count(1), random.choice)
        return self._create(name, arguments, client)

    def _create(self, name: str, arguments: Mapping[str, Value], client: str) -> Probe:
        return Probe(name, renew_unique(self.operations[name], arguments, count(1)), client)
