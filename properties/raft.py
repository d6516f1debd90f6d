"""Raft's internal invariants, checked online from the state that hosts report.

Four come from figure 3 of the Raft paper: election safety, log matching, leader completeness and state machine safety.  The fifth is the
persistent state of figure 2.  They fail close to the cause, long before a client can notice.

docs/reference/api/properties.md lists the observations, and defines the chain of an entry.

The entries before a snapshot are copied from any host or earlier incarnation that reported the same chain, so compacted logs are still
compared entry by entry.  If no host reported that chain, as in a cluster restored from a backup, those entries are not checked.

Cost: constant for a role or a commit, plus one step per committed term when a leader is elected or reports its log.  Each reported log
entry and each vote takes one dictionary entry.
`applied` is constant if another host has reached that index, and otherwise one step per entry.  A snapshot is constant on the host that
took it, and otherwise copies the log's chains.  A collision of the 64-bit hash can hide a violation.
"""

from collections.abc import Iterator, Sequence
from typing import ClassVar, cast

import msgspec

from .history import Event, Incident, Observe
from .invariants.selectors import exemption_reason
from .judged import Judged, Need
from .verdict import Evidence, Status, Verdict, link_events

__all__ = ["ElectionSafety", "LeaderCompleteness", "LogMatching", "PersistentState", "StateMachineSafety"]

type _LogReport = tuple[int, tuple[tuple[int, str], ...]]
type _Snapshot = tuple[int, int, str]


class _HostState:
    """The state that one incarnation of a host has reported.

    `chains[i - 1]` is the chain at log index i, or empty if unknown.  `before` holds the previous incarnation's chains until this
    incarnation reports its log.
    """

    __slots__ = ("applied", "before", "chains", "incarnation", "leads", "term")

    def __init__(self, incarnation: int, before: list[str]) -> None:
        self.incarnation = incarnation
        self.leads = False
        self.term = 0
        self.chains: list[str] = []
        self.before = before
        self.applied = 0

    def chain_hash(self, index: int) -> str:
        return self.chains[index - 1] if 0 < index <= len(self.chains) else ""

    def replace_log(self, reported: _LogReport) -> None:
        first, entries = reported
        del self.chains[first - 1 :]
        self.chains += [""] * (first - 1 - len(self.chains))
        self.chains += [chain for _, chain in entries]
        self.before = []


class _RaftMonitor:
    """Base class of the Raft monitors.  It tracks each host's reported state and calls `check` after every observation."""

    name: ClassVar[str]
    promise: ClassVar[str]

    kinds: ClassVar[tuple[type[Event], ...]] = (Observe,)
    observations: ClassVar[tuple[str, ...]]
    """The observation names that the property needs."""

    def __init__(self) -> None:
        self._hosts: dict[str, _HostState] = {}
        self._verdict: Verdict | None = None
        self._observed: set[str] = set()
        self._has_leader = False
        self._comparisons = 0

    def feed(self, event: Event) -> Verdict | None:
        if type(event) is not Observe:
            return None
        host = self._hosts.get(event.host)
        if host is None or host.incarnation != event.incarnation:
            before = [] if host is None else host.chains or host.before
            host = self._hosts[event.host] = _HostState(event.incarnation, before)
        values = event.values
        self._observed.update(values)
        if "term" in values:
            host.term = cast("int", values["term"])
        if "role" in values:
            host.leads = values["role"] == "leader"
            self._has_leader |= host.leads
        if "snapshot" in values:
            index, _, chain = cast("_Snapshot", values["snapshot"])
            if host.chain_hash(index) != chain:
                host.chains = self._find_log_containing(index, chain)
        if "log" in values:
            host.replace_log(cast("_LogReport", values["log"]))
        verdict = self.check(event, host)
        self._verdict = verdict if self._verdict is None else self._verdict
        return verdict

    def _find_log_containing(self, index: int, chain: str) -> list[str]:
        """Return the chains of a reported log that has `chain` at `index`.  If there is none, the earlier chains are empty."""
        for host in self._hosts.values():
            for chains in (host.chains, host.before):
                if index <= len(chains) and chains[index - 1] == chain:
                    return chains[:index]
        return [*[""] * (index - 1), chain]

    def finish(self) -> Verdict:
        return Verdict(self.name, Status.VALID, self.promise) if self._verdict is None else self._verdict

    def _need_observation(self, *names: str) -> Need:
        return Need.for_observation(*names, met=not self._observed.isdisjoint(names))

    def _need_leader(self) -> Need:
        return Need('an observation of role="leader"', self._has_leader, observations=("role",))

    def check(self, event: Observe, host: _HostState) -> Verdict | None:
        raise NotImplementedError

    def invalid_verdict(self, kind: str, reason: str, lines: tuple[str, ...], *events: Observe) -> Verdict:
        """Return a verdict whose first lines are about the `events`.  The latest event is the decisive one."""
        cited = sorted({event.index: event.host for event in events}.items())
        lines = link_events(lines, [event.index for event in events[:2]])
        evidence = Evidence(kind, lines, events=tuple(index for index, _ in cited), hosts=tuple(dict.fromkeys(host for _, host in cited)))
        return Verdict(self.name, Status.INVALID, reason, evidence)


def _format_event_time(event: Observe) -> str:
    return f"{event.time:.3f} s (event {event.index})"


def _host_names(one: Observe, other: Observe) -> str:
    """Name the hosts of two events: `n1 and n2`, or just `n1`."""
    return " and ".join(dict.fromkeys((one.host, other.host)))


ELECTED = (
    "one of these rules was broken: a member votes once in a term; a leader has votes of its term from a majority of the members, "
    "each counted once; two majorities share a member"
)
ELECTED_AGAIN = (
    "one of these rules was broken: a host has its term on disk before it asks for votes; it is a follower when it starts; "
    "each of its elections is for a higher term"
)
COMMITTED = (
    "one of these rules was broken: only what a majority has stored is committed, up to an entry of the leader's own term; "
    "members keep what they have stored, and do not vote for a candidate whose log is older than theirs; two majorities share a member"
)
"""The Raft rules that together prevent this violation.  The history does not show which one was broken."""


class ElectionSafety(msgspec.Struct, frozen=True):
    """At most one leader is elected in each term.  A host that leads the same term again after a restart counts as a second leader.

    Hosts must report `role` and `term` in one event when both change.  Evidence: `two-leaders`.
    """

    name: ClassVar[str] = "ElectionSafety"

    def start(self) -> _RaftMonitor:
        """Return a monitor for one run."""
        return _ElectionSafetyMonitor()


class _ElectionSafetyMonitor(_RaftMonitor):
    name = ElectionSafety.name
    promise = "no term had two leaders"
    observations = ("role", "term")

    def __init__(self) -> None:
        super().__init__()
        self._leaders: dict[int, Observe] = {}

    def check(self, event: Observe, host: _HostState) -> Verdict | None:
        if not host.leads or not ("role" in event.values or "term" in event.values):
            return None
        first = self._leaders.setdefault(host.term, event)
        if (first.host, first.incarnation) == (event.host, event.incarnation):
            return None
        restarted = first.host == event.host
        again = " again, after a restart" if restarted else " too"
        lines = (
            f"{first.host} became leader of term {host.term} at {_format_event_time(first)}",
            f"{event.host} became leader of term {host.term}{again}, at {_format_event_time(event)}",
            ELECTED_AGAIN if restarted else ELECTED,
        )
        reason = f"term {host.term} had two leaders, {first.host} and {event.host}"
        if restarted:
            reason = f"{event.host} became leader of term {host.term} twice, before and after a restart"
        return self.invalid_verdict("two-leaders", reason, lines, first, event)

    def count_judged(self) -> Judged:
        return Judged(len(self._leaders), "election", (self._need_leader(), self._need_observation("term")))


class LogMatching(msgspec.Struct, frozen=True):
    """If two logs ever hold an entry with the same index and term, they are identical up to that entry.

    Evidence: `log-mismatch`.
    """

    name: ClassVar[str] = "LogMatching"

    def start(self) -> _RaftMonitor:
        """Return a monitor for one run."""
        return _LogMatchingMonitor()


class _LogMatchingMonitor(_RaftMonitor):
    name = LogMatching.name
    promise = "entries of the same index and term had the same logs before them"
    observations = ("log", "snapshot")

    def __init__(self) -> None:
        super().__init__()
        self._seen: dict[tuple[int, int], tuple[str, Observe]] = {}

    def check(self, event: Observe, host: _HostState) -> Verdict | None:  # noqa: ARG002  # only the reported log is needed
        for index, term, chain in _reported_entries(event):
            other_chain, other = self._seen.setdefault((index, term), (chain, event))
            self._comparisons += other is not event
            if other_chain != chain:
                what = f"had an entry of term {term} at index {index}"
                lines = (
                    f"{other.host} {what} at {_format_event_time(other)}; its log up to there: {other_chain}",
                    f"{event.host} {what} at {_format_event_time(event)}; its log up to there: {chain}",
                    "a leader makes one entry per index and term, so these logs should be the same up to there",
                )
                reason = f"{_host_names(other, event)} had different logs up to index {index}, each with an entry of term {term} there"
                return self.invalid_verdict("log-mismatch", reason, lines, other, event)
        return None

    def count_judged(self) -> Judged:
        return Judged(self._comparisons, "comparison", (self._need_observation("log", "snapshot"),))


def _reported_entries(event: Observe) -> Iterator[tuple[int, int, str]]:
    """Yield (index, term, chain) for each entry that an event reports."""
    values = event.values
    if "snapshot" in values:
        yield cast("_Snapshot", values["snapshot"])
    if "log" in values:
        first, entries = cast("_LogReport", values["log"])
        for index, (term, chain) in enumerate(entries, first):
            yield index, term, chain


class LeaderCompleteness(msgspec.Struct, frozen=True):
    """An entry that is committed in some term is in the log of every leader of a later term.

    A host in term t learns of a commit from a leader of term t or lower.  So every leader of a higher term must have the entry, whether it
    was elected before or after the commit was reported.  Evidence: `leader-lacks-committed`.
    """

    name: ClassVar[str] = "LeaderCompleteness"

    def start(self) -> _RaftMonitor:
        """Return a monitor for one run."""
        return _LeaderCompletenessMonitor()


class _Commit(msgspec.Struct, frozen=True):
    index: int
    term: int
    chain: str
    event: Observe
    host: _HostState

    def covers(self, other: _Commit) -> bool:
        """Return True if every log that has this entry is known to have the other entry too."""
        has_both = all(self.host.chain_hash(commit.index) == commit.chain for commit in (self, other))
        return has_both and other.index <= self.index


class _Leader(msgspec.Struct, frozen=True):
    term: int
    chains: Sequence[str]
    event: Observe

    def lacks(self, commit: _Commit) -> bool:
        """Return True if the leader must have the entry, and its log is known to lack it."""
        if commit.term >= self.term:
            return False
        return commit.index > len(self.chains) or self.chains[commit.index - 1] not in (commit.chain, "")


class _LeaderCompletenessMonitor(_RaftMonitor):
    name = LeaderCompleteness.name
    promise = "no leader lacked an entry that a host took for committed in an earlier term"
    observations = ("role", "term", "log", "snapshot", "commit")

    def __init__(self) -> None:
        super().__init__()
        self._commits: dict[int, list[_Commit]] = {}
        """The commits of each term that no other one covers.  There are several only if hosts have committed different logs."""
        self._leaders: dict[int, _Leader] = {}

    def check(self, event: Observe, host: _HostState) -> Verdict | None:
        values = event.values
        pairs: list[tuple[_Commit, _Leader]] = []
        if host.leads and ("role" in values or "term" in values):
            leader = self._leaders[host.term] = _Leader(host.term, tuple(host.chains), event)
            pairs += [(commit, leader) for commit in self._list_commits()]
        elif host.leads and ("log" in values or "snapshot" in values):
            leader = _Leader(host.term, host.chains, event)
            pairs += [(commit, leader) for commit in self._list_commits() if leader.lacks(commit)]
        if "commit" in values:
            index = cast("int", values["commit"])
            commit = _Commit(index, host.term, host.chain_hash(index), event, host)
            known = self._commits.get(host.term, [])
            if commit.chain and not any(other.covers(commit) for other in known):
                self._commits[host.term] = [*(other for other in known if not commit.covers(other)), commit]
                pairs += [(commit, leader) for leader in self._leaders.values()]
        for commit, leader in pairs:
            if commit.term < leader.term and (verdict := self._check_leader_has_commit(commit, leader, event)) is not None:
                return verdict
        return None

    def _list_commits(self) -> list[_Commit]:
        return [commit for commits in self._commits.values() for commit in commits]

    def _check_leader_has_commit(self, commit: _Commit, leader: _Leader, last: Observe) -> Verdict | None:
        index = commit.index
        there = leader.chains[index - 1] if index <= len(leader.chains) else None
        self._comparisons += there != ""
        if not leader.lacks(commit):
            return None
        became = "became" if leader is self._leaders.get(leader.term) else "was still"
        knew = f"{commit.event.host} took index {index} for committed, in term {commit.term},"
        log = f"another log up to there: {there}" if there else f"nothing there: its log ended at {len(leader.chains)}"
        lines = (
            f"{knew} at {_format_event_time(commit.event)}; its log up to there: {commit.chain}",
            f"{leader.event.host} {became} leader of term {leader.term} at {_format_event_time(leader.event)}, with {log}",
            COMMITTED,
        )
        lacked = f"{leader.event.host} led term {leader.term} without the log up to index {index}"
        reason = f"{lacked}, which {commit.event.host} took for committed in term {commit.term}"
        return self.invalid_verdict("leader-lacks-committed", reason, lines, commit.event, leader.event, last)

    def count_judged(self) -> Judged:
        observed = (self._need_observation("term"), self._need_observation("log", "snapshot"), self._need_observation("commit"))
        return Judged(self._comparisons, "comparison", (self._need_leader(), *observed))


class StateMachineSafety(msgspec.Struct, frozen=True):
    """No two hosts or incarnations apply different entries at the same index, and an applied entry stays in the host's log.

    Evidence: `applied-differs`, `applied-removed`.
    """

    name: ClassVar[str] = "StateMachineSafety"

    def start(self) -> _RaftMonitor:
        """Return a monitor for one run."""
        return _StateMachineSafetyMonitor()


class _StateMachineSafetyMonitor(_RaftMonitor):
    name = StateMachineSafety.name
    promise = "no two hosts applied different entries at one index, and none removed what it had applied"
    observations = ("log", "snapshot", "applied")

    def __init__(self) -> None:
        super().__init__()
        self._applied: dict[int, tuple[str, Observe]] = {}
        self._last: dict[str, tuple[int, str, Observe]] = {}
        """The last entry that each host applied."""

    def check(self, event: Observe, host: _HostState) -> Verdict | None:
        reports_log = "log" in event.values or "snapshot" in event.values
        if reports_log and host.applied and (verdict := self._check_not_removed(event, host)) is not None:
            return verdict
        applied = event.values.get("applied")
        if applied is None:
            return None
        last, chain = cast("tuple[int, str]", applied)
        first, host.applied = min(host.applied + 1, last), last
        self._last[event.host] = last, chain, event
        known = self._applied.get(last)
        self._comparisons += known is not None
        if known is not None and known[0] == chain:
            return None
        for index in range(first, last + 1):
            here = chain if index == last else host.chain_hash(index)
            if not here:
                continue
            there, other = self._applied.setdefault(index, (here, event))
            if there != here:
                lines = (
                    f"{other.host} had applied index {index} by {_format_event_time(other)}; its log up to there: {there}",
                    f"{event.host} had applied index {index} by {_format_event_time(event)}; its log up to there: {here}",
                )
                reason = f"{_host_names(other, event)} applied different entries at index {index}, or before it"
                if other.host == event.host:
                    restarted = other.incarnation != event.incarnation
                    reason += ", before and after a restart" if restarted else ", one after the other"
                return self.invalid_verdict("applied-differs", reason, lines, other, event)
        return None

    def _check_not_removed(self, event: Observe, host: _HostState) -> Verdict | None:
        """Return a violation if the newly reported log lacks an entry that the host has applied."""
        index, chain, applied = self._last[event.host]
        self._comparisons += 1
        there = host.chain_hash(index)
        if there == chain or (not there and index <= len(host.chains)):
            return None
        log = f"another log up to there: {there}" if there else f"nothing there: its log ends at {len(host.chains)}"
        lines = (
            f"{event.host} had applied index {index} by {_format_event_time(applied)}; its log up to there: {chain}",
            f"{event.host} reported its log at {_format_event_time(event)}, with {log}",
        )
        reason = f"{event.host} removed the entry at index {index} from its log, or one before it, after it had applied it"
        return self.invalid_verdict("applied-removed", reason, lines, applied, event)

    def count_judged(self) -> Judged:
        return Judged(self._comparisons, "comparison", (self._need_observation("applied"),))


class PersistentState(msgspec.Struct, frozen=True):
    """A host keeps its reported term, vote and log across a restart.

    - The first term that an incarnation reports is not lower than the last term of the previous incarnation.
    - Its log at that point is not a proper prefix of the previous log.  The ends may differ, because new entries may have replaced old ones
      before the host could report it.
    - A host's vote in a term never changes.

    Evidence: `term-lost`, `log-lost`, `vote-lost`.

    Attributes:
        not_after: Fault kinds, such as `bit-rot`, that turn the check off for the rest of the run.
    """

    not_after: frozenset[str] = frozenset()
    name: ClassVar[str] = "PersistentState"

    def start(self) -> _RaftMonitor:
        """Return a monitor for one run."""
        return _PersistentStateMonitor(self.not_after)


class _PersistentStateMonitor(_RaftMonitor):
    name = PersistentState.name
    promise = "no host lost its reported term, vote or log in a restart"
    kinds = (Incident, Observe)
    observations = ("term", "vote", "log", "snapshot")

    def __init__(self, not_after: frozenset[str]) -> None:
        super().__init__()
        self._not_after = not_after
        self._exempting_fault = ""
        """The kind of the injected fault that turned the check off, or empty."""
        self._last: dict[str, tuple[_HostState, Observe]] = {}
        """For each host, the last incarnation that reported a term, and its latest event."""
        self._votes: dict[tuple[str, int], tuple[str, Observe]] = {}
        """The candidate and the reporting event for each host and term."""

    def feed(self, event: Event) -> Verdict | None:
        if type(event) is Incident and event.kind == "strike" and event.detail.get("fault") in self._not_after:
            self._exempting_fault = self._exempting_fault or str(event.detail["fault"])
        return None if self._exempting_fault else super().feed(event)

    def finish(self) -> Verdict:
        if self._exempting_fault and self._verdict is None:
            return Verdict(self.name, Status.VALID, exemption_reason(self._exempting_fault))
        return super().finish()

    def check(self, event: Observe, host: _HostState) -> Verdict | None:
        verdict = self._compare_votes(event) if "vote" in event.values else None
        return self._check_recovered_state(event, host) if verdict is None else verdict

    def _compare_votes(self, event: Observe) -> Verdict | None:
        """Return a violation if the host has forgotten or changed a vote."""
        term, name = cast("tuple[int, str | None]", event.values["vote"])
        before, reported = self._votes.get((event.host, term), ("", event))
        if before and name != before:
            now = f"has voted for {name}" if name else "does not know that it has voted"
            voted = f"{event.host} voted for {before} in term {term}"
            lines = (f"{voted}, by {_format_event_time(reported)}", f"{event.host} {now} in that term, at {_format_event_time(event)}")
            return self.invalid_verdict("vote-lost", f"{voted}, and later {now} in that term", lines, reported, event)
        if name and not before:
            self._votes[event.host, term] = name, event
        return None

    def _check_recovered_state(self, event: Observe, host: _HostState) -> Verdict | None:
        """When a new incarnation first reports its term, return a violation if it lost the previous term or log entries."""
        before, reported = self._last.get(event.host, (host, event))
        if before is not host and "term" not in event.values:
            return None
        self._last[event.host] = host, event
        if before is host:
            return None
        self._comparisons += 1
        came_back = f"{event.host} came back with"
        if host.term < before.term:
            lines = (
                f"{event.host} was in term {before.term} by {_format_event_time(reported)}",
                f"{came_back} term {host.term} at {_format_event_time(event)}",
            )
            reason = f"{event.host} was in term {before.term}, and in term {host.term} after a restart"
            return self.invalid_verdict("term-lost", reason, lines, reported, event)
        end, ended = len(host.chains), len(before.chains)
        if end < ended and (not end or host.chains[-1] in (before.chains[end - 1], "")):
            what = f"a log that ended at {end}" if end else "an empty log"
            lines = (
                f"{event.host} had a log that ended at {ended} by {_format_event_time(reported)}",
                f"{came_back} {what} at {_format_event_time(event)}",
            )
            entries = f"entry {ended}" if end + 1 == ended else f"entries {end + 1} to {ended}"
            reason = f"{event.host} lost {entries} of its log with a restart"
            return self.invalid_verdict("log-lost", reason, lines, reported, event)
        return None

    def count_judged(self) -> Judged:
        return Judged(self._comparisons, "restart", (self._need_observation("term"),))
