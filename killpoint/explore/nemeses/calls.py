"""Draw the client calls of one schedule."""

from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from random import Random
from typing import Protocol

import msgspec

from ...properties.history import Value
from ...sim.scenario import Effect, OperationSpec, Scenario, Unique, any_key
from ...sim.scenario.placeholders import fill
from ...sim.scenario.unique_values import has_unique
from ...sim.schedule import Action, Call
from ...sim.workload.shared_arguments import can_share
from ..inspection.arguments import ArgumentDrawer
from .keys import KeyDrawer
from .plans import Intent

__all__ = ["NO_OPERATION", "Arguments", "CallDrawer", "drop_placeholders"]

NO_OPERATION = OperationSpec("", lambda: None, {}, timeout=0.0, weight=1.0, final=False, types={})
"""The operation that the nemeses draw for a scenario that has none.  They place faults around its calls, which are then dropped."""


def drop_placeholders(actions: Iterable[Action]) -> list[Action]:
    """Return the actions without the calls of `NO_OPERATION`."""
    return [action for action in actions if not isinstance(action, Call) or action.operation != NO_OPERATION.name]


class Arguments(Protocol):
    """A source of arguments for operations."""

    def __call__(self, random: Random, description: object) -> Value:
        """Draw one value from a Hypothesis strategy or a sequence."""
        ...


@dataclass
class _Subject:
    """The arguments that related calls have drawn so far, by name.

    Attributes:
        keys: The values of `any_key`.
        others: The other values, each with its source.
    """

    keys: dict[str, Value] = field(default_factory=dict)
    others: dict[str, list[tuple[Value, object]]] = field(default_factory=dict)


def _is_write(spec: OperationSpec) -> bool:
    if spec.effect is None:
        return has_unique(spec)
    return spec.effect is not Effect.READ


class CallDrawer:
    """Draws calls of `operations`, which this schedule picks in proportion to `weights`."""

    def __init__(
        self, scenario: type[Scenario], operations: Sequence[OperationSpec], weights: Sequence[float], arguments: Arguments, keys: KeyDrawer
    ) -> None:
        self.arguments = arguments
        self.keys = keys
        self._hosts = tuple(scenario.hosts)
        self._clients = scenario.client_names()
        self._operations = operations
        self._weights = weights
        self._is_write = [_is_write(spec) for spec in operations]
        self._numbers: Iterator[int] = count(1)
        self._subjects: dict[int, _Subject] = {}

    def continue_after(self, unique: int, keys: KeyDrawer, taken: Container[int]) -> None:
        """Draw the later calls of a run that has used the `unique` numbers up to this one, the `taken` ones, and these keys."""
        self._numbers = (number for number in count(unique + 1) if number not in taken)
        self.keys = keys

    def collect_examples(self) -> None:
        """Draw once from each Hypothesis strategy.  The first draw runs Hypothesis, which must not happen in the middle of a run."""
        for spec in self._operations:
            for description in spec.arguments.values():
                if hasattr(description, "example"):
                    self.arguments(Random(0), description)

    def any_call(self, at: float, random: Random) -> Call:
        """Draw a call of any operation."""
        (spec,) = random.choices(self._operations, self._weights)
        return self.call(at, spec, random)

    def call(self, at: float, spec: OperationSpec, random: Random, shared: _Subject | None = None) -> Call:
        """Draw a call of one operation, reusing and extending the argument values in `shared`.

        Host names are never shared, because calls about the same key should reach different hosts.
        """
        shared = shared or _Subject()
        values: dict[str, Value] = {}
        for name, description in spec.arguments.items():
            if isinstance(description, Unique):
                values[name] = description.make_value(next(self._numbers))
            elif description is any_key:
                values[name] = self.keys.draw(spec, name, random, shared.keys)
            else:
                template = self._reuse_or_draw(description, random, shared.others.setdefault(name, []))
                values[name] = self.fill(template, random)
        return Call(at, random.choice(self._clients), spec.name, values)

    def fill(self, template: Value, random: Random) -> Value:
        """Return a value with new numbers for the `unique` in it, and with this schedule's keys for `any_key`."""
        return fill(template, self._numbers, partial(self.keys.draw_nested, random))

    def can_share(self, value: Value, origin: object, source: object) -> bool:
        """Return True if an argument with this `source` may take a value that the schedule has drawn from `origin`."""
        pool_seed = self.arguments.pool_seed if isinstance(self.arguments, ArgumentDrawer) else 0
        return can_share(value, origin, source, pool_seed)

    def _reuse_or_draw(self, source: object, random: Random, drawn: list[tuple[Value, object]]) -> Value:
        for value, origin in drawn:
            if self.can_share(value, origin, source):
                return value
        value = self.arguments(random, source)
        if not (isinstance(value, str) and value in self._hosts):
            drawn.append((value, source))
        return value

    def fill_in(self, intent: Intent, random: Random) -> Call:
        """Draw the operation and the arguments of a planned call."""
        spec = self._pick(self._guess(random, writes=intent.changing), random)
        shared = self._subjects.setdefault(intent.subject, _Subject()) if random.random() < 0.85 else None
        return msgspec.structs.replace(self.call(intent.at, spec, random, shared), client=intent.client)

    def writes_then_reads(self, first: float, gap: float, random: Random) -> list[Call]:
        """Draw one or two writes and then reads, `gap` seconds apart.  Clients take turns and usually share their arguments."""
        clients = random.sample(self._clients, len(self._clients))
        shared = _Subject() if random.random() < 0.8 else None
        calls: list[Call] = []
        for _ in range(random.choice([1, 1, 2])):
            writes, reads = self._guess(random, writes=True), self._guess(random, writes=False)
            specs = [self._pick(writes, random) for _ in range(random.choice([1, 2]))]
            specs += [self._pick(reads, random)] * random.choice([1, 2, 4, 8])
            for spec in specs:
                call = self.call(round(first + len(calls) * gap, 4), spec, random, shared)
                calls.append(msgspec.structs.replace(call, client=clients[len(calls) % len(clients)]))
        return calls

    def _guess(self, random: Random, *, writes: bool) -> Sequence[int]:
        """Return the indices of the writes, or of the reads.

        Without a declared effect, only a `unique` argument marks a write.  That is a guess, so all operations are returned now and then.
        """
        every = range(len(self._operations))
        indices = [index for index in every if self._is_write[index] == writes]
        return indices if indices and random.random() < 0.85 else every

    def _pick(self, indices: Sequence[int], random: Random) -> OperationSpec:
        (index,) = random.choices(indices, [self._weights[index] for index in indices])
        return self._operations[index]
