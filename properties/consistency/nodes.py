"""Graph nodes for the reads and writes of sessions, built from single operations or from micro-operations."""

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from itertools import accumulate
from typing import Any, NamedTuple

from ..history import Operation, Value
from ..isolation.arbitration import INITIAL_WRITER
from ..isolation.explain_transactions import READ
from ..isolation.list_append import ListAppendHistory, strip_own_appends
from ..isolation.transactions import Transactions
from .accesses import RegisterAccesses

__all__ = ["ListOrder", "SessionNode", "build_transaction_nodes", "infer_list_orders", "register_nodes"]


class Nothing(Enum):
    """A sentinel for the last element of an empty list.  None cannot serve, because None may be appended."""

    READ = auto()


class SessionNode(NamedTuple):
    """A read or a write.  For a read, `writer` is the node whose write it returned.

    `own` lists writes of the same transaction that are excluded when this read is checked.  The last of them is still a predecessor.
    """

    operation: Operation
    key: Value
    value: Value
    writes: bool
    writer: int = INITIAL_WRITER
    own: tuple[int, ...] = ()


class ListOrder(NamedTuple):
    """The write nodes of one list: `known` in version order, followed by the `unread` appends."""

    known: list[int]
    unread: list[int]

    def pair_with_latest_invoked(self, nodes: Sequence[SessionNode]) -> Iterator[tuple[int, int]]:
        """Pair each known write with the most recently invoked write at or before it in the list."""
        return zip(self.known, accumulate(self.known, lambda *two: max(two, key=lambda one: nodes[one].operation.invoked)), strict=True)


def register_nodes(found: RegisterAccesses) -> list[SessionNode]:
    """Return a node for each access, omitting pending writes that were never read."""
    read = {(one.key, one.value) for one in found.accesses if not one.writes}
    kept = [one for one in found.accesses if not one.writes or one.operation.completed is not None or (one.key, one.value) in read]
    writers = {(one.key, one.value): number for number, one in enumerate(kept) if one.writes}
    return [
        SessionNode(
            one.operation,
            one.key,
            one.value,
            one.writes,
            INITIAL_WRITER if one.writes else writers.get((one.key, one.value), INITIAL_WRITER),
        )
        for one in kept
    ]


def build_transaction_nodes(history: Transactions) -> list[SessionNode]:
    """Return a node for each micro-operation of the committed transactions, in order.

    A list read that ends with the transaction's own appends becomes two nodes: one for the external prefix and one for the own appends.
    """
    nodes: list[SessionNode] = []
    shows: list[Value | Nothing] = []  # per node: the value or last element that identifies the writer
    writers: dict[tuple[Value, Value | Nothing], int] = {}
    lists = isinstance(history, ListAppendHistory)
    for number, operation in enumerate(history.operations):
        if history.is_committed(number):
            mine: dict[Value, dict[Value, int]] = {}
            parts: Any = operation.result if operation.ok and operation.result is not None else operation.argument
            for function, key, value in parts:
                own = mine.setdefault(key, {})
                if function != READ:
                    writers[key, value] = own[value] = len(nodes)
                elif not operation.ok:
                    continue
                elif lists and value and value[-1] in own:
                    others = strip_own_appends(value, (*own,))
                    read = (*(own[item] for item in value if item in own),)
                    nodes.append(SessionNode(operation, key, value, writes=False, own=read))
                    shows.append(others[-1] if others else Nothing.READ)
                nodes.append(SessionNode(operation, key, value, function != READ))
                shows.append(value if not lists or function != READ else value[-1] if value else Nothing.READ)
    return [
        node if node.writes else node._replace(writer=writers.get((node.key, shown), INITIAL_WRITER))
        for node, shown in zip(nodes, shows, strict=True)
    ]


def infer_list_orders(history: Transactions, nodes: Sequence[SessionNode]) -> dict[Value, ListOrder]:
    """Return the order of appends to each list, as far as reads reveal it."""
    if not isinstance(history, ListAppendHistory):
        return {}
    numbers = {(node.key, node.value): number for number, node in enumerate(nodes) if node.writes}
    found: dict[Value, ListOrder] = {}
    for key, log in history.logs.items():
        seen = {*log.order}
        known = [numbers[key, item] for item in log.order if (key, item) in numbers]
        found[key] = ListOrder(known, [numbers[key, item] for item in log.appenders if item not in seen and (key, item) in numbers])
    return found
