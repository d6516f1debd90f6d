"""Make the calls of a short run, all on one key."""

from collections.abc import Collection, Sequence
from random import Random

from msgspec.structs import replace

from ....sim.faults import CompromiseKey
from ....sim.scenario import OperationSpec, any_key
from ....sim.scenario.earlier_results import takes_earlier
from ....sim.scenario.keys import is_named_as_change, is_read
from ....sim.scenario.models import is_linearized
from ....sim.scenario.unique_values import has_unique
from ....sim.session import Session
from ...inspection.arguments import argument_drawer
from ...support.shortening import Cutoff
from ..context import Context
from ..director.calls import Attempt
from ..single_faults.nemesis import make_quiet_context
from ..single_faults.player import Player

__all__ = ["Caller", "choose_main", "list_operations", "make_opening_context"]

_MOST_STARTS = 8
"""The writes that may fail while the system starts."""


def list_operations(ctx: Context) -> dict[str, OperationSpec]:
    """Return the operations, with a weight for each `final` read that promises to be linearizable.  A stale read shows only early."""
    scenario = ctx.scenario.mutant(ctx.header.mutant)
    operations = dict(scenario.operations())
    for name, spec in operations.items():
        if spec.is_only_final and is_read(spec) and not is_named_as_change(spec) and is_linearized(scenario, name):
            operations[name] = replace(spec, weight=1.0)
    return operations


def choose_main(writes: Sequence[OperationSpec]) -> OperationSpec:
    """Return the write that is most likely to leave a trace which a read can find."""
    return min(writes, key=lambda spec: (takes_earlier(spec), not has_unique(spec)))


def make_opening_context(outer: Context, seed: int, variant: int, *, impaired: int) -> Context:
    """Return a context without noise.  With equal seeds, two runs begin with the same key and the same leaders."""
    ctx = make_quiet_context(outer, seed, variant, impaired=impaired)
    ctx.calls.arguments = argument_drawer(seed, 0)
    ctx.calls.collect_examples()
    return ctx


def _narrow(spec: OperationSpec, variant: int, shared: Collection[str]) -> OperationSpec:
    arguments = dict(spec.arguments)
    for name, source in spec.arguments.items():
        if isinstance(source, list | tuple) and source is not any_key and name not in shared:
            arguments[name] = source[variant % len(source) :][:1]
    return replace(spec, arguments=arguments)


class Caller(Player):
    """A player whose calls take their keys from its first writes.

    Attributes:
        operations: The result of `list_operations`.
        main: The result of `choose_main`.
        first, second, idle: Three clients, which are the same if there are fewer.  The last one is kept idle, so its view gets old.
    """

    def __init__(self, ctx: Context, session: Session, cutoff: Cutoff | None = None) -> None:
        self.operations = list_operations(ctx)
        super().__init__(ctx, session, 1.0, cutoff, self.operations)
        self.main = choose_main(self._writers)
        self.first, self.idle = ctx.clients[0], ctx.clients[-1]
        self.second = ctx.clients[1] if len(ctx.clients) > 2 else self.first
        self._writes: list[Attempt] = []
        self._stolen: int | None = None

    def open(self) -> None:
        """Wait until the system serves, and then let the other clients find it too."""
        self.await_service()
        for client in dict.fromkeys((self.second, self.idle)):
            self.call(self._readers[0] if self._readers else self.main, client)

    def await_service(self) -> None:
        """Write at growing intervals until a write is answered, or several have failed."""
        for attempt in range(_MOST_STARTS):
            if self.call(self.main, self.first) or self.run.is_over:
                return
            self._wait_within_limit(self._ctx.scenario.calm * 2.0 ** (attempt - 5), bool)

    def start(self, spec: OperationSpec, client: str, hosts: Sequence[str] = (), variant: int | None = None) -> Attempt | None:
        """Start a call, preferably by this client and through these hosts.  Return None if no client is free.

        With a `variant`, each listed argument that is not the key takes the value at that position.
        """
        client = next(filter(self.run.session.is_idle, (client, self.first, self.second)), "")
        if not client:
            return None
        about = next((write for write in self._writes if self.rehearsal.list_shared(spec, write)), None)
        is_write = spec in self._writers
        if variant is not None:
            spec = _narrow(spec, variant, [] if about is None else self.rehearsal.list_shared(spec, about))
        attempt = self.rehearsal.call(spec, about, client, hosts)
        if attempt is not None and is_write:
            self._writes.append(attempt)
        return attempt

    def call(self, spec: OperationSpec, client: str, variant: int | None = None) -> bool:
        """Make a call like `start`, and wait for its end.  Return True if it was answered."""
        self.await_client()
        attempt = self.start(spec, client, variant=variant)
        self.rehearsal.finish(attempt)
        return attempt is not None and attempt.is_answered

    def await_client(self) -> None:
        """Wait until a client is free that need not stay idle."""
        self.run.wait(2 * self.rehearsal.timeout, lambda: any(map(self.run.session.is_idle, (self.first, self.second))))

    def steal(self, random: Random) -> None:
        """Steal a key, if the mix allows that."""
        thefts = [fault for fault in self.rehearsal.faults if type(fault) is CompromiseKey]
        if thefts:
            self._stolen = self.run.begin(random.choice(thefts))

    def revoke(self) -> None:
        """Let the system notice the theft."""
        self.run.end([self._stolen])
