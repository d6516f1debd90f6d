"""Add invocations to transaction histories that have only completions, like the examples in Elle's documentation::

    {:process 0, :type :ok, :value [[:append :x 1] [:r :y [1]]]}

This works only for transactions, because their completion also contains the request.  Each one is assumed to begin when its process
completed the previous one, or at the start of the history.  That is the earliest possible time and implies the fewest real-time
constraints, so any violation found is real.
"""

from array import array

from .columns import INVOKE, OTHER, Columns

__all__ = ["insert_invocations"]


def insert_invocations(columns: Columns) -> None:
    """Insert the earliest possible invocation for each operation.  Cost: linear.

    The operations are reordered by invocation, but keep the ids that they got in order of completion.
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
