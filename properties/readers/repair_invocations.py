"""Transactions of which only the ends were recorded, as in the examples of Elle's documentation.

    {:process 0, :type :ok, :value [[:append :x 1] [:r :y [1]]]}

The end of a transaction says all that it did; those of other operations say what came back, and not what was asked for.

An operation whose invocation nobody wrote down began no earlier than its process had ended the one before, since a process does one thing
at a time.  It is taken to have begun right then, or at the very beginning if it is the first: the earlier operations begin, the fewer of
them have an order in real time, so what is refuted on these terms is wrong whenever they really began.
"""

from __future__ import annotations

from array import array

from .columns import INVOKE, OTHER, Columns

__all__ = ["begin_early"]


def begin_early(columns: Columns) -> None:
    """Give each operation of a history without invocations the earliest that it can have.  Cost: linear.

    Operations are then in the order in which they begin; their numbers are still those of the order in which they ended.
    """
    last: dict[str, int] = {}
    following: dict[int, int] = {}
    first: list[int] = []
    for slot, process in enumerate(columns.processes):
        if process in last:
            following[last[process]] = slot
        else:
            first.append(slot)
        last[process] = slot
    start = columns.times[0]
    rows = [(INVOKE, slot, start) for slot in first]
    for kind, slot, time in zip(columns.kinds, columns.slots, columns.times, strict=True):
        rows.append((kind, slot, time))
        if kind != OTHER and slot in following:
            rows.append((INVOKE, following[slot], time))
    order = [slot for kind, slot, _ in rows if kind == INVOKE]
    place = {slot: new for new, slot in enumerate(order)}
    columns.kinds = bytearray(kind for kind, _, _ in rows)
    columns.slots = array("q", [slot if kind == OTHER else place[slot] for kind, slot, _ in rows])
    columns.times = array(columns.times.typecode, [time for _, _, time in rows])
    columns.processes = [columns.processes[slot] for slot in order]
    columns.functions = [columns.functions[slot] for slot in order]
    columns.arguments = [columns.arguments[slot] for slot in order]
    columns.results = [columns.results[slot] for slot in order]
    columns.errors = {place[slot]: error for slot, error in columns.errors.items()}
    columns.numbers = order
    columns.invoked = False
