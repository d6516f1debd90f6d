"""Make the calls of a directed run, and keep track of their outcomes.

Operations are divided into writes and reads by their declared effects, or else by their names and arguments.  A wrong guess only makes
calls less well aimed.  A call can be **about** an earlier write, and then takes that write's key.  That serves `any_key` and fixed keys
alike.  An `earlier` argument takes that write's result.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from ....properties.history import FAIL, OK, Outcome, Value
from ....sim.scenario import Effect, OperationSpec
from ....sim.scenario.earlier_results import Earlier, EarlierSource, takes_earlier
from ....sim.scenario.keys import is_pool, is_read, list_chosen_keys, list_readers
from ....sim.scenario.unique_values import has_unique
from ....sim.schedule import Call
from ..context import Context
from .live_run import LiveRun

__all__ = ["Attempt", "Callers", "divide_operations"]


@dataclass
class Attempt:
    """A call that has started.  `outcome` is None until it ends, and `is_answered` is true after a success or a rejection."""

    call: Call
    outcome: Outcome | None = None
    is_answered: bool = False

    def has_ended(self) -> bool:
        """Return True once the call has an outcome."""
        return self.outcome is not None

    @property
    def succeeded(self) -> bool:
        """True if the outcome is `ok`."""
        return self.outcome is OK


class Callers:
    """The clients of a directed run, which call these `operations`.

    Attributes:
        has_reads: Whether any operation is a read.  Otherwise `read` makes a write.
        writes: All writes so far, in order.
        served: The calls that have succeeded, in the order of their ends.
        ended: The number of calls that have ended.
        acknowledged: The write that has succeeded last, or None.
    """

    def __init__(self, ctx: Context, run: LiveRun, operations: Mapping[str, OperationSpec]) -> None:
        self._ctx = ctx
        self._run = run
        self._operations = operations
        self._writers, self._readers = divide_operations(operations)
        self._open: dict[str, Attempt] = {}
        self.has_reads = bool(self._readers)
        self.writes: list[Attempt] = []
        self.served: list[Attempt] = []
        self.ended = 0
        self.acknowledged: Attempt | None = None

    def list_idle(self, among: Collection[str]) -> list[str]:
        """Return the given clients that can call now, in random order."""
        names = [name for name in among if self._run.session.is_idle(name)]
        self._ctx.random.shuffle(names)
        return names

    def write(self, client: str, hosts: Sequence[str], about: Attempt | None = None) -> Attempt:
        """Start a write.  If the operation takes the name of a host, it gets one of `hosts`."""
        attempt = self._start(client, self._writers, hosts, about)
        self.writes.append(attempt)
        return attempt

    def read(self, client: str, hosts: Sequence[str], about: Attempt | None) -> Attempt:
        """Start a read, with arguments as for `write`."""
        if not self._readers:
            return self.write(client, hosts)
        return self._start(client, self._readers, hosts, about)

    def find_key(self, write: Attempt) -> list[Value]:
        """Return the arguments that reads take from a write."""
        return [value for spec in self._readers for value in self._copy_key(write.call, spec).values()]

    def list_shared(self, spec: OperationSpec, write: Attempt) -> list[str]:
        """Return the arguments that a call of an operation takes from this write: its key, or its result."""
        sources = {name: source[0] for name, source in spec.arguments.items() if isinstance(source, EarlierSource)}
        taken = self._copy_key(write.call, spec) | _refer_to_result(write.call, sources)
        return [name for name, value in taken.items() if value not in self._ctx.hosts]

    def note_end(self, client: str, outcome: Outcome) -> None:
        """Record the outcome of a client's call."""
        self.ended += 1
        attempt = self._open.pop(client, None)
        if attempt is None:
            return
        attempt.outcome = outcome
        attempt.is_answered = outcome is OK or self._run.session.last_unanswered < self._run.world.now
        if outcome is OK:
            self.served.append(attempt)
            if self._operations[attempt.call.operation] in self._writers:
                self.acknowledged = attempt

    def _start(self, client: str, specs: Sequence[OperationSpec], hosts: Sequence[str], about: Attempt | None) -> Attempt:
        random, session = self._ctx.random, self._run.session
        specs = list(filter(session.has_results_for, specs)) or specs
        (spec,) = random.choices(specs, [spec.weight for spec in specs])
        arguments = dict(self._ctx.calls.call(0.0, spec, random).arguments)
        if about is not None:
            arguments |= self._copy_key(about.call, spec) | _refer_to_result(about.call, arguments)
        for name, pool in spec.arguments.items():
            if is_pool(pool) and arguments[name] in self._ctx.hosts:
                arguments[name] = random.choice([host for host in hosts if host in pool] or pool)
        attempt = self._open[client] = Attempt(Call(0.0, client, spec.name, arguments))
        self._run.apply(attempt.call)
        if takes_earlier(spec) and not attempt.has_ended() and session.is_idle(client):  # it was skipped, so its end would never come
            self._open.pop(client).outcome = FAIL
        return attempt

    def _copy_key(self, write: Call, spec: OperationSpec) -> dict[str, Value]:
        """Return the arguments that make a call of `spec` concern the same key as an earlier write."""
        earlier = self._operations[write.operation]
        if list_chosen_keys(spec) and list_chosen_keys(earlier):
            return {list_chosen_keys(spec)[-1]: write.arguments[list_chosen_keys(earlier)[-1]]}
        key = {}
        for name, description in spec.arguments.items():
            if name not in write.arguments:
                continue
            if not self._ctx.calls.can_share(write.arguments[name], earlier.arguments[name], description):
                continue
            if not self._readers or any(name in reader.arguments for reader in self._readers):
                key[name] = write.arguments[name]
        return key


def _refer_to_result(write: Call, arguments: Mapping[str, Value]) -> dict[str, Value]:
    """Return the arguments that take the latest result of a write's operation, such as the id that it has created."""
    references = {name: value for name, value in arguments.items() if type(value) is Earlier}
    return {name: replace(each, back=0) for name, each in references.items() if write.operation in each.operations}


def divide_operations(operations: Mapping[str, OperationSpec]) -> tuple[list[OperationSpec], list[OperationSpec]]:
    """Return the writes and the reads among the operations that may be drawn.  There is at least one write."""
    drawn = [spec for spec in operations.values() if spec.weight > 0]
    keyed_readers = list_readers(operations)
    reads = [spec for spec in drawn if is_read(spec) or spec in keyed_readers]
    if not reads:  # such as a queue, whose `take` shows what `put` has left
        reads = [spec for spec in drawn if not has_unique(spec) and spec.effect is not Effect.WRITE]
    writes = [spec for spec in drawn if spec not in reads]
    if not writes:
        return drawn, []
    return writes, reads
