"""Record the sites that hosts reach in a live run, and inject a fault at a chosen one."""

import re
from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from functools import lru_cache
from math import inf
from random import Random
from types import FrameType
from typing import NamedTuple

from ....sim.engines.stacks import list_running_frames
from ....sim.fault import AT_ONCE, Cast, Fault, draw_from_mix, vary_fault
from ....sim.faults import LookupFailure, Partition, PowerLoss
from ....sim.machine import Machine
from ....sim.net.message_kinds import classify_message
from ....sim.processes import find_process_hosts
from ....sim.scenario import OperationSpec
from ....sim.schedule import LOOKUP, Boundary
from ....sim.threaded import can_suspend, classify, here
from ..context import Context
from ..director.calls import Attempt, Callers
from ..director.live_run import LiveRun
from ..kinds import Kind

__all__ = ["CLIENT", "Rehearsal", "Site", "sample_entry", "sample_faults"]

CLIENT = "a client"
"""The name of every client in a `Site`, because clients are interchangeable."""

_SAMPLES_PER_HOST = 30
"""The draws from an entry of the mix.  They are enough to show each host that it can hit."""
_STATEMENT_BYTES = 512
"""How much of a message is examined.  Two SQL statements may differ only in their last clause."""
_WORDS = re.compile(rb"(?<![\w-])[A-Za-z_]{2,}(?![\w-])")
_MOST_SITES = 600
"""The number of sites after which `watch` returns early, which bounds the cost of a system that is never quiet."""
_IDLE = 0.5
"""The seconds for which the system settles, and for which it is then watched without calls."""
_START_ATTEMPTS = 6
"""The writes that may fail while the system starts.  They are spread over `calm`."""


class Site(NamedTuple):
    """A send, a disk operation, a lookup or a kill point, without the values that differ from one time to the next."""

    host: str
    event: str
    peer: str
    content: Hashable


def sample_faults(ctx: Context) -> list[Fault]:
    """Return faults as the mix draws them, including those for outsiders."""
    return [fault for kind in ctx.kinds for fault in sample_entry(kind, ctx.cast)]


@lru_cache(maxsize=256)
def sample_entry(kind: Kind, cast: Cast) -> list[Fault]:
    """Return faults as one entry of a mix draws them."""
    random = Random(0)
    return [draw_from_mix(kind, random, cast) for _ in range(_SAMPLES_PER_HOST * len(cast.hosts))]


def _classify(body: object) -> Hashable:
    """Return the words of a statement, or else the kind of a message."""
    if isinstance(body, str):
        body = body[:_STATEMENT_BYTES].encode(errors="replace")
    if isinstance(body, bytes | bytearray | memoryview):
        words = _WORDS.findall(bytes(body[:_STATEMENT_BYTES]))
        if words:
            return tuple(dict.fromkeys(words))
    return classify_message(body)


class Rehearsal:
    """A live run whose clients call these `operations`.

    Attributes:
        faults: A sample of the mix.
        servers: The hosts that run a database server, and so none of the user's code.
        timeout: The longest time limit of an operation, in seconds.
        duration: The scenario's `run_for`, or infinity.
        sites: The sites reached since the last call of `record`, in order.
        passes: The boundaries so far by host and event, as an armed fault counts them.
    """

    def __init__(self, ctx: Context, run: LiveRun, operations: Mapping[str, OperationSpec]) -> None:
        self.ctx = ctx
        self.run = run
        self.operations = [spec for spec in operations.values() if spec.weight > 0]
        self.faults = sample_faults(ctx)
        self.servers = [name for name, program in find_process_hosts(ctx.scenario) if not program.is_app]
        self.timeout = max((spec.timeout for spec in self.operations), default=0.0)
        self.duration = ctx.scenario.mutant(ctx.header.mutant).run_for or inf
        self.sites: list[Site] = []
        self.passes: Counter[tuple[str, str]] = Counter()
        self._callers = Callers(ctx, run, operations)
        self._on_site: Callable[[Site, Boundary], bool] | None = None
        # A lookup comes just before a send, so only a fault of the resolver gains from it.
        has_lookup_faults = any(isinstance(fault, LookupFailure) for fault in self.faults)
        self._ignored = ("deliver",) if has_lookup_faults else ("deliver", LOOKUP)
        self._instant = -1.0
        self._hits: Counter[tuple[str, str]] = Counter()

    # -- sites ------------------------------------------------------------------------------------

    @contextmanager
    def observe(self) -> Iterator[None]:
        """Follow the sites and the calls while the block runs."""
        with self.listen(), self.run.world.drive:
            yield

    def listen(self) -> AbstractContextManager[None]:
        """Return a context like `observe` for a caller that drives the world itself."""
        return self.run.session._report_events(self._note_boundary, self._callers.note_end, clients=True)

    def record(self) -> list[Site]:
        """Return the sites so far, and start a new list."""
        sites, self.sites = self.sites, []
        return sites

    def watch(self, seconds: float, until: Callable[[], bool] = bool) -> None:
        """Process events for `seconds`, or until a condition holds or many sites have passed."""
        limit = len(self.sites) + _MOST_SITES
        self.run.wait(seconds, lambda: len(self.sites) >= limit or until())

    def find_idle_sites(self) -> set[Site]:
        """Return the sites that hosts reach without calls, such as heartbeats and polls.  Takes up to a virtual second."""
        self.watch(_IDLE)
        self.record()
        self.watch(_IDLE)
        return set(self.record())

    def aim(self, on_site: Callable[[Site, Boundary], bool] | None) -> None:
        """Call a function just before each site, until it returns True.  None removes the function."""
        self._on_site = on_site

    def arm(self, fault: Fault, ordinal: int, counts: Callable[[Site], bool]) -> None:
        """Aim a fault at site number `ordinal`, from 1, among the coming sites for which `counts` returns True."""

        def inject_if_due(site: Site, boundary: Boundary) -> bool:
            nonlocal ordinal
            ordinal -= counts(site)
            if not ordinal:
                self.run.inject_here(fault, boundary)
            return not ordinal

        self.aim(inject_if_due)

    def has_hit(self) -> bool:
        """Return True if no function of `aim` is waiting."""
        return self._on_site is None

    def find_caller(self) -> FrameType | None:
        """Return the innermost frame of the running thread that may be preempted."""
        scope, thread = self.run.world.config.preemption, here.thread
        if scope is None or thread is None or len(thread.engine.threads) < 2:
            return None
        for frame in reversed(list_running_frames()):
            file = classify(frame.f_code.co_filename)
            is_in_scope = scope.includes(file.module) if file.module else file.is_own
            if is_in_scope and can_suspend(frame):
                return frame
        return None

    def _note_boundary(self, machine: Machine, event: str, peer: str, body: object) -> None:
        if event in self._ignored:
            return
        world = self.run.world
        if world.now != self._instant:
            self._instant = world.now
            self._hits.clear()
        self._hits[machine.name, event] += 1
        self.passes[machine.name, event] += 1
        if peer == machine.name:
            return
        host, peer = (CLIENT if name in world.clients else name for name in (machine.name, peer))
        site = Site(host, event, peer, _classify(body))
        self.sites.append(site)
        if self._on_site is not None and self._on_site(site, Boundary(machine.name, event, self._hits[machine.name, event])):
            self._on_site = None

    # -- faults -----------------------------------------------------------------------------------

    def list_faults(self, host: str, tag: str | None = None) -> list[Fault]:
        """Return the sampled faults that name a host or its present role, and have the tag if one is given."""
        machine = self.run.world.machines.get(host)
        if machine is None:
            return []
        names = host, machine.observed.get("role", host)
        found = [fault for fault in self.faults if getattr(fault, "target", "") in names]
        return [fault for fault in found if tag is None or tag in fault.tagged()]

    def choose_crash(self, host: str, keep: str) -> Fault | None:
        """Return a crash of the mix after which a host restarts at once, preferably a power loss that leaves the disk state `keep`."""
        faults = self.list_faults(host, "crash")
        losses = [vary_fault(fault, keep=keep) for fault in faults if isinstance(fault, PowerLoss)]
        return next((vary_fault(fault, duration=AT_ONCE) for fault in (*losses, *faults)), None)

    def list_cuts(self, send: Site) -> list[Fault]:
        """Return the sampled partitions that stop a send."""
        cuts: list[Fault] = []
        for host, other, one_way in ((send.host, send.peer, "outbound"), (send.peer, send.host, "inbound")):
            group = self._find_group(other)
            partitions = [fault for fault in self.list_faults(host) if isinstance(fault, Partition)]
            cuts += [cut for cut in partitions if cut.shape in ("isolate", one_way) and group in cut.groups()]
        return cuts

    def _find_group(self, host: str) -> str:
        if host == CLIENT:
            return "clients"
        return "outsiders" if host in self.ctx.cast.outsiders else "system"

    # -- calls ------------------------------------------------------------------------------------

    def write(self, about: Attempt | None = None, client: str | None = None, hosts: Sequence[str] = ()) -> Attempt | None:
        """Start a write of the same key as `about`, preferably by `client` and through `hosts`.  Return None if no client is idle."""
        client = self._choose_client(client)
        return None if client is None else self._callers.write(client, hosts or self.ctx.hosts, about)

    def read(self, about: Attempt | None, client: str | None = None) -> Attempt | None:
        """Start a read, with arguments as for `write`.  Return None if no client is idle or no operation reads."""
        client = self._choose_client(client)
        if client is None or not self._callers.has_reads:
            return None
        return self._callers.read(client, self.ctx.hosts, about)

    def call(
        self, spec: OperationSpec, about: Attempt | None = None, client: str | None = None, hosts: Sequence[str] = ()
    ) -> Attempt | None:
        """Start a call of one operation, with arguments as for `write`.  Return None if no client is idle."""
        client = self._choose_client(client)
        return None if client is None else self._callers._start(client, [spec], hosts or self.ctx.hosts, about)

    def list_shared(self, spec: OperationSpec, write: Attempt) -> list[str]:
        """Return the arguments that a call of an operation takes from this write: its key, or its result."""
        return self._callers.list_shared(spec, write)

    def finish(self, attempt: Attempt | None) -> bool:
        """Wait for the end of a call.  Return True if it has succeeded."""
        if attempt is None:
            return False
        self.run.wait(2 * self.timeout, attempt.has_ended)  # its cleanup may outlast its time limit
        return attempt.succeeded

    def await_service(self) -> None:
        """Write until a write succeeds, or several have failed."""
        for _ in range(_START_ATTEMPTS):
            if self.finish(self.write()):
                return
            self.run.wait(self.ctx.scenario.calm / _START_ATTEMPTS)

    def _choose_client(self, preferred: str | None) -> str | None:
        idle = self._callers.list_idle(self.run.world.clients)
        if preferred in idle:
            return preferred
        return next(iter(idle), None)
