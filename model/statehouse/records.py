"""The current state of all records, and the stored form of a committed transaction.

A record is identified by (namespace, agent id, key).  Its version counts its writes and deletes, from 1 and without gaps.  A deleted record
therefore remains, without a value.  Values are kept as JSON text, so callers cannot mutate them and writing to disk needs no second
encoding.

The structs use `gc=False`, because they form no cycles and recovery creates hundreds of thousands of them.

`Records.apply` checks that transactions arrive in order and that versions have no gaps.  That detects a snapshot and a log that are each
intact but do not belong together.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import msgspec

__all__ = [
    "DEFAULT_NAMESPACE",
    "Agent",
    "Cell",
    "Changes",
    "Event",
    "InvalidValueError",
    "Operation",
    "RecordKey",
    "Records",
    "State",
    "Transaction",
    "build_replay_event",
    "decode_cell",
    "decode_value",
    "encode_value",
]

DEFAULT_NAMESPACE = "default"
MAX_DEPTH = 100
"""Maximum nesting depth of objects and lists in a value, as in protobuf messages."""


class RecordKey(NamedTuple):
    """The name of a record.  An empty namespace means `default`."""

    namespace: str
    agent_id: str
    key: str


Agent = tuple[str, str]
"""Namespace and agent id."""

Changes = dict[Agent, "dict[str, Cell]"]
"""New cells of records, by agent and key."""


class Cell(msgspec.Struct, frozen=True, gc=False):
    """The stored state of a record.  `value` is JSON text, or None if the record is deleted."""

    value: bytes | None
    version: int
    commit_ts: int


class State(msgspec.Struct, frozen=True):
    """The state of a record with its value decoded.  A record that was never written has version 0."""

    value: dict[str, Any] | None
    version: int
    commit_ts: int
    exists: bool


class Operation(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A transaction's change to one record: the new version, and the new value as JSON text or None for a delete."""

    namespace: str
    agent_id: str
    key: str
    value: bytes | None
    version: int


class Transaction(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A committed transaction.  `commit_ts` numbers the transactions from 1, without gaps."""

    commit_ts: int
    txn_id: str
    operations: tuple[Operation, ...]


class Event(msgspec.Struct, frozen=True):
    """A committed transaction in one agent's replay.

    Each operation is (key, value or None for a delete, version).  `size` is the total size in bytes of the values as JSON text.
    """

    txn_id: str
    commit_ts: int
    operations: tuple[tuple[str, dict[str, Any] | None, int], ...]
    size: int = 0


class InvalidValueError(ValueError):
    """A value is not a valid JSON object."""


ABSENT = Cell(None, 0, 0)

_encode = msgspec.json.Encoder().encode
decode_value = msgspec.json.Decoder(dict[str, Any]).decode


def encode_value(value: dict[str, Any]) -> bytes:
    """Encode a value as JSON text.

    Raises:
        InvalidValueError: The value is not a JSON object, or is nested more than 100 levels deep.
    """
    if not isinstance(value, dict):
        raise InvalidValueError(f"a value is a JSON object, not {type(value).__name__}: put it into one, such as {{'value': ...}}")
    try:
        text = _encode(value)
        # Non-finite numbers (encoded as null) and deep nesting are rare, so walk the value only if the text suggests one.
        if b"null" in text or text.count(b"{") + text.count(b"[") > MAX_DEPTH:
            _check_json_value(value)
    except RecursionError:
        raise InvalidValueError(f"the value is nested more than {MAX_DEPTH} deep") from None
    except (TypeError, ValueError, OverflowError) as error:
        raise InvalidValueError(f"the value is not a JSON object: {error}") from None
    return text


def _check_json_value(value: Any) -> None:
    """Raise ValueError for a non-finite number, and RecursionError for nesting beyond `MAX_DEPTH`."""
    level: list[Any] = [value]
    for _ in range(MAX_DEPTH):
        below: list[Any] = []
        for item in level:
            if isinstance(item, float) and not math.isfinite(item):
                raise ValueError(f"it holds the number {item}, which JSON does not have")
            if isinstance(item, dict):
                below += item.values()
            elif isinstance(item, list | tuple):
                below += item
        if not below:
            return
        level = below
    raise RecursionError


def decode_cell(cell: Cell) -> State:
    """Decode a cell into a `State`."""
    value = None if cell.value is None else decode_value(cell.value)
    return State(value, cell.version, cell.commit_ts, cell.value is not None)


def build_replay_event(transaction: Transaction, agent: Agent) -> Event:
    """Convert a transaction into a replay event with only the changes to `agent`'s records."""
    operations = []
    size = 0
    for item in transaction.operations:
        if (item.namespace, item.agent_id) == agent:
            operations.append((item.key, None if item.value is None else decode_value(item.value), item.version))
            size += len(item.value or b"")
    return Event(transaction.txn_id, transaction.commit_ts, tuple(operations), size)


class Records:
    """The state of all records after transaction `commit_ts`."""

    def __init__(self) -> None:
        self.commit_ts = 0
        self._agents: dict[Agent, dict[str, Cell]] = {}

    def __len__(self) -> int:
        """Return the number of records, including deleted ones."""
        return sum(map(len, self._agents.values()))

    def copy(self) -> Records:
        """Return a copy that later transactions do not affect.  Cost: linear in the number of records."""
        other = Records()
        other.commit_ts = self.commit_ts
        other._agents = {agent: cells.copy() for agent, cells in self._agents.items()}
        return other

    def cell(self, record: RecordKey) -> Cell:
        """Return a record's cell, or `ABSENT` if it was never written."""
        return self._agents.get((record.namespace, record.agent_id), {}).get(record.key, ABSENT)

    def cells(self) -> Iterator[tuple[Agent, str, Cell]]:
        """Yield (agent, key, cell) for all records, including deleted ones, in insertion order of agents and then keys."""
        for agent, cells in self._agents.items():
            for key, cell in cells.items():
                yield agent, key, cell

    def cells_by_agent(self) -> Iterable[tuple[Agent, dict[str, Cell]]]:
        """Return each agent with its cells by key, in the order of `cells`.  The caller must not change them."""
        return self._agents.items()

    def put(self, record: RecordKey, cell: Cell) -> None:
        """Set a record's cell without checks, as when loading a snapshot."""
        self._agents.setdefault((record.namespace, record.agent_id), {})[record.key] = cell

    def scan(self, agent: Agent, prefix: str = "") -> list[tuple[str, Cell]]:
        """Return (key, cell) for an agent's records whose keys start with `prefix`, sorted by key and without deleted ones."""
        cells = self._agents.get(agent, {})
        return [(key, cells[key]) for key in sorted(cells) if key.startswith(prefix) and cells[key].value is not None]

    def versions(self, agent: Agent, start: int, end: int) -> dict[str, int]:
        """Return the current version of each of an agent's records whose last write has a `commit_ts` from `start` to `end` inclusive."""
        cells = self._agents.get(agent, {})
        return {key: cell.version for key, cell in cells.items() if start <= cell.commit_ts <= end}

    def number_transactions(self, batch: Iterable[tuple[str, dict[RecordKey, bytes | None]]]) -> list[Transaction]:
        """Turn a batch of (id, writes) into transactions by assigning each its `commit_ts` and versions.  The state does not change."""
        transactions = []
        versions: dict[RecordKey, int] = {}
        agents = self._agents
        commit_ts = self.commit_ts
        for txn_id, writes in batch:
            commit_ts += 1
            operations = []
            for record, value in writes.items():
                version = versions.get(record)
                if version is None:
                    cells = agents.get(record[:2])
                    version = cells[record.key].version if cells is not None and record.key in cells else 0
                versions[record] = version = version + 1
                operations.append(Operation(*record, value, version))
            transactions.append(Transaction(commit_ts, txn_id, tuple(operations)))
        return transactions

    def compute_changes(self, transactions: Sequence[Transaction]) -> Changes:
        """Compute the cells that `transactions` produce, for `install_changes`.  The state does not change, so this can run in a thread."""
        changes: Changes = {}
        for transaction in transactions:
            for item in transaction.operations:
                cells = changes.setdefault((item.namespace, item.agent_id), {})
                cells[item.key] = Cell(item.value, item.version, transaction.commit_ts)
        return changes

    def install_changes(self, changes: Changes, commit_ts: int) -> None:
        """Apply the result of `compute_changes` in one quick step, and advance to `commit_ts`."""
        for agent, cells in changes.items():
            self._agents.setdefault(agent, {}).update(cells)
        self.commit_ts = commit_ts

    def apply(self, transaction: Transaction) -> None:
        """Apply a committed transaction.

        Raises:
            ValueError: Its `commit_ts` or one of its versions is not the next in sequence.
        """
        commit_ts, _, operations = transaction.commit_ts, transaction.txn_id, transaction.operations
        if commit_ts != self.commit_ts + 1:
            raise ValueError(f"transaction {commit_ts} follows transaction {self.commit_ts}, but the numbers must be consecutive")
        agents = self._agents
        for item in operations:
            agent = (item.namespace, item.agent_id)
            cells = agents.get(agent)
            if cells is None:
                cells = agents[agent] = {}
            version = item.version
            before = cells.get(item.key, ABSENT).version
            if version != before + 1:
                raise ValueError(
                    f"transaction {commit_ts} writes version {version} of {item.key!r}, but the next version must be {before + 1}"
                )
            cells[item.key] = Cell(item.value, version, commit_ts)
        self.commit_ts = commit_ts
