"""List the cases that stall or reset one call in mid-request, or hit the calls of one operation repeatedly."""

from collections import Counter
from inspect import iscoroutinefunction
from random import Random

from ....sim.fault import Fault, vary_fault
from ....sim.faults import Cancellation, ConnectionDrop, ConnectionReset, Delay, Kill, Pause, PowerLoss
from ....sim.noise import LATENCY
from ....sim.scenario import OperationSpec
from ....sim.schedule import Boundary, Inject
from ...inspection.cost import is_replicated
from ..rehearsed.rehearsal import CLIENT, Site
from .call_sites import CallSite, find_call_site
from .cases import Case, Rank, Request, choose_plainest
from .player import Player

__all__ = ["Requests"]


class Requests:
    """Collects cases from the survey's second call of each operation.  The first may have sends that never come again."""

    def __init__(self, player: Player) -> None:
        self.stalls: list[Case] = []
        self.repeats: list[Case] = []
        self.forbidden_stalls = 0
        self._player = player
        self._rehearsal = player.rehearsal
        self._ctx = player.rehearsal.ctx
        self._is_replicated = is_replicated(self._ctx.scenario)
        self._sends: Counter[tuple[str, str]] = Counter()
        self._hits: Counter[tuple[str, Site]] = Counter()
        self._call_site_hits: Counter[tuple[str, CallSite]] = Counter()

    def visit(self, site: Site, host: str) -> None:
        """List the cases of a hit by the host or the client with this name."""
        spec, number = self._player.operation, len(self._player.calls)
        if spec is None or site.event != "send" or number < len(self._rehearsal.operations):
            return
        if self._is_replicated and site.host != CLIENT:  # the director covers the messages of replicas
            return
        self._sends[spec.name, host] += 1
        self._hits[spec.name, site] += 1
        ordinal, hits = self._sends[spec.name, host], self._hits[spec.name, site]
        call_site = find_call_site(site)
        self._call_site_hits[spec.name, call_site] += 1
        request = Request(number, spec.name, site, Boundary(host, "send", ordinal), call_site, self._call_site_hits[spec.name, call_site])
        place = f"send {ordinal} of {host} in {spec.name}"
        is_request = site.peer != CLIENT and site.host not in self._rehearsal.servers
        if is_request and hits <= 2:  # a second part of a request may look like the first
            stalls = self._list_stalls(site, spec)
            if not stalls:
                self.forbidden_stalls += 1
            for stall in stalls:
                rank = Rank.LATER if stall is stalls[0] else Rank.LAST
                self.stalls.append(Case(f"{stall.kind()} {stall.target} to stall {place}", stall, request=request, rank=rank))
        if site.host == CLIENT and hits <= 2 and self._ctx.scenario.clients_under_test:
            self.stalls += [Case(f"reset before {place}", reset, request=request, rank=Rank.LATER) for reset in self._list_resets(site)]
        if hits == 1 and self._ctx.scenario._kp_has_long_cases:
            for fault in filter(self._ctx.contract.allows, self._list_repeated(site, spec, ordinal)):
                action = Inject(0.0, fault, request.boundary)
                if fault.duration and self._ctx.contract.fit(action, [action]) is None:  # two armed faults could add up beyond a limit
                    continue
                name = " ".join([fault.kind(), *fault._kp_list_targets()])
                self.repeats.append(Case(f"{name} repeatedly at {place}", fault, is_long=True, request=request))

    def _list_stalls(self, site: Site, spec: OperationSpec) -> list[Delay | ConnectionDrop]:
        """Return a fault of each kind that holds back only this send and the rest of its connection."""
        seconds = self._player.measure_stall(spec)
        if self._player.run.world.now + seconds > self._rehearsal.duration:
            return []
        drawn = self._rehearsal.list_faults(site.peer) + self._rehearsal.list_faults(site.host)
        stalls: list[Delay | ConnectionDrop] = []
        if self._ctx.contract.declares_delay(seconds):  # `delays()` alone stands for half a second
            stalls += [vary_fault(each, seconds=seconds, jitter=0.0, duration=LATENCY / 10) for each in drawn if isinstance(each, Delay)]
        stalls += [vary_fault(each, segment=1) for each in drawn if isinstance(each, ConnectionDrop) and each.segment]
        kinds: dict[str, Delay | ConnectionDrop] = {}
        for stall in stalls:
            if stall.kind() not in kinds and self._ctx.contract.allows(stall):
                kinds[stall.kind()] = stall
        return list(kinds.values())

    def _list_resets(self, site: Site) -> list[ConnectionReset]:
        """Return a reset that makes a client's send fail, if the mix has one.  The sends of hosts are injection points already."""
        is_in_mix = any(isinstance(each, ConnectionReset) for each in self._rehearsal.list_faults(site.peer))
        reset = ConnectionReset(target=site.peer)
        return [reset] if is_in_mix and self._ctx.contract.allows(reset) else []

    def _list_repeated(self, site: Site, spec: OperationSpec, ordinal: int) -> list[Fault]:
        """Return one fault of each kind that can make the call fail at this send."""
        rehearsal = self._rehearsal
        cancellations = [vary_fault(each, awaits=ordinal, after=0.0) for each in rehearsal.faults if isinstance(each, Cancellation)]
        faults: list[Fault] = []
        if site.host != CLIENT:
            drawn = rehearsal.list_faults(site.host)
            faults += [each for each in drawn if isinstance(each, ConnectionReset | ConnectionDrop | Kill | PowerLoss | Pause)]
            faults += rehearsal.list_cuts(site)
            faults += [each for each in cancellations if each.handler and site.host not in rehearsal.servers]
        elif iscoroutinefunction(spec.function):
            faults += [each for each in cancellations if not each.handler]
        kinds = dict.fromkeys(map(type, faults))
        return [choose_plainest([each for each in faults if type(each) is kind], self._ctx.cast, Random(0)) for kind in kinds]
