"""List the cases that stall a handshake: at the first start, at a restart, and at a reconnect.

A program does not mark its handshakes.  On TCP they are taken to be the connection attempt and the first sends.  Without a connection,
they are the first messages of a link whose kinds never come again.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from itertools import product, takewhile
from random import Random

from ....sim.fault import AT_ONCE, Fault, vary_fault
from ....sim.faults import ConnectionDrop, ConnectionReset, Delay, GracefulStop, Hold, Kill, Pause, PowerLoss
from ....sim.schedule import Inject
from ...inspection.cost import is_replicated
from ..rehearsed.rehearsal import CLIENT, Site
from .cases import OUTAGE_SECONDS, Case, Handshake, Rank, choose_plainest, group_by_kind
from .player import Player

__all__ = ["Handshakes"]

_MOST_SENDS = 4
"""The sends that belong to a handshake.  TLS takes two, and a login and a subscription one each."""


class Handshakes:
    """Finds the links of a survey.  A link is a pair of the host that begins it and its peer."""

    def __init__(self, player: Player) -> None:
        self.forbidden_stalls = 0
        self._player = player
        self._rehearsal = player.rehearsal
        self._ctx = player.rehearsal.ctx
        self._machines = player.run.world.machines
        self._sends: dict[tuple[str, str], Counter[Site]] = {}
        self._links: list[tuple[str, str]] = []
        self._is_closed: dict[tuple[str, str], Callable[[], bool]] = {}
        """For each link on TCP, a test of its first connection."""

    def visit(self, site: Site, host: str) -> None:
        """Note a hit by the host or the client with this name."""
        if site.event != "send" or site.peer == CLIENT or self._player.is_loading:
            return
        link = site.host, site.peer
        if link not in self._sends:
            self._sends[link] = Counter()
            self._find_connections(site, host)
            if link[::-1] not in self._sends and link[::-1] not in self._is_closed and site.host != CLIENT:
                self._links.append(link)
        self._sends[link][site] += 1

    def _find_connections(self, site: Site, host: str) -> None:
        stack = self._machines[host].stack
        if stack is None:
            return
        for end in stack.connections.values():
            if end.peer_name != site.peer:
                continue
            link = (site.host, site.peer) if end.is_caller else (site.peer, site.host)
            self._is_closed.setdefault(link, partial(getattr, end, "closed"))

    def list_cases(self) -> list[Case]:
        """Return the cases of all links, the earliest steps first."""
        if not self._ctx.scenario._kp_has_long_cases:
            return []
        links = dict.fromkeys([*self._is_closed, *self._links])
        steps = [Handshake(*link, sends, link in self._is_closed) for link in links for sends in self._list_steps(link)]
        steps.sort(key=lambda step: step.sends)
        return [case for step in steps for case in self._list_step_cases(step)]

    def _list_steps(self, link: tuple[str, str]) -> range:
        """Return the numbers of sends after which a link is stalled."""
        sends = self._sends.get(link, Counter())
        if link[0] == CLIENT and not self._player.run.session.scenario._kp_tests_clients():
            return range(0)
        if link in self._is_closed:
            return range(min(sends.total(), _MOST_SENDS) + 1)
        if self._joins_replicas(*link):  # the director covers their messages
            return range(0)
        greetings = list(takewhile(lambda count: count == 1, sends.values()))
        return range(1, min(len(greetings), _MOST_SENDS) + 1)

    def _joins_replicas(self, host: str, peer: str) -> bool:
        return is_replicated(self._ctx.scenario) and host in self._ctx.hosts and peer in self._ctx.hosts

    def _list_step_cases(self, step: Handshake) -> Iterator[Case]:
        stalls = self._list_stalls(step)
        if not stalls:
            self.forbidden_stalls += 1
        place = f"send {step.sends}" if step.sends else "the connect"
        causes = self._list_causes(step)
        for stall, cause in product(stalls, causes):
            occasion = "the start" if cause is None else _name(cause)
            name = f"{_name(stall)} to stall {place} from {step.host} to {step.peer} after {occasion}"
            is_plainest = stall is stalls[0] and cause in (None, causes[0])
            rank = self._rank(step) if is_plainest else Rank.LAST
            yield Case(name, stall, is_long=True, handshake=step._replace(cause=cause), rank=rank)

    def _rank(self, step: Handshake) -> Rank:
        """Prefer a lasting connection.  Other cases already stall a connection that each call opens."""
        if self._joins_replicas(step.host, step.peer):
            return Rank.LAST
        if step.sends or self._is_closed[step.host, step.peer]():
            return Rank.LATER
        return Rank.EARLY

    def _list_causes(self, step: Handshake) -> list[Fault | None]:
        """Return the brief faults after which the handshake comes again, and None for the first start."""
        causes: list[Fault] = []
        for host in (step.peer, step.host) if step.has_connection else (step.host,):
            drawn = self._rehearsal.list_faults(host)
            faults = [
                vary_fault(each, target=host, duration=AT_ONCE) for each in drawn if isinstance(each, Kill | PowerLoss | GracefulStop)
            ]
            resets = [vary_fault(each, target=host) for each in drawn if isinstance(each, ConnectionReset) and step.has_connection]
            causes += filter(self._ctx.contract.allows, self._choose_each_kind([*faults, *resets]))
        causes.sort(key=lambda cause: isinstance(cause, PowerLoss))  # an idle connection does not notice it
        return [*causes, None]

    def _list_stalls(self, step: Handshake) -> list[Fault]:
        """Return a fault of each kind that keeps the answer back for as long as the mix allows."""
        rehearsal, contract = self._rehearsal, self._ctx.contract
        seconds = min(OUTAGE_SECONDS, rehearsal.duration / 2)
        drawn = rehearsal.list_faults(step.peer)
        faults: list[Fault] = [each for each in drawn if type(each) is Pause]
        faults += rehearsal.list_cuts(Site(step.peer, "send", step.host, None))
        faults += [each for each in drawn if isinstance(each, Hold)]
        if contract.declares_delay(self._player.fault_seconds):
            faults += [vary_fault(each, seconds=seconds, jitter=0.0) for each in drawn if isinstance(each, Delay)]
        if step.has_connection and step.sends:
            faults += [each for each in drawn if isinstance(each, ConnectionDrop)]
        named = [each for each in faults if each._kp_list_targets()[0] in self._machines]  # a starting host has no role yet
        stalls = []
        for fault in self._choose_each_kind(named):
            fitted = contract.fit(Inject(0.0, vary_fault(fault, duration=seconds)))
            if fitted is not None and fitted.fault.duration >= min(self._player.fault_seconds, seconds):
                stalls.append(fitted.fault)
        return stalls

    def _choose_each_kind(self, faults: list[Fault]) -> list[Fault]:
        return [choose_plainest(samples, self._ctx.cast, Random(0)) for samples in group_by_kind(faults)]


def _name(fault: Fault) -> str:
    return " ".join([fault.kind(), *fault._kp_list_targets()])
