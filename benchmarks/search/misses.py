"""Find out why the default search misses a bug of `systems/protocols/`: its bad state is not reached, or no client sees it.

    python -m benchmarks.search.misses [--seed 1] [--schedules 300] [--correct] [PROTOCOL[:MUTANT] ...]

A probe reads the hosts' memory and reports the bad state, from which only suitable client calls are missing.  It also counts the stages
that lead there, except in the protocols that are held out from tuning.  The scenario and the search know nothing of the probes.

Each probe is validated first.  It must report its bug's trigger with the mutant and not without it, and must leave both digests unchanged.
`--correct` runs the schedules without the mutant, so that no bad state should be reached.
"""

import argparse
import inspect
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any
from unittest.mock import patch

from benchmarks.search._systems import HELD_OUT, load
from benchmarks.support.command import Parser, Table
from killpoint import Scenario, Schedule
from killpoint.explore.generate import calibrate, find_turn, generate, generate_named
from killpoint.explore.nemeses.default import DIRECTED
from killpoint.sim.record import Record
from killpoint.sim.session import run

Node = Any
"""An object of a protocol's host class.  The protocols have no annotations."""


class Probe:
    """An observer of one run, which must not change the hosts.

    A method `before_NAME(node, *arguments)` or `after_NAME(node, result, *arguments)` is called around each call of a live host's method
    `NAME` or `_NAME`.  `stages` collects the descriptions of the preconditions that the run has met.
    """

    def __init__(self) -> None:
        self.is_reached = False
        self.stages: set[str] = set()
        self.nodes: dict[str, Node] = {}

    def before_run(self, node: Node) -> None:
        """Remember the latest process of each host."""
        self.nodes[node.host.name] = node


# -- atomic_commit ----------------------------------------------------------------------------------


class SplitOutcome(Probe):
    """One participant has committed a transaction, and another has aborted it."""

    def __init__(self) -> None:
        super().__init__()
        self._outcomes: dict[str, set[str]] = {"commit": set(), "abort": set()}

    def before_sync_recovered_log(self, node: Node) -> None:
        """Look for a commit record that is only in the coordinator's page cache."""
        if node.host.name != "tm":
            return
        disk = node.host.world.machines["tm"].disk
        if b"commit" in disk.read("log")[len(disk.durable().get("log", b"")) :]:
            self.stages.add("1. the coordinator recovers an unsynced commit")

    def before_recover(self, node: Node, records: list[list[Any]]) -> None:
        """Look for an applied commit that the coordinator's log lacks."""
        if node.host.name == "tm" and self._outcomes["commit"] - {txn for _, txn in records}:
            self.stages.add("2. it loses a commit that it has announced")

    def before_decide(self, _node: Node, txn: str, outcome: str) -> None:
        """Compare a participant's outcome with those of the others."""
        self._outcomes[outcome].add(txn)
        if txn in self._outcomes["commit"] and txn in self._outcomes["abort"]:
            self.is_reached = True


# -- multi_paxos ------------------------------------------------------------------------------------


class TwoChosen(Probe):
    """Two commands have been executed for one slot."""

    def __init__(self) -> None:
        super().__init__()
        self._chosen: dict[int, Any] = {}

    def before_execute(self, node: Node, command: Any) -> None:
        """Compare the command with the first one of its slot."""
        if self._chosen.setdefault(len(node.chosen), command) != command:
            self.is_reached = True


# -- quorum_register --------------------------------------------------------------------------------

QUORUM = 3
UNWRITTEN = ((0, "", 0), None)


class UnsettledRead(Probe):
    """A read has returned a version, and a quorum that lacks the version answers a later round."""

    def __init__(self) -> None:
        super().__init__()
        self._recovered: dict[str, Node] = {}
        self._unsettled: set[tuple[str, Any]] = set()
        self._answered: dict[tuple[Node, Any], set[str]] = defaultdict(set)

    def _find_holders(self, key: str, stamp: Any) -> set[str]:
        return {name for name, node in self._recovered.items() if node.registers.get(key, UNWRITTEN)[0] >= stamp}

    def after_recover(self, node: Node, _result: None) -> None:
        """Use the registers of the new process from now on."""
        self._recovered[node.host.name] = node

    def after_is_settled(self, _node: Node, is_settled: bool, newest: Any, stamps: list[Any]) -> None:
        """Note a skipped repair."""
        if is_settled and stamps.count(newest) < QUORUM:
            self.stages.add("1. a read skips a repair")

    def after_read(self, _node: Node, value: int | None, key: str) -> None:
        """Note a returned version that only a minority has."""
        for replica in self._recovered.values():
            stamp, stored = replica.registers.get(key, UNWRITTEN)
            if stored == value and len(self._find_holders(key, stamp)) < QUORUM:
                self._unsettled.add((key, stamp))
                self.stages.add("2. it returns a version that only a minority has")

    def before_route_answer(self, node: Node, sender: str, round_id: Any, _result: Any) -> None:
        """Check the first quorum of each round, whatever its key."""
        members = self._answered[node, round_id]
        if len(members) == QUORUM or round_id not in node.inboxes:
            return
        members.update((node.host.name, sender))
        if len(members) == QUORUM and any(members.isdisjoint(self._find_holders(*version)) for version in self._unsettled):
            self.is_reached = True


class AmbiguousStamp(Probe):
    """Two replicas have different values of a key under one stamp."""

    def __init__(self) -> None:
        super().__init__()
        self._orphans: set[tuple[str, str]] = set()

    def after_recover(self, node: Node, _result: None) -> None:
        """Look for versions that this host has stamped and lacks."""
        for replica in self.nodes.values():
            for key, (stamp, _) in replica.registers.items():
                if stamp[1] == node.host.name and stamp > node.registers.get(key, UNWRITTEN)[0]:
                    self._orphans.add((node.host.name, key))
                    self.stages.add("1. a restarted coordinator lacks its own write")

    def after_stamp(self, node: Node, _stamp: Any, key: str) -> None:
        """Note another write of such a key."""
        if (node.host.name, key) in self._orphans:
            self.stages.add("2. it writes that key again")

    def before_store(self, _node: Node, key: str, version: Any) -> None:
        """Compare the version with those of all replicas."""
        for replica in self.nodes.values():
            stamp, value = replica.registers.get(key, UNWRITTEN)
            if stamp == version[0] and value != version[1]:
                self.is_reached = True


@dataclass
class _Round:
    question: tuple[str, tuple[Any, ...]]
    answers: set[tuple[str, Any]] = field(default_factory=set)
    counted: set[str] = field(default_factory=set)


class ForeignAnswer(Probe):
    """A round counts an answer that the replica has not given to the round's question."""

    def __init__(self) -> None:
        super().__init__()
        self._question: tuple[str, tuple[Any, ...]] = ("", ())
        self._rounds: dict[tuple[Node, Any], _Round] = {}

    def before_gather(self, _node: Node, action: str, *arguments: Any) -> None:
        """Remember the question.  Its round begins in the same turn."""
        self._question = action, arguments

    def after_new_round(self, node: Node, round_id: Any) -> None:
        """Begin to collect the round's true answers."""
        self._rounds[node, round_id] = _Round(self._question)

    def after_on_ask(self, node: Node, _result: None, message: Any, round_id: Any, action: str, arguments: tuple[Any, ...]) -> None:
        """Note the answer that a replica has just sent."""
        asked = self._rounds.get((self.nodes[message.sender], round_id))
        if asked is not None and asked.question == (action, arguments):
            answer = node.registers.get(arguments[0], UNWRITTEN) if action == "query" else None
            asked.answers.add((node.host.name, answer))

    def before_route_answer(self, node: Node, sender: str, round_id: Any, result: Any) -> None:
        """Compare an arriving answer with the true ones."""
        asked = self._rounds.get((node, round_id))
        is_foreign = asked is None or (sender, result) not in asked.answers
        if is_foreign:
            self.stages.add("1. an answer to an earlier process arrives")
        if asked is None or round_id not in node.inboxes or len(asked.counted) == QUORUM - 1:
            return
        asked.counted.add(sender)
        if is_foreign:
            self.is_reached = True


# -- raft_tcp ---------------------------------------------------------------------------------------


class StaleLeader(Probe):
    """A peer has confirmed a leader that would answer a read, although it has not executed a committed write of an earlier term."""

    def __init__(self) -> None:
        super().__init__()
        self._commit = 0

    def _is_behind(self, node: Node) -> bool:
        return any(command for _, command in node.log[node.commit : min(self._commit, node.barrier)])

    def after_apply(self, node: Node, _result: None, _length: int) -> None:
        """Track the highest commit of all servers."""
        self._commit = max(self._commit, node.commit)

    def after_count_vote(self, node: Node, _result: None, _peer: str) -> None:
        """Check a new leader."""
        if node.role == "leader" and self._is_behind(node):
            self.stages.add("1. a new leader has not executed a committed write")

    def after_record_progress(self, node: Node, _result: None, peer: str, *_reply: Any) -> None:
        """Check a leader that has handled a confirmation."""
        if self._is_behind(node) and node.may_read(node.confirmed[peer]):
            self.is_reached = True


class LostWrite(Probe):
    """A peer has confirmed a leader that will never execute a write that was committed in its term or earlier."""

    def __init__(self) -> None:
        super().__init__()
        self._terms: dict[str, int] = {}

    def after_apply(self, node: Node, _result: None, _length: int) -> None:
        """Note the term in which each write was first executed."""
        self._terms.update(dict.fromkeys(node.executed - self._terms.keys(), node.term))

    def after_record_progress(self, node: Node, _result: None, *_reply: Any) -> None:
        """Check a leader that has handled a confirmation."""
        pending = {command[0] for _, command in node.log[node.commit :] if command}
        if any(self._terms[request] <= node.term for request in self._terms.keys() - node.executed - pending):
            self.is_reached = True


class OverwrittenCommit(LostWrite):
    """A write is lost because it was committed in a later term than its own."""

    def before_apply(self, node: Node, length: int) -> None:
        """Check the first commit of a write."""
        if node.role != "leader" or node.term_at(length) == node.term:
            return
        if all(command is None or command[0] in self._terms for _, command in node.log[node.commit : length]):
            return
        self.stages.add("1. a leader commits a write of an earlier term")
        for rival in self.nodes.values():
            if rival.term_at(len(rival.log)) > node.term_at(length) and rival.log[:length] != node.log[:length]:
                self.stages.add("2. a server that lacks it has an entry of a later term")


class DoubleVote(LostWrite):
    """A write is lost because a term has two leaders."""

    def __init__(self) -> None:
        super().__init__()
        self._candidates: dict[int, set[str]] = defaultdict(set)
        self._votes: dict[tuple[str, int], str] = {}
        self._leaders: dict[int, str] = {}

    def after_save(self, node: Node, _result: None, *_entries: Any) -> None:
        """Note a candidate's vote for itself.  It binds only once it is durable."""
        name = node.host.name
        if node.vote != name:
            return
        self._votes[name, node.term] = name
        self._candidates[node.term].add(name)
        if len(self._candidates[node.term]) > 1:
            self.stages.add("1. a term has two candidates")

    def after_become(self, node: Node, _result: None, role: str) -> None:
        """Compare the leaders of a term."""
        if role == "leader" and self._leaders.setdefault(node.term, node.host.name) != node.host.name:
            self.stages.add("3. a term has two leaders")

    def after_on_vote(self, node: Node, reply: tuple[int, bool], term: int, candidate: str, *_log: int) -> None:
        """Compare a vote with the server's first one in that term."""
        if reply[1] and self._votes.setdefault((node.host.name, term), candidate) != candidate:
            self.stages.add("2. a server votes for both")


class RevivedEntries(LostWrite):
    """A write is lost because a recovered log ends in entries that had been truncated."""

    def before_save(self, node: Node, start: int = 0, entries: Any = ()) -> None:
        """Note a truncation."""
        if entries and start < len(node.log):
            self.stages.add("1. a leader overwrites entries")
        if entries and start + len(entries) < len(node.log):
            self.stages.add("2. the log becomes shorter")

    def after_recover(self, node: Node, _result: None) -> None:
        """Look for an entry that follows one of a later term."""
        terms = [term for term, _ in node.log]
        if terms != sorted(terms):
            self.stages.add("3. a restart revives entries")


# -- leases -----------------------------------------------------------------------------------------


class TwoHolders(Probe):
    """A worker would answer reads from its cache while another worker has a later token."""

    def __init__(self) -> None:
        super().__init__()
        self._ends: dict[Node, float] = {}

    def before_renew(self, node: Node) -> None:
        """Check the workers.  Only its own host can read a worker's clock, so convert the end of its lease to the world's time."""
        world = node.host.world
        self._ends[node] = world.now + node.expiry - node.now()
        holders = [worker for worker in self._ends if worker.token is not None and not worker.host.fenced]
        for worker in holders:
            is_replaced = any(other.token > worker.token for other in holders)
            if is_replaced and not world.machines[worker.host.name].paused and self._would_serve(worker):
                self.is_reached = True

    def after_renew(self, node: Node, _result: None) -> None:
        """Check the workers."""
        self.before_renew(node)

    def before_read(self, node: Node, _key: str) -> None:
        """Check the workers."""
        self.before_renew(node)

    def _would_serve(self, worker: Node) -> bool:
        return worker.host.world.now < self._ends[worker]


class OpenFence(TwoHolders):
    """The store would accept a worker's write while another worker has a later token."""

    def before_write(self, node: Node, *_arguments: Any) -> None:
        """Check the workers."""
        if node.host.name != "store":
            self.before_renew(node)

    def _would_serve(self, worker: Node) -> bool:
        store = self.nodes["store"]
        return not store.host.fenced and hasattr(store, "fence") and worker.token >= store.fence


PROBES: dict[tuple[str, str], type[Probe]] = {
    ("atomic_commit", "recovery-without-sync"): SplitOutcome,
    ("multi_paxos", "unsynced-recovery"): TwoChosen,
    ("quorum_register", "majority-of-answers"): UnsettledRead,
    ("quorum_register", "reused-stamp"): AmbiguousStamp,
    ("quorum_register", "reused-round"): ForeignAnswer,
    ("raft_tcp", "vote-by-length"): LostWrite,
    ("raft_tcp", "early-read"): StaleLeader,
    ("raft_tcp", "commits-old-term"): OverwrittenCommit,
    ("raft_tcp", "forgotten-vote"): DoubleVote,
    ("raft_tcp", "revived-suffix"): RevivedEntries,
    ("leases", "grace-only-once"): TwoHolders,
    ("leases", "fence-in-memory"): OpenFence,
    ("leases", "wall-clock-expiry"): TwoHolders,
}


# -- observing --------------------------------------------------------------------------------------


def wrap_method(method: Callable[..., Any], before: Callable[..., None] | None, after: Callable[..., None] | None) -> Callable[..., Any]:
    """Return the method with the hooks around it.  The wrapper adds no checkpoint, so tasks run in the same order."""

    def notify(hook: Callable[..., None] | None, node: Node, *arguments: Any) -> None:
        if hook is not None and not node.host.fenced:
            hook(node, *arguments)

    def call(node: Node, *arguments: Any) -> Any:
        notify(before, node, *arguments)
        result = method(node, *arguments)
        notify(after, node, result, *arguments)
        return result

    async def call_async(node: Node, *arguments: Any) -> Any:
        notify(before, node, *arguments)
        result = await method(node, *arguments)
        notify(after, node, result, *arguments)
        return result

    return call_async if inspect.iscoroutinefunction(method) else call


@contextmanager
def attach(probe: Probe, scenario: type[Scenario]) -> Iterator[None]:
    """Call the probe's hooks from the scenario's host classes inside the block."""
    with ExitStack() as stack:
        for kind in {program.args[0] for program in scenario.hosts.values()}:
            for name, method in inspect.getmembers(kind, inspect.isfunction):
                before = getattr(probe, "before_" + name.removeprefix("_"), None)
                after = getattr(probe, "after_" + name.removeprefix("_"), None)
                if before or after:
                    stack.enter_context(patch.object(kind, name, wrap_method(method, before, after)))
        yield


def observe(schedule: Schedule, scenario: type[Scenario], probe: Probe) -> Record:
    """Run a schedule with a probe."""
    with attach(probe, scenario.mutant(schedule.mutant)):
        return refuse_crash(run(schedule, scenario), probe)


def observe_numbered(scenario: type[Scenario], seed: int, number: int, mutant: str | None, probe: Probe) -> Record:
    """Draw a schedule and run it with a probe.  The director's own run is observed, which spares a second one."""
    if find_turn(scenario, seed, number, mutant=mutant).name != DIRECTED:
        return observe(generate(scenario, seed, number, mutant=mutant), scenario, probe)
    _ = calibrate(scenario).election_seconds  # the probe must not see the calibration runs
    with attach(probe, scenario.mutant(mutant)):
        return refuse_crash(generate_named(scenario, seed, number, mutant=mutant).record, probe)


def refuse_crash(record: Record, probe: Probe) -> Record:
    """Return the record.  Exit if a host has crashed, because an error in a hook would look like a find."""
    if record.failure is not None and record.failure.name == "NoCrash":
        sys.exit(f"a host crashed under {type(probe).__name__}; check its hooks: {record.failure.reason}")
    return record


def validate(protocol: str, mutant: str) -> None:
    """Exit unless the probe reports the trigger only with its mutant, and leaves the digests unchanged."""
    module = load(protocol)
    for planted in (mutant, None):
        schedule, probe = module.TRIGGERS[mutant].replace(mutant=planted), PROBES[protocol, mutant]()
        if observe(schedule, module.SCENARIO, probe).digest != run(schedule, module.SCENARIO).digest:
            sys.exit(f"the probe of {protocol}:{mutant} changes the run; its hooks may only read")
        if probe.is_reached != (planted is not None):
            sys.exit(f"the probe of {protocol}:{mutant} reports {probe.is_reached} for the trigger with mutant={planted}; correct it")


@dataclass
class Counts:
    """Numbers of schedules.  `unexplained` counts the failures that the probe did not report, and should be 0."""

    reached: int = 0
    seen: int = 0
    unexplained: int = 0
    stages: Counter[str] = field(default_factory=Counter)


def count_states(protocol: str, mutant: str, options: argparse.Namespace) -> Counts:
    """Run the first schedules of the default search, and go on after failures."""
    scenario, counts = load(protocol).SCENARIO, Counts()
    for number in range(options.schedules):
        probe = PROBES[protocol, mutant]()
        record = observe_numbered(scenario, options.seed, number, None if options.correct else mutant, probe)
        is_seen = record.failure is not None
        counts.reached += probe.is_reached
        counts.seen += is_seen
        counts.unexplained += is_seen and not probe.is_reached
        counts.stages.update(probe.stages)
    return counts


def main() -> int:
    """Print one row for each bug.  Return 1 if a probe has overlooked a failure, or has reported a correct protocol."""
    parser = Parser(__doc__)
    parser.add_argument("names", nargs="*", metavar="PROTOCOL[:MUTANT]")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--schedules", type=int, default=300, metavar="N", help="run the schedules 0 to N - 1")
    parser.add_argument("--correct", action="store_true", help="run the schedules without the mutant")
    options = parser.parse_args()
    if options.schedules < 0:
        parser.error("--schedules must be at least 0")
    bugs = [] if options.names else list(PROBES)
    for name in options.names:
        matches = [bug for bug in PROBES if name in (bug[0], ":".join(bug))]
        if not matches:
            parser.error(f"{name} has no probe; choose from {', '.join(map(':'.join, PROBES))}")
        bugs += matches
    table = Table("protocol", "mutant", "schedules", "reached", "seen", "schedules with each stage")
    status = 0
    for protocol, mutant in bugs:
        validate(protocol, mutant)
        counts = count_states(protocol, mutant, options)
        stages = "; ".join(f"{stage}: {count}" for stage, count in sorted(counts.stages.items())) or "none"
        if protocol in HELD_OUT:
            stages = "held out"
        table.add_row(protocol, f"`{mutant}`", options.schedules, counts.reached, counts.seen, stages)
        wrong = counts.reached if options.correct else counts.unexplained
        if wrong:
            print(f"the probe of {protocol}:{mutant} is wrong about {wrong} schedules; correct it", file=sys.stderr)
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
