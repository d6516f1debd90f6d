"""The reads and writes of sessions as nodes, whether they are operations by themselves or parts of transactions."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from itertools import accumulate
from typing import Any, NamedTuple

from ..history import Operation, Value
from ..isolation.arbitration import BEGINNING
from ..isolation.explain_transactions import READ
from ..isolation.list_append import Lists, of_others
from ..isolation.transactions import Transactions
from .accesses import Registers

__all__ = ["List", "Node", "appended", "of_registers", "of_transactions"]


class Nothing(Enum):
    """What the last element of an empty list is: any value may have been appended."""

    READ = auto()


class Node(NamedTuple):
    """A read or a write; `writer` is the node that wrote what a read saw.

    `own` are writes that a read does not speak of, since they are its transaction's; the last of them is seen, too.
    """

    operation: Operation
    key: Value
    value: Value
    writes: bool
    writer: int = BEGINNING
    own: tuple[int, ...] = ()


class List(NamedTuple):
    """Who wrote the elements of a list, in order, and who appended what nobody read, which comes after them."""

    known: list[int]
    unread: list[int]

    def latest(self, nodes: Sequence[Node]) -> Iterator[tuple[int, int]]:
        """For each element the one that was appended last among it and those before it."""
        return zip(self.known, accumulate(self.known, lambda *two: max(two, key=lambda one: nodes[one].operation.invoked)), strict=True)


def of_registers(found: Registers) -> list[Node]:
    """Nodes of single reads and writes, without pending writes that nobody read."""
    read = {(one.key, one.value) for one in found.accesses if not one.writes}
    kept = [one for one in found.accesses if not one.writes or one.operation.completed is not None or (one.key, one.value) in read]
    writers = {(one.key, one.value): number for number, one in enumerate(kept) if one.writes}
    return [
        Node(one.operation, one.key, one.value, one.writes, BEGINNING if one.writes else writers.get((one.key, one.value), BEGINNING))
        for one in kept
    ]


def of_transactions(history: Transactions) -> list[Node]:
    """Nodes of micro-operations, in the order of their transactions.

    Who reads a list that ends with its own appends is two nodes: one that read the rest of it, and one that read them.
    """
    nodes: list[Node] = []
    shows: list[Value | Nothing] = []  # of each node the value, or the last element, by which the writer is known
    writers: dict[tuple[Value, Value | Nothing], int] = {}
    lists = isinstance(history, Lists)
    for number, operation in enumerate(history.operations):
        if history.committed(number):
            mine: dict[Value, dict[Value, int]] = {}
            told_parts: Any = operation.result if operation.ok and operation.result is not None else operation.argument
            for function, key, value in told_parts:
                own = mine.setdefault(key, {})
                if function != READ:
                    writers[key, value] = own[value] = len(nodes)
                elif not operation.ok:
                    continue
                elif lists and value and value[-1] in own:
                    others = of_others(value, (*own,))
                    read = (*(own[item] for item in value if item in own),)
                    nodes.append(Node(operation, key, value, writes=False, own=read))
                    shows.append(others[-1] if others else Nothing.READ)
                nodes.append(Node(operation, key, value, function != READ))
                shows.append(value if not lists or function != READ else value[-1] if value else Nothing.READ)
    return [
        node if node.writes else node._replace(writer=writers.get((node.key, shown), BEGINNING))
        for node, shown in zip(nodes, shows, strict=True)
    ]


def appended(history: Transactions, nodes: Sequence[Node]) -> dict[Value, List]:
    """Who appended what to each list, as far as reads show it."""
    if not isinstance(history, Lists):
        return {}
    numbers = {(node.key, node.value): number for number, node in enumerate(nodes) if node.writes}
    found: dict[Value, List] = {}
    for key, log in history.logs.items():
        seen = {*log.order}
        known = [numbers[key, item] for item in log.order if (key, item) in numbers]
        found[key] = List(known, [numbers[key, item] for item in log.appenders if item not in seen and (key, item) in numbers])
    return found
