"""The bounded state space of a small cluster of real Raft cores, for `killpoint states`.

A timer may expire at any moment, and a message may be delayed arbitrarily.  Each link delivers in order.  Hosts have few distinct states
and their transitions are cached, so a cluster step costs a few microseconds.
"""

from collections import deque
from collections.abc import Iterator
from functools import cache
from typing import Any, NamedTuple

import msgspec

from ...explore.states import StateSpace
from .config import Config
from .core import Raft
from .effects import HardState, Saved
from .log import Log
from .membership import Membership
from .messages import RaftMessage
from .progress import Progress
from .role import Role
from .transfer import Incoming

__all__ = ["Cluster", "RaftStates"]

ELECTION, HEARTBEAT, COMMAND, READ, RESTART = "stands for election", "sends a heartbeat", "takes a command", "begins a read", "restarts"


class Cluster(NamedTuple):
    """One state of the cluster.

    Attributes:
        hosts: The id of each host's state.
        links: The messages in flight between each ordered pair of hosts.
        committed: The chain hashes of the entries that any host has committed.
        leaders: The (term, host) of every leader so far.
        reads: Each pending read, with the number of entries committed when it began.
        left: How many more times each kind of action may happen.
        wrong: The violation that the last step caused, or "".
    """

    hosts: tuple[int, ...]
    links: tuple[tuple[RaftMessage, ...], ...]
    committed: tuple[str, ...]
    leaders: tuple[tuple[int, int], ...]
    reads: tuple[tuple[int, int], ...]
    left: tuple[int, ...]
    wrong: str = ""


class _StepResult(NamedTuple):
    """The result of a host's step: its new state, messages sent, entries committed, reads answered and the term it leads (or 0)."""

    host: int
    sent: tuple[tuple[str, RaftMessage], ...]
    committed: tuple[tuple[int, str], ...]
    reads: tuple[tuple[int, int], ...]
    leads: int


class _LowerBoundRandom:
    """A stand-in for `random.Random`.  Timeouts do not matter here, because the search decides when a timer expires."""

    def uniform(self, low: float, _high: float) -> float:
        """Return the lower bound."""
        return low


class RaftStates(StateSpace[Cluster]):
    """A cluster of `core` instances, with a bound on the number of elections, heartbeats, commands, reads and restarts.

    Three invariants are checked.  Each term has at most one leader.  All hosts commit the same entry at an index.  A read sees everything
    committed before it began.
    """

    def __init__(
        self,
        core: type[Raft] = Raft,
        *,
        hosts: int = 3,
        elections: int = 2,
        heartbeats: int = 0,
        commands: int = 0,
        reads: int = 1,
        restarts: int = 0,
        batch: int = 64,
    ) -> None:
        self._core = core
        self._names = tuple(f"n{number + 1}" for number in range(hosts))
        self._left = (elections, heartbeats, commands, reads, restarts)
        # Pre-vote and check-quorum depend on time, which this model does not have.
        self._config = Config(pre_vote=False, check_quorum=False, append_batch=batch)
        self._hosts: list[Raft] = []
        self._numbers: dict[bytes, int] = {}
        self._known: dict[tuple[int, object], _StepResult] = {}

    def initial(self) -> Cluster:
        """Return the state in which every host has just started with an empty disk."""
        hosts = tuple(self._intern_host_state(self._create_host(name, Saved())) for name in self._names)
        return Cluster(hosts, ((),) * len(hosts) ** 2, (), (), (), self._left)

    def wrong(self, state: Cluster) -> str:
        """Return the violation that the last step caused, or ""."""
        return state.wrong

    def steps(self, state: Cluster) -> Iterator[tuple[str, Cluster]]:
        """Yield a (label, next state) for each possible host action, then for each deliverable message."""
        names, left = self._names, state.left
        for place, number in enumerate(state.hosts):
            leads = self._hosts[number].role is Role.LEADER
            for kind, what in enumerate((ELECTION, HEARTBEAT, COMMAND, READ, RESTART)):
                if left[kind] and (kind == 4 or leads == (kind > 0)):
                    after = state._replace(left=(*left[:kind], left[kind] - 1, *left[kind + 1 :]))
                    if kind == 3:
                        after = after._replace(reads=(*state.reads, (left[kind], len(state.committed))))
                    yield f"{names[place]} {what}", self._step_cluster(after, place, (what, left[kind]))
            if state.left == self._left:
                break  # hosts are symmetric at the start, so only the first needs to act
        for link, waiting in enumerate(state.links):
            if waiting:
                source, target = divmod(link, len(names))
                links = (*state.links[:link], waiting[1:], *state.links[link + 1 :])
                after = self._step_cluster(state._replace(links=links), target, (names[source], waiting[0]))
                yield f"{names[target]} gets {waiting[0]} from {names[source]}", after

    def _step_cluster(self, state: Cluster, place: int, happens: tuple[str, object]) -> Cluster:
        """Return the cluster state after one host handles an event."""
        number, name = state.hosts[place], self._names[place]
        done = self._known.get((number, happens))
        if done is None:
            done = self._known[number, happens] = self._step_host(number, *happens)
        links, committed, leaders, reads, wrong = list(state.links), state.committed, state.leaders, state.reads, ""
        for target, message in done.sent:
            links[place * len(self._names) + self._names.index(target)] += (message,)
        for index, chain in done.committed:
            if index > len(committed):
                committed += (chain,)
            elif committed[index - 1] != chain:
                wrong = f"{name} commits another entry {index} than was committed before"
        for request, index in done.reads:
            before = dict(reads)[request]
            if index < before:
                wrong = f"{name} answers a read from entry {index}, but entry {before} was committed before the read began"
            reads = tuple(read for read in reads if read[0] != request)
        if done.leads and (done.leads, place) not in leaders:
            if any(term == done.leads for term, _ in leaders):
                wrong = f"{name} is a second leader of term {done.leads}"
            leaders = tuple(sorted((*leaders, (done.leads, place))))
        hosts = (*state.hosts[:place], done.host, *state.hosts[place + 1 :])
        return Cluster(hosts, tuple(links), committed, leaders, reads, state.left, wrong)

    # ---- one host

    def _create_host(self, name: str, saved: Saved) -> Raft:
        peers = [other for other in self._names if other != name]
        # `_LowerBoundRandom` has the one method that the core calls.
        return self._core(name, peers, _LowerBoundRandom(), 0.0, saved, self._config)  # type: ignore[arg-type]

    def _step_host(self, number: int, what: str, more: object) -> _StepResult:
        """Apply an event to a copy of a host and return the result.  Writes are assumed durable before messages are sent."""
        before = self._hosts[number]
        if what == RESTART:
            host = self._create_host(before.name, Saved(HardState(before.term, before.vote), before.log.slice(1)))
        else:
            host = _copy_host(before)
        now = host.deadline
        if what in (ELECTION, HEARTBEAT):
            host.tick(now)
        elif what == COMMAND:
            host.propose(now, f"command {more}")
        elif what == READ:
            host.read(now, more)  # type: ignore[arg-type]  # the read's number
        elif isinstance(more, RaftMessage):
            host.receive(now, what, more)
        sent, committed, reads = [], [], []
        while (effects := host.take_effects()) is not None:
            sent += effects.messages
            committed += [(entry.index, entry.chain) for entry in effects.committed]
            reads += [(read.request, read.index) for read in effects.reads]
        return _StepResult(
            self._intern_host_state(host), tuple(sent), tuple(committed), tuple(reads), host.term if host.role is Role.LEADER else 0
        )

    def _intern_host_state(self, host: Raft) -> int:
        """Return the id of a host's state.  States that behave identically share an id."""
        key = _encode(_state_key(host))
        number = self._numbers.get(key)
        if number is None:
            number = self._numbers[key] = len(self._hosts)
            self._hosts.append(host)
        return number


_encode = msgspec.msgpack.Encoder(order="deterministic").encode


def _state_key(host: Raft) -> tuple[object, ...]:
    """Return the fields that determine a host's behaviour, except its clock.  Leader fields are reset on election, so others omit them."""
    own = (host.name, host.role, host.term, host.vote, host.leader, host.commit, host.log.last, host.log.chain_hash(host.log.last))
    if host.role is not Role.LEADER:
        return (*own, host._votes if host.role is Role.CANDIDATE else None)
    progress = [(each.match, each.next, each.probing, each.round, each.learned) for each in host._targets.values()]
    reads = [(number, read.request, read.index) for number, read in host._reads]
    return (*own, host._round, progress, reads, host._early_reads)


def _copy_host(host: Raft) -> Raft:
    """Return an independent copy of a host."""
    return _deep_copy(host, {})  # type: ignore[return-value]  # the same type


def _deep_copy(value: object, known: dict[int, object]) -> object:
    kind: Any = type(value)
    if id(value) in known:
        return known[id(value)]  # preserve aliasing between attributes
    copy: object
    if kind is list or kind is set or kind is deque:
        copy = value.copy()  # type: ignore[attr-defined]  # All three types have `copy`, and their items are immutable.
    elif kind is dict:
        copy = {key: _deep_copy(item, known) for key, item in value.items()}  # type: ignore[attr-defined]
    elif isinstance(value, _PARTS):
        copy = object.__new__(kind)
        for name in _list_slot_names(kind):
            setattr(copy, name, _deep_copy(getattr(value, name), known))
    else:
        return value
    known[id(value)] = copy
    return copy


_PARTS = (Raft, Log, Membership, Progress, Incoming)


@cache
def _list_slot_names(kind: Any) -> tuple[str, ...]:
    return tuple(name for base in kind.__mro__ for name in getattr(base, "__slots__", ()))
