"""The properties that Statehouse guarantees.

Four cover the moments at which the daemon can crash:

- While idle: it restarts with the same transactions (`IdleLosesNothing`).
- Before a commit: no part of the transaction is ever visible (`GoneWhole`).
- During a commit: the transaction is visible completely or not at all (`AllOrNothing`).
- After the response: the transaction is in the final history (`Durable(answered, survived)`).

In addition:

- The daemon restarts without help (`StartsAgain`).
- Reads work even when writes fail (`ReadsGoOn`).
- Versions have no gaps (`NoGaps`).
- All clients see the same history and state (`ReplayIsState`).
- Each record is linearizable (`RecordsLinearizable`), and transactions are strict serializable (`Serializable`).

Each transaction writes a unique number, so a value identifies its writer.  `scenario.py` defines the operations' arguments and results.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, ClassVar, NamedTuple, cast

from msgspec.structs import replace

from ...properties.batch_monitor import BatchMonitor
from ...properties.history import Event, Incident, Invoke, Observe, Operation, Outcome, Value
from ...properties.invariants.selectors import Pairing, exemption_reason
from ...properties.isolation import Isolation
from ...properties.judged import Judged
from ...properties.linearizability.checker import Linearizable
from ...properties.models.revealing import RevealingOperations
from ...properties.models.versioned_register import VersionedRegister
from ...properties.verdict import Evidence, Monitor, Status, Verdict, flatten_items, link_events, type_line

__all__ = [
    "DAMAGING",
    "RECORDS",
    "AllOrNothing",
    "DamageIsTold",
    "GoneWhole",
    "IdleLosesNothing",
    "NoGaps",
    "ReadsGoOn",
    "RecordsLinearizable",
    "ReplayIsState",
    "ReplaysFinish",
    "Serializable",
    "StartsAgain",
    "answered",
    "survived",
]

RECORDS = ("a:x", "a:y", "b:z")
"""All records that a scenario's clients use, as agent:key."""

WRITES = ("write", "stage")
DAMAGING = frozenset(
    {"bit-rot", "truncated-file", "missing-file", "misdirected-write", "lost-fsync", "disk-swap", "disk-loss", "disk-rollback", "twin"}
)
"""Fault kinds that destroy durable data, after which a single host cannot keep its guarantees."""

DELAYING = frozenset({"delay", "loss", "reorder", "throttle", "hold", "corrupt"})
"""Fault kinds that can make a client time out even if the daemon is correct."""


class Seen(NamedTuple):
    """One observed version of a record.  `number` identifies the transaction that wrote it, and is None for a delete."""

    record: str
    version: int
    number: int | None
    commit_ts: int


class Entry(NamedTuple):
    """One transaction in an agent's history."""

    commit_ts: int
    operations: tuple[tuple[str, int, int | None], ...]

    @property
    def number(self) -> int | None:
        """The transaction's unique number, or None if the entry has only deletes."""
        return next((number for _, _, number in self.operations if number is not None), None)

    def written_versions(self) -> Iterator[Seen]:
        """Iterate over the record versions that the transaction wrote."""
        return (Seen(record, version, number, self.commit_ts) for record, version, number in self.operations)


def histories(operation: Operation) -> Iterator[tuple[str, list[Entry]]]:
    """Yield (agent, history) for each history that a replay or an audit returned."""
    if operation.ok and operation.function == "replay":
        yield cast("str", operation.argument), [Entry(*entry) for entry in cast("tuple[Any, ...]", operation.result)]
    elif operation.ok and operation.function == "audit":
        for agent, history, _, _ in get_audit_result(operation):
            yield agent, [Entry(*entry) for entry in history]


def get_audit_result(operation: Operation) -> tuple[tuple[str, tuple[Any, ...], tuple[Value, ...], tuple[str, ...]], ...]:
    """Return an audit's result: (agent, history, record states, listed keys) for each agent."""
    return cast("tuple[tuple[str, tuple[Any, ...], tuple[Value, ...], tuple[str, ...]], ...]", operation.result)


def states(operation: Operation) -> list[Seen]:
    """Return the record states that a successful read, scan or audit returned."""
    if not operation.ok:
        return []
    rows: tuple[Value, ...] = ()
    match operation.function:
        case "read":
            rows = (operation.result,)
        case "scan":
            rows = cast("tuple[Value, ...]", operation.result)
        case "audit":
            rows = tuple(row for _, _, found, _ in get_audit_result(operation) for row in found)
    return [Seen(*cast("tuple[str, int, int | None, int]", row)) for row in rows]


def iterate_seen_versions(operation: Operation) -> Iterator[Seen]:
    """Yield every record version in an operation's result, from both states and histories."""
    yield from (state for state in states(operation) if state.version)
    for _, history in histories(operation):
        for entry in history:
            yield from entry.written_versions()


def get_write_argument(operation: Operation | Invoke) -> tuple[int, tuple[str, ...]]:
    """Return the unique number and the changes of a write operation."""
    return cast("tuple[int, tuple[str, ...]]", operation.argument)


def answered(operation: Operation) -> tuple[Value, ...] | None:
    """Return the number of an acknowledged write as a 1-tuple, or None for any other operation."""
    return get_write_argument(operation)[:1] if operation.function in WRITES and operation.ok else None


def survived(operation: Operation) -> tuple[Value, ...] | None:
    """Return the transaction numbers that a successful audit found, or None for any other operation."""
    if operation.function != "audit" or not operation.ok:
        return None
    return tuple(entry.number for _, history in histories(operation) for entry in history)


_READING = RevealingOperations(("read", "scan", "replay", "audit"))


class _OperationMonitor:
    """A monitor that checks each operation when it ends.  `held` is the reason of a valid verdict, and `unit` is what `judged` counts."""

    held: ClassVar[str]
    unit: ClassVar[str]

    def __init__(self, name: str) -> None:
        self.name = name
        self.judged = 0
        self.damaged = ""
        """The kind of the first fault that damaged durable data, or an empty string."""
        self._pairing = Pairing()

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Incident) and event.kind == "strike" and event.detail.get("fault") in DAMAGING:
            self.damaged = self.damaged or str(event.detail["fault"])
        operation = self._pairing.feed(event)
        return self.check_operation(operation) if operation is not None else None

    def check_operation(self, operation: Operation) -> Verdict | None:
        """Return an invalid verdict if the operation violates the property, and None otherwise."""
        raise NotImplementedError

    def invalid_verdict(
        self, kind: str, reason: str, *operations: Operation, lines: Sequence[str] = (), items: Sequence[object] = ()
    ) -> Verdict:
        told = tuple(lines) or tuple(type_line(f"{one.describe()}, {one.invoked_at:.3f} s", "text", one.id) for one in operations)
        events = tuple(one.completed for one in operations if one.completed is not None)
        return Verdict(
            self.name, Status.INVALID, reason, Evidence(kind, told, tuple(one.id for one in operations), events, items=flatten_items(items))
        )

    def finish(self) -> Verdict:
        return Verdict(self.name, Status.VALID, self.held)

    def count_judged(self) -> Judged:
        return Judged(self.judged, self.unit)


class _UndamagedDiskMonitor(_OperationMonitor):
    """A monitor whose property no longer applies once a fault has damaged files."""

    def finish(self) -> Verdict:
        return Verdict(self.name, Status.VALID, exemption_reason(self.damaged)) if self.damaged else super().finish()


# -- the daemon ---------------------------------------------------------------------------------------


@dataclass(frozen=True)
class StartsAgain:
    """The daemon always accepts its own files at startup, unless a fault has damaged them.

    Formula: no host observes `refused` with a DamageError or a ForeignDirectoryError before a fault that damages durable data.
    Evidence: `refused`.  Cost: a look-up per event.
    """

    name: str = "StartsAgain"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _StartsAgainMonitor(self.name)


class _StartsAgainMonitor(_UndamagedDiskMonitor):
    held = "no daemon refused its own files"
    unit = "start"

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Observe) and not self.damaged:
            self.judged += "recovered" in event.values or "refused" in event.values
            kind, why = cast("tuple[str, str]", event.values.get("refused", ("", "")))
            if kind in ("DamageError", "ForeignDirectoryError"):
                evidence = Evidence("refused", (why,), (), (event.index,), (event.host,))
                return Verdict(self.name, Status.INVALID, f"{event.host} refuses to start, though no fault has damaged its files", evidence)
        return super().feed(event)

    def check_operation(self, operation: Operation) -> None:
        """Ignore operations.  This property depends only on host observations."""


@dataclass(frozen=True)
class IdleLosesNothing:
    """A daemon that crashes while no commit is running restarts with exactly the transactions that it had.

    Formula: the `commit_ts` that a host observes as `recovered` equals the last one that it observed as `committed`.  After a crash during
    a commit, it may be higher by up to `pending`.  If `synced` is False, it may be lower after a power loss.  Evidence: `lost`, `appeared`.
    Cost: a look-up per event.
    """

    name: str = "IdleLosesNothing"
    synced: bool = True

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _IdleMonitor(self.name, synced=self.synced)


class _LastCommit(NamedTuple):
    """A daemon's last observation of `committed` and `pending`, with its event index.

    `sure` is the number of transactions that must survive a crash.
    """

    committed: int
    pending: int
    event: int
    sure: int


class _IdleMonitor(_UndamagedDiskMonitor):
    held = "no daemon restarted with missing or extra transactions"
    unit = "start"

    def __init__(self, name: str, *, synced: bool) -> None:
        super().__init__(name)
        self.synced = synced
        self.had: dict[str, _LastCommit] = {}

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Observe):
            if "recovered" in event.values:
                return self.check_recovery(event, cast("int", event.values["recovered"]))
            if "committed" in event.values:
                committed = cast("int", event.values["committed"])
                self.had[event.host] = _LastCommit(committed, cast("int", event.values["pending"]), event.index, committed)
        elif isinstance(event, Incident) and event.kind == "power-loss" and event.host in self.had and not self.synced:
            self.had[event.host] = self.had[event.host]._replace(sure=0)
        return super().feed(event)

    def check_recovery(self, event: Observe, now: int) -> Verdict | None:
        had, self.had[event.host] = self.had.get(event.host), _LastCommit(now, 0, event.index, now)
        least, most = (had.sure, had.committed + had.pending) if had is not None else (0, 0)
        self.judged += not self.damaged
        if self.damaged or least <= now <= most:
            return None
        kind, what = ("lost", "lost transactions") if now < least else ("appeared", "has transactions that it did not have")
        if had is None:
            before = f"it began with {now}"
        else:
            before = f"it had committed {had.committed} when it died, with {had.pending} more under way, and came back with {now}"
        reason = f"{event.host} {what}: {before}"
        line = type_line(f"{event.time:.3f} s   {event.host} has recovered, with commit_ts {now}", event=event.index)
        evidence = Evidence(kind, (line,), (), (event.index,) if had is None else (had.event, event.index), (event.host,))
        return Verdict(self.name, Status.INVALID, reason, evidence)

    def check_operation(self, operation: Operation) -> None:
        """Ignore operations.  This property depends only on host observations."""


@dataclass(frozen=True)
class DamageIsTold:
    """A flipped bit, a truncated file or a deleted file loses no transaction silently: the daemon refuses to start, or has them all.

    Corruption of the log's last record looks like a torn write, so that record may be lost.

    Formula: after exactly one such fault, a host with an event log observes a `recovered` that is at least its earlier `commit_ts`.  After
    a flipped bit, the bound is the `commit_ts` before its last commit.  Evidence: `silent`.  Cost: a look-up per event.
    """

    name: str = "DamageIsTold"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _DamageMonitor(self.name)


_DETECTABLE = {
    "bit-rot": ("a bit flips", "a bit flipped"),
    "truncated-file": ("a file is cut", "a file was cut"),
    "missing-file": ("a file is deleted", "a file was deleted"),
}
"""Kinds of fault that the daemon must notice, each described in the present and in the past tense."""


class _DamageMonitor(_OperationMonitor):
    held = "no daemon silently lost transactions after one file was damaged"
    unit = "damaged start"

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.strikes: list[tuple[str, float, int]] = []
        """The kind, the time and the event of each damaging fault."""
        self.had: dict[str, tuple[int, int, int]] = {}
        """For each host: the `commit_ts` before the last commit, the current `commit_ts`, and the index of the event that reported it."""

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Incident) and event.kind == "strike" and event.detail["fault"] in DAMAGING:
            self.strikes.append((str(event.detail["fault"]), event.time, event.index))
        elif isinstance(event, Observe) and "recovered" in event.values:
            now = cast("int", event.values["recovered"])
            before, had, index = self.had.get(event.host, (0, 0, 0))
            self.had[event.host] = now, now, event.index
            kind, time, strike = self.strikes[0] if len(self.strikes) == 1 else ("", 0.0, 0)
            if kind not in _DETECTABLE or event.values["storage"] != "log":
                return None
            self.judged += 1
            if now < (before if kind == "bit-rot" else had):
                reason = f"{event.host} had {had} transactions, {_DETECTABLE[kind][1]}, and it came back with {now} and reported no loss"
                lines = f"{time:.3f} s   {_DETECTABLE[kind][0]}", f"{event.time:.3f} s   {event.host} has recovered, with commit_ts {now}"
                evidence = Evidence("silent", link_events(lines, (strike, event.index)), (), (index, strike, event.index), (event.host,))
                return Verdict(self.name, Status.INVALID, reason, evidence)
        elif isinstance(event, Observe) and "refused" in event.values:
            self.judged += len(self.strikes) == 1
        elif isinstance(event, Observe) and "committed" in event.values:
            now = cast("int", event.values["committed"])
            _, had, _ = self.had.get(event.host, (0, 0, 0))
            if now > had:
                self.had[event.host] = had, now, event.index
        return None

    def check_operation(self, operation: Operation) -> None:
        """Ignore operations.  This property depends only on host observations."""


@dataclass(frozen=True)
class ReplaysFinish:
    """Replays that share a connection all finish, in messages that a client with a limit of `limit` bytes accepts.

    Formula: no `replay_twice` returns a stalled replay, unless a disk was slow, or a message above the limit.  Evidence: `stalled`,
    `too-large`.  Cost: a look-up per operation.
    """

    limit: int
    name: str = "ReplaysFinish"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _ReplaysFinishMonitor(self.name, self.limit)


class _ReplaysFinishMonitor(_OperationMonitor):
    held = "no replay on a shared connection stalled, or had a message that is too large"
    unit = "replay"

    def __init__(self, name: str, limit: int) -> None:
        super().__init__(name)
        self.limit = limit
        self.slow = False

    def feed(self, event: Event) -> Verdict | None:
        self.slow = self.slow or (isinstance(event, Incident) and event.kind == "strike" and event.detail.get("fault") == "slow-disk")
        return super().feed(event)

    def check_operation(self, operation: Operation) -> Verdict | None:
        if not operation.ok or operation.function != "replay_twice":
            return None
        self.judged += 2
        stalled, largest = cast("tuple[int, int]", operation.result)
        if stalled and not self.slow:
            return self.invalid_verdict("stalled", f"{stalled} of 2 replays stalled on a connection that answered other calls", operation)
        if largest > self.limit:
            return self.invalid_verdict(
                "too-large", f"a replay sent a message of {largest} bytes, and clients accept {self.limit}", operation
            )
        return None


# -- transactions -------------------------------------------------------------------------------------


@dataclass(frozen=True)
class GoneWhole:
    """No client ever sees any part of a transaction that was not committed.

    Formula: no read, list or replay returns the number of a transaction that was abandoned or was reported as failed.  Evidence:
    `uncommitted`.  Cost: a look-up per record that is read.
    """

    name: str = "GoneWhole"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _GoneWholeMonitor(self.name)


class _GoneWholeMonitor(_OperationMonitor):
    held = "no client saw any part of an abandoned or failed transaction"
    unit = "uncommitted transaction"

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.gone: dict[int, Operation] = {}
        self.seen: dict[int, Operation] = {}

    def check_operation(self, operation: Operation) -> Verdict | None:
        if operation.function == "abandon" or (operation.function in WRITES and operation.outcome is Outcome.FAIL):
            number = get_write_argument(operation)[0]
            self.gone[number] = operation
            self.judged += 1
            if number in self.seen:
                return self.uncommitted_verdict(number)
        for record in iterate_seen_versions(operation):
            if record.number is not None and record.number not in self.seen:
                self.seen[record.number] = operation
                if record.number in self.gone:
                    return self.uncommitted_verdict(record.number)
        return None

    def uncommitted_verdict(self, number: int) -> Verdict:
        gone, seen = self.gone[number], self.seen[number]
        ended = f"abandoned transaction {number}" if gone.function == "abandon" else f"was told that transaction {number} had failed"
        return self.invalid_verdict(
            "uncommitted", f"{gone.who} {ended}, and {seen.who}'s {seen.function} shows it", gone, seen, items=[number]
        )


@dataclass(frozen=True)
class AllOrNothing:
    """Transactions are atomic: a client that sees part of one sees all of it, and none is applied twice.

    Formula:

    - A history entry has exactly its transaction's changes to that agent's records, and no transaction has two entries.
    - In the audit, a transaction is in the history of every agent that it changed, with the same `commit_ts`.
    - A scan that shows one write of a transaction shows no older version of another record that the transaction changed.

    Evidence: `part`, `twice`.  Cost: linear in the size of the results.
    """

    name: str = "AllOrNothing"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _AllOrNothingMonitor(self.name)


class _AllOrNothingMonitor(_OperationMonitor):
    held = "no client saw a partial or duplicated transaction"
    unit = "transaction"

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.changes: dict[int, tuple[str, ...]] = {}

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Invoke) and event.function in WRITES:
            number, changes = get_write_argument(event)
            self.changes[number] = changes
        return super().feed(event)

    def check_operation(self, operation: Operation) -> Verdict | None:
        found: dict[str, dict[int, int]] = {}
        for agent, history in histories(operation):
            places = found[agent] = {}
            for entry in history:
                self.judged += 1
                number = entry.number or 0
                changes = sorted(name for name in self.changes.get(number, ()) if name.removeprefix("-").startswith(agent))
                shown = sorted(record if value == number else f"-{record}" for record, _, value in entry.operations)
                if changes != shown:
                    return self.invalid_verdict("part", self.describe_difference(agent, entry, changes), operation, items=[number])
                if places.setdefault(number, entry.commit_ts) != entry.commit_ts:
                    both = f"{places[number]} and {entry.commit_ts}"
                    reason = f"transaction {number} appears twice in the history of {agent}, with commit_ts {both}"
                    return self.invalid_verdict("twice", reason, operation, items=[number])
        if operation.function == "audit":
            return self.check_across_agents(operation, found)
        return self.check_scan(operation) if operation.function == "scan" else None

    def describe_difference(self, agent: str, entry: Entry, changes: Sequence[str]) -> str:
        """Describe how a history entry differs from the changes that the client requested."""
        found = ", ".join(
            f"{record} deleted" if value is None else record if value == entry.number else f"{record} = {value}"
            for record, _, value in entry.operations
        )
        which = f"the transaction with commit_ts {entry.commit_ts}" if entry.number is None else f"transaction {entry.number}"
        asked = ", ".join(f"{name[1:]} deleted" if name.startswith("-") else name for name in changes) or "nothing"
        should = f"was to have {asked} there" if entry.number in self.changes else "no client asked to commit"
        return f"the history of {agent} has {found or 'nothing'} in {which}, which {should}"

    def check_across_agents(self, operation: Operation, found: dict[str, dict[int, int]]) -> Verdict | None:
        """Check that each transaction has the same `commit_ts` in the history of every agent that it changed."""
        for where, places in found.items():
            for number, commit_ts in places.items():
                for name in self.changes[number]:
                    agent = name.removeprefix("-").partition(":")[0]
                    other = found[agent].get(number)
                    if other != commit_ts:
                        reason = f"transaction {number} has commit_ts {commit_ts} in the history of {where}, and {other} in that of {agent}"
                        if other is None:
                            changed = f"though it changed {name.removeprefix('-')}"
                            reason = f"transaction {number} is in the history of {where}, and not in that of {agent}, {changed}"
                        return self.invalid_verdict("part", reason, operation)
        return None

    def check_scan(self, operation: Operation) -> Verdict | None:
        """Check that a scan shows no transaction partially applied."""
        shown = {state.record: state for state in states(operation)}
        for state in shown.values():
            for name in self.changes.get(state.number or 0, ()):
                other = shown.get(name.removeprefix("-"))
                if other is not None and other.commit_ts < state.commit_ts:
                    reason = f"{state.record} is shown as transaction {state.number} wrote it, and {other.record} as it was before that"
                    return self.invalid_verdict("part", reason, operation)
        return None


@dataclass(frozen=True)
class NoGaps:
    """In every history, the versions of each record are 1, 2, 3, ... and `commit_ts` increases.

    Evidence: `gap`, `order`.  Cost: linear in the size of the replays.
    """

    name: str = "NoGaps"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _NoGapsMonitor(self.name)


class _NoGapsMonitor(_OperationMonitor):
    held = "no history has a gap or is out of order"
    unit = "replay"

    def check_operation(self, operation: Operation) -> Verdict | None:
        for agent, history in histories(operation):
            self.judged += bool(history)
            for before, after in pairwise(history):
                if after.commit_ts <= before.commit_ts:
                    reason = f"in the history of {agent} commit_ts {after.commit_ts} follows commit_ts {before.commit_ts}"
                    return self.invalid_verdict("order", reason, operation)
            versions: dict[str, int] = {}
            for record, version, _, _ in (seen for entry in history for seen in entry.written_versions()):
                if version != versions.get(record, 0) + 1:
                    follows = f"follows version {versions[record]}" if record in versions else "is the first"
                    reason = f"in the history of {agent} version {version} of {record} {follows}"
                    return self.invalid_verdict("gap", reason, operation, items=[record])
                versions[record] = version
        return None


@dataclass(frozen=True)
class ReplayIsState:
    """All clients see one history: a version of a record never changes, and replaying the history gives the current state.

    Formula: all reads, lists and replays agree on the number and `commit_ts` of each record version.  In the audit, each record matches the
    last entry that changed it, and exactly the existing records are listed.  Evidence: `rewritten`, `state`.  Cost: linear in the size of
    the results.
    """

    name: str = "ReplayIsState"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _ReplayIsStateMonitor(self.name)


class _ReplayIsStateMonitor(_OperationMonitor):
    held = "all clients saw the same history, and the state matches it"
    unit = "record version"

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.known: dict[tuple[str, int], tuple[Seen, Operation]] = {}

    def check_operation(self, operation: Operation) -> Verdict | None:
        for seen in iterate_seen_versions(operation):
            self.judged += 1
            before, by = self.known.setdefault((seen.record, seen.version), (seen, operation))
            if before != seen:
                shows = f"{by.who}'s {by.function} shows version {seen.version} of {seen.record} as {_describe_version(before)}"
                if by is operation:
                    return self.invalid_verdict("rewritten", f"{shows}, and as {_describe_version(seen)}", operation, items=[seen.record])
                return self.invalid_verdict(
                    "rewritten",
                    f"{shows}, and {operation.who}'s {operation.function} as {_describe_version(seen)}",
                    by,
                    operation,
                    items=[seen.record],
                )
        return self.check_replay_matches_state(operation) if operation.function == "audit" and operation.ok else None

    def check_replay_matches_state(self, operation: Operation) -> Verdict | None:
        replayed = {seen.record: seen for _, history in histories(operation) for entry in history for seen in entry.written_versions()}
        for state in states(operation):
            expected = replayed.get(state.record, Seen(state.record, 0, None, 0))
            if state != expected:
                now = f"is at version {state.version}, {_describe_version(state)}" if state.version else "was never written"
                ended = f"ends with version {expected.version}, {_describe_version(expected)}" if expected.version else "is empty"
                reason = f"{state.record} {now}, and its history {ended}"
                return self.invalid_verdict("state", reason, operation)
        exist = [state.record for state in states(operation) if state.number is not None]
        listed = [record for _, _, _, keys in get_audit_result(operation) for record in keys]
        if exist != listed:
            reason = f"{', '.join(exist) or 'nothing'} exists, and {', '.join(listed) or 'nothing'} is listed"
            return self.invalid_verdict("state", reason, operation)
        return None


def _describe_version(seen: Seen) -> str:
    """Describe the value and `commit_ts` of a record version."""
    return f"{'without a value' if seen.number is None else f'number {seen.number}'} (commit_ts {seen.commit_ts})"


@dataclass(frozen=True)
class ReadsGoOn:
    """Reads work even when writes fail: the daemon rejects no read, and responds while its disk is full.

    Formula: no read, list or replay ends with `fail`, unless a fault caused read errors or damaged files.  None ends with `info` if full
    disks were the host's only fault from 1 s before the call, and no fault has delayed messages.  Evidence: `refused`, `unanswered`.  Cost:
    constant per event.
    """

    name: str = "ReadsGoOn"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _ReadsMonitor(self.name)


class _ReadsMonitor(_UndamagedDiskMonitor):
    held = "no read was refused, or left without an answer because of a full disk"
    unit = "read"

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.full = False
        self.delayed = False
        """Whether a fault has delayed messages.  The history does not record when such a fault ends."""
        self.troubled = 0.0
        """The last time at which anything other than a full disk affected the host."""

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Incident) and event.kind == "strike":
            self.full = self.full or event.detail["fault"] == "disk-full"
            self.delayed = self.delayed or event.detail["fault"] in DELAYING
            self.damaged = self.damaged or ("read-error" if event.detail["fault"] == "read-error" else "")
            if event.detail["fault"] != "disk-full":
                self.troubled = float("inf")
        elif isinstance(event, Observe) and event.values.get("phase") == "idle":
            self.troubled = min(self.troubled, event.time)
        elif isinstance(event, Incident) and event.kind != "strike" and event.host is not None:
            self.troubled = float("inf")
        return super().feed(event)

    def check_operation(self, operation: Operation) -> Verdict | None:
        if operation.function not in _READING.functions or self.damaged:
            return None
        self.judged += 1
        if operation.ok:
            return None
        if operation.outcome is Outcome.FAIL:
            return self.invalid_verdict(
                "refused", f"the daemon refused {operation.who}'s {operation.function}: {operation.error}", operation
            )
        if self.full and not self.delayed and self.troubled + 1.0 < operation.invoked_at:
            trouble = "though nothing but a full disk had troubled it for 1 s"
            reason = f"the daemon did not answer {operation.who}'s {operation.function}, {trouble}"
            return self.invalid_verdict("unanswered", reason, operation)
        return None


# -- all operations together --------------------------------------------------------------------------


@dataclass(frozen=True)
class RecordsLinearizable:
    """Each record is a linearizable register that counts its versions.

    A transaction counts as one write to each record that it changed.  A scan or a replay counts as one read of each record.  The verdict
    and its evidence are those of `Linearizable(VersionedRegister())` for the first record that does not pass.  Writes return no version,
    so it takes a search.
    """

    name: str = "RecordsLinearizable"
    functions: ClassVar[frozenset[str] | None] = None

    def start(self) -> Monitor:
        """Return a fresh monitor, which checks the history each time that it has doubled."""
        return BatchMonitor(self, growth=2, revealing=_READING)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Check each record's operations for linearizability, and return the verdict."""
        parts: dict[str, list[Operation]] = {record: [] for record in RECORDS}
        for operation in operations:
            if operation.function in WRITES:
                number, changes = get_write_argument(operation)
                for name in changes:
                    value = None if name.startswith("-") else number
                    parts[name.removeprefix("-")].append(replace(operation, function="write", argument=value, result=None))
            elif operation.ok:
                for state in latest(operation):
                    result = (state.version, state.number)
                    parts[state.record].append(replace(operation, function="read", argument=None, result=result))
        for record, part in parts.items():
            verdict = Linearizable(VersionedRegister()).judge(part)
            if verdict.status is not Status.VALID:
                return Verdict(self.name, verdict.status, f"{record}: {verdict.reason}", verdict.evidence)
        return Verdict(self.name, Status.VALID, "an order of the operations explains every record")


def latest(operation: Operation) -> list[Seen]:
    """Return the latest version of each record that an operation read.  A replay reads all records of its agent."""
    if operation.function != "replay":
        return states(operation)
    names = [record for record in RECORDS if record.startswith(cast("str", operation.argument))]
    found: dict[str, Seen] = {}
    for commit_ts, changes in reversed(cast("tuple[Any, ...]", operation.result)):
        for record, version, number in changes:
            found.setdefault(record, Seen(record, version, number, commit_ts))
        if len(found) == len(names):
            break
    return [found.get(record, Seen(record, 0, None, 0)) for record in names]


@dataclass(frozen=True)
class Serializable:
    """Transactions are strict serializable, as checked by the `Isolation` property.

    Each record is modelled as a list to which every change appends.  A read of version n returns the first n changes, in the order of the
    longest replayed history.  Verdict and evidence are those of `Isolation("strict-serializable", "list-append")`.  Cost: the length of the
    longest history for each read.
    """

    name: str = "Serializable"
    functions: ClassVar[frozenset[str] | None] = None

    def start(self) -> Monitor:
        """Return a fresh monitor, which checks the history at the end of the run."""
        return BatchMonitor(self, revealing=_READING)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Convert the operations to list-append transactions, and return the verdict on those."""
        replayed = [(operation, _collect_changes(operation)) for operation in operations]
        lists: dict[str, tuple[int, ...]] = dict.fromkeys(RECORDS, ())
        for _, own in replayed:
            for record, shown_to in own.items():
                lists[record] = max(lists[record], shown_to, key=len)
        transactions = []
        for operation, own in replayed:
            if operation.function in WRITES:
                number, changes = get_write_argument(operation)
                parts: tuple[Value, ...] = tuple(
                    ("append", name.removeprefix("-"), -number if name.startswith("-") else number) for name in changes
                )
                transactions.append(replace(operation, function="txn", argument=parts, result=parts if operation.ok else None))
            elif operation.ok:
                found = latest(operation)
                read = {state.record: own.get(state.record, lists[state.record][: state.version]) for state in found}
                known = {state.record for state in found if len(read[state.record]) == state.version}
                asked = tuple(("r", record, None) for record in read if record in known)
                shown = tuple(("r", record, changes) for record, changes in read.items() if record in known)
                if asked:
                    transactions.append(replace(operation, function="txn", argument=asked, result=shown))
        verdict = Isolation("strict-serializable", "list-append").judge(transactions)
        return Verdict(self.name, verdict.status, verdict.reason, verdict.evidence)


def _collect_changes(operation: Operation) -> dict[str, tuple[int, ...]]:
    """Return, for each replayed record, the numbers of the transactions that changed it.  A delete is a negative number."""
    found: dict[str, list[int]] = {}
    for _, history in histories(operation):
        for entry in history:
            number = entry.number or 0
            for record, _, value in entry.operations:
                found.setdefault(record, []).append(-number if value is None else number)
    return {record: tuple(changes) for record, changes in found.items()}
