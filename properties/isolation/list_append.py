"""Infer version orders and dependencies from a list-append history.

Appended elements are unique, so a read reveals the order of all earlier appends to its key.  The longest read of a key gives the version
order.  Every other read must be a prefix of it, which takes one tuple comparison.  The order gives these edges (Kingsbury & Alvaro 2020):

- `ww` from each writer to the writer of the next element,
- `wr` from the writer of a read's last element to the reader,
- `rw` from a reader to the writer of the first element that it did not see.

A committed append that was never read follows all elements that were read.  It gets a `ww` edge from the last known writer, and `rw` edges
from the readers of the whole list.

A transaction's own appends are stripped from the end of its reads.  A database may buffer them and add them wherever the list ends at
commit time, which levels below snapshot isolation allow.  If another element follows the transaction's own append, the append was not
buffered and the read is used as it is.

If reads contradict each other or contain a duplicate, only their common prefix defines an order.

Cost: linear in the micro-operations and, with a very small constant, in the elements read.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import itemgetter
from typing import Any

from ..history import OK, Operation, Value
from .anomalies import EdgeExplanation
from .arbitration import INITIAL_WRITER
from .dependencies import RW, SHIFT, WR, WW
from .explain_transactions import READ, format_txn_value
from .transactions import Transactions, Unread

__all__ = ["ListAppendHistory", "strip_own_appends"]

APPEND = "append"

List = tuple[Value, ...]


class ListKey:
    """The appends and reads of one key, and its inferred version order."""

    __slots__ = ("appended", "appenders", "cut", "intermediate", "latest", "order", "readers", "row", "updates", "values")

    def __init__(self) -> None:
        self.latest = -1  # the last transaction that accessed the key
        self.appenders: dict[Value, int] = {}
        self.appended = 0
        self.readers: list[int] = []
        self.values: list[List] = []  # each reader's list, without its own appends
        self.updates: list[tuple[int, List]] = []  # transactions that read and then appended, with the list read
        self.intermediate: dict[Value, Value] = {}  # from an element to the next one that its transaction appended
        self.order: List = ()
        self.cut = 0  # the length of the undisputed prefix of `order`
        self.row: list[int | None] = []  # the writer of each element of `order`


class ListAppendHistory(Transactions):
    """A parsed list-append history with its dependency graph.

    Raises:
        SpecificationError: An operation is not a list-append transaction.
        AmbiguityError: A value that was read was appended to the same key twice.
    """

    def __init__(self, operations: Iterable[Operation]) -> None:
        super().__init__("list-append", APPEND, operations)
        self.logs: dict[Value, ListKey] = {}
        self._index_operations(self._collect_all, self._collect_writes)
        with_duplicates = [key for key, log in self.logs.items() if log.appended != len(log.appenders)]
        # Infer all orders before adding edges, because the orders show which transactions of unknown outcome committed.
        try:
            if with_duplicates:
                for key, written in self.refuse_ambiguous(with_duplicates).items():
                    # The duplicated values were never read, so treat each as a distinct element.
                    log = self.logs[key]
                    log.appenders = {value: numbers[0] for value, numbers in written.items() if len(numbers) == 1}
                    again = ((value, number) for value, numbers in written.items() if len(numbers) > 1 for number in numbers)
                    log.appenders |= {Unread(value): number for value, number in again}
            for key, log in self.logs.items():
                self._infer_order(key, log)
        except TypeError as error:
            raise self.unhashable_error() or error from None
        for key, log in self.logs.items():
            self._add_edges(key, log)
            if log.updates:
                self.record_lost_updates(key, log.updates, "appended to")

    # -- reading the operations -------------------------------------------------------------------------

    def _collect_all(self, number: int, asked: Any, told: Any) -> bool:
        """Record the micro-operations of an ok transaction.  Return True if they are malformed."""
        logs = self.logs
        again: list[Value] = []
        for one, part in zip(asked, told, strict=True):
            function, key, value = part
            log = logs.get(key)
            if log is None:
                log = logs[key] = ListKey()
            first = log.latest != number
            if first:
                log.latest = number
            elif key not in again:
                again.append(key)
            if function == APPEND:
                if part != one:
                    return True
                log.appenders[value] = number
                log.appended += 1
                continue
            wanted, place, _unknown = one
            if wanted != function or place != key or function != READ or not (value is None or isinstance(value, tuple)):
                return True
            if first:
                log.readers.append(number)
                log.values.append(value or ())
        for key in again:
            self._check_internal(number, key, told)
        return False

    def _collect_writes(self, number: int, operation: Operation) -> None:
        """Record the appends of a transaction that has no read results."""
        previous: dict[Value, Value] = {}
        asked: Any = operation.argument
        for function, key, value in asked:
            if function == APPEND:
                log = self.logs.setdefault(key, ListKey())
                log.appenders[value] = number
                log.appended += 1
                if key in previous:
                    log.intermediate[previous[key]] = value
                previous[key] = value
            elif function != READ or operation.outcome is OK:
                raise self.malformed_error(operation)

    def _check_internal(self, number: int, key: Value, told: Any) -> None:
        """Check the internal consistency of a transaction that accesses `key` more than once, and record its external reads."""
        log = self.logs[key]
        known: List | None = None
        own: List = ()
        reads: list[List] = []
        for function, place, value in told:
            if place != key:
                continue
            if function == APPEND:
                if own:
                    log.intermediate[own[-1]] = value
                elif reads:
                    log.updates.append((number, reads[0]))
                if reads and (early := [read for read in reads if value in read]):
                    what = "{0} read {key} = {read} before it appended {item} itself"
                    self.record_anomaly("future-read", [number], what, key=key, read=early[0], item=value)
                own += (value,)
                known = None if known is None else (*known, value)
                continue
            read: List = value or ()
            others = strip_own_appends(read, own) if own else read
            ends = read == others + own
            if (known is None and own and not ends) or (known is not None and read != known):
                made: Value = known if known is not None else own if len(own) > 1 else own[0]
                what = "{0} read {key} = {read}, although it had "
                what += "appended {expected} to it" if known is None else "read, or made it, {expected} before"
                self.record_anomaly("internal", [number], what, key=key, read=read, expected=made)
            if own if known is None else read != known:
                log.readers.append(number)
                log.values.append(others)
            if any(read.count(item) > 1 for item in own):
                what = "{0} read {key} = {read}, with its own append more than once"
                self.record_anomaly("duplicate-elements", [number], what, key=key, read=read)
            known = read
            reads.append(read)

    # -- the order of each key --------------------------------------------------------------------------

    def _infer_order(self, key: Value, log: ListKey) -> None:
        """Infer the version order of `key` and its undisputed prefix, and report anomalous reads."""
        longest = max(log.values, key=len, default=())
        log.order = longest
        log.cut = len(longest)
        log.row = [*map(log.appenders.get, longest)]
        wrong = [place for place, value in enumerate(log.values) if value != longest[: len(value)]]
        if wrong:
            self._record_conflicts(key, log, wrong)
        if len(set(longest)) != len(longest):
            log.cut = min(log.cut, _common_prefix_length(longest, tuple(dict.fromkeys(longest))))
            self._record_duplicates(key, self._first_reader(log, longest), longest)
        if None in log.row or not self.aborted.isdisjoint(log.row):
            self._record_uncommitted_elements(key, self._first_reader(log, longest), longest, log.row)
        for reader, value in ((log.readers[place], log.values[place]) for place in wrong):
            row = [*map(log.appenders.get, value)]
            if len(set(value)) != len(value):
                self._record_duplicates(key, reader, value)
            if None in row or not self.aborted.isdisjoint(row):
                self._record_uncommitted_elements(key, reader, value, row)
            self.pending.difference_update(number for number in row if number is not None)
        if self.pending:
            self.pending.difference_update(number for number in log.row if number is not None)
        if log.intermediate:
            self._record_intermediate_reads(key, log)

    def _record_conflicts(self, key: Value, log: ListKey, wrong: list[int]) -> None:
        witness = self._first_reader(log, log.order)
        for place in wrong:
            value, reader = log.values[place], log.readers[place]
            common = _common_prefix_length(value, log.order)
            log.cut = min(log.cut, common)
            if len(set(value)) == len(value):
                told = "{0} read a list {key} that begins with {one}, and {1} one that begins with {other}"
                one, other = log.order[: common + 1], value[: common + 1]
                self.record_anomaly("incompatible-order", [witness, reader], told, key=key, one=one, other=other)

    def _record_duplicates(self, key: Value, reader: int, value: List) -> None:
        twice = _common_prefix_length(value, tuple(dict.fromkeys(value)))
        told = "{0} read a list {key} that begins with {read}, with {item} in it more than once"
        self.record_anomaly("duplicate-elements", [reader], told, key=key, read=value[: twice + 1], item=value[twice])

    def _record_uncommitted_elements(self, key: Value, reader: int, value: List, row: list[int | None]) -> None:
        """Report garbage reads, aborted reads (G1a) and dirty updates among the elements of `value`."""
        last = max((place for place, writer in enumerate(row) if writer is not None and writer not in self.aborted), default=-1)
        for place, (item, writer) in enumerate(zip(value, row, strict=True)):
            if writer is None:
                told = "{0} read {key} = {read}, but nobody ever appended {item}"
                self.record_anomaly("garbage-read", [reader], told, key=key, read=value, item=item)
            elif writer in self.aborted:
                told = "{1} read {key} = {read}, but {0}, which appended {item}, failed"
                self.record_anomaly("G1a", [writer, reader], told, key=key, read=value, item=item)
                if place < last:
                    later = next(one for one in row[place + 1 :] if one is not None and one not in self.aborted)
                    told = "{2} appended to {key} after {item}, which {1} had appended, and that failed: {0} read {key} = {read}"
                    self.record_anomaly("dirty-update", [reader, writer, later], told, key=key, read=value, item=item)

    def _record_intermediate_reads(self, key: Value, log: ListKey) -> None:
        for reader, value in zip(log.readers, log.values, strict=True):
            if value and value[-1] in log.intermediate and log.appenders[value[-1]] != reader:
                told = "{1} read {key} = {read}, but {0} appended more to it after {item}"
                self.record_anomaly("G1b", [log.appenders[value[-1]], reader], told, key=key, read=value, item=value[-1])
        places = {item: place for place, item in enumerate(log.order)}
        for item, later in log.intermediate.items():
            if later in places and places.get(item, len(places)) > places[later]:
                told = "{1} read {key} = {read}, but {0} appended {item} before {later}"
                reader = self._first_reader(log, log.order)
                self.record_anomaly(
                    "incompatible-order", [log.appenders[item], reader], told, key=key, read=log.order, item=item, later=later
                )

    def _first_reader(self, log: ListKey, value: List) -> int:
        return next(number for number, read in zip(log.readers, log.values, strict=True) if read == value)

    # -- edges ------------------------------------------------------------------------------------------

    def _add_edges(self, key: Value, log: ListKey) -> None:
        successors, incoming = self.dependencies.successors, self.dependencies.incoming
        appenders, cut, certain = log.appenders, log.cut, log.cut == len(log.order)
        known = [-1 if number is None or number in self.aborted else number for number in log.row]
        following = _next_known_writers(known[:cut])
        last: list[int] = []
        for reader, value in zip(log.readers, log.values, strict=True):
            length = len(value)
            if length:
                writer = known[length - 1] if certain else appenders.get(value[-1], -1)
                if writer != reader and writer >= 0 and (certain or writer not in self.aborted):
                    successors[writer].append(reader << SHIFT | WR)
                    incoming[reader] += 1
            if length < cut:
                writer = following[length]
                if writer != reader and writer >= 0:
                    successors[reader].append(writer << SHIFT | RW)
                    incoming[writer] += 1
                    continue
            if length >= cut or following[length] < 0:
                last.append(reader)
        writer = -1
        for other in known[:cut]:
            if other >= 0:
                if writer != other and writer >= 0:
                    successors[writer].append(other << SHIFT | WW)
                    incoming[other] += 1
                writer = other
        if certain and len(appenders) > len(log.order):
            self._add_unread_edges(key, log, last, writer)

    def _add_unread_edges(self, key: Value, log: ListKey, last: list[int], writer: int) -> None:
        """Add edges to the writers of unread elements: `ww` from the last known `writer`, and `rw` from the readers in `last`."""
        seen = set(log.order)
        unread = dict.fromkeys(number for item, number in log.appenders.items() if item not in seen and self.is_committed(number))
        if writer >= 0:
            for number in unread:
                self.dependencies.add(writer, number, WW)
        self.dependencies.add_anti_dependencies(key, last, unread)

    @property
    def has_complete_version_order(self) -> bool:
        """True if every key's reads agree on one order without duplicates."""
        return all(log.cut == len(log.order) for log in self.logs.values())

    # -- reads-from -------------------------------------------------------------------------------------

    def external_reads(self, number: int, *, early: bool = False) -> list[tuple[Value, int]]:
        """Return (key, writer of the last element) for each external read.  `layers` gives the earlier writers."""
        own: dict[Value, List] = {}
        found: list[tuple[Value, int]] = []
        told: Any = self.operations[number].result
        for function, key, value in told or ():
            mine = own.get(key, ())
            if function == APPEND:
                own[key] = (*mine, value)
            elif not (early and mine):
                others = strip_own_appends(value or (), mine)
                writer = self.logs[key].appenders.get(others[-1]) if others else INITIAL_WRITER
                if writer is not None and writer != number and writer not in self.aborted:
                    found.append((key, writer))
        return found

    def writers_in_append_order(self) -> Mapping[Value, Sequence[int]]:
        """Return, for each key, the committed writers of its undisputed prefix, in order."""
        return {
            key: [number for number in log.row[: log.cut] if number is not None and self.is_committed(number)]
            for key, log in self.logs.items()
            if log.cut
        }

    # -- explanations -----------------------------------------------------------------------------------

    def explain_edge(self, source: int, target: int, kind: int) -> EdgeExplanation:
        """Explain the edge from `source` to `target`, citing the read that proves it."""
        found = min(self._find_edge_explanations(source, target, kind), key=itemgetter(0), default=None)
        return EdgeExplanation(f"{self.name(source)} came before {self.name(target)}") if found is None else found[1]

    def _find_edge_explanations(self, source: int, target: int, kind: int) -> Iterator[tuple[int, EdgeExplanation]]:
        """Yield each explanation of an edge, with the distance between the list elements involved."""
        one, other = self.name(source), self.name(target)
        for key in self.accessed_keys(source, self.logs):
            log, name = self.logs[key], format_txn_value(key)
            place = {item: number for number, item in enumerate(log.order[: log.cut])}
            written = [item for item, number in log.appenders.items() if number == target]
            later = {place.get(item, log.cut): item for item in reversed(written)}
            if kind == WR:
                for value in self._reads_by(log, target):
                    for distance, item in enumerate(reversed(value)):
                        if log.appenders.get(item) == source:
                            said = (
                                f"{one} appended {format_txn_value(item)} to {name} before {self._describe_read(target, key, value, item)}"
                            )
                            yield distance, EdgeExplanation(said, name)
                            break
            elif kind == WW:
                before = [(place[item], item) for item, number in log.appenders.items() if number == source and item in place]
                pairs = [(b[0] - a[0], a[1], b[1]) for a in before for b in later.items() if a[0] < b[0]]
                for distance, item, added in sorted(pairs, key=itemgetter(0))[:1]:
                    witness, seen = self._find_witness_read(key, log, item, added)
                    said = f"{one} appended {format_txn_value(item)} to {name} before {other} appended {format_txn_value(added)}: {seen}"
                    yield distance, EdgeExplanation(said, name, (self.operations[witness].id,))
            else:
                for value in self._reads_by(log, source):
                    for end, added in later.items():
                        if end >= len(value):
                            said = (
                                f"{self._describe_read(source, key, value)}, so {one} came before "
                                f"{other}, which appended {format_txn_value(added)}"
                            )
                            yield end - len(value), EdgeExplanation(said, name)

    def _find_witness_read(self, key: Value, log: ListKey, item: Value, added: Value) -> tuple[int, str]:
        """Return the reader that proves that `item` precedes `added`, and a description of its read.

        Prefer the shortest read that contains both.  Otherwise use the longest read, which lacks `added`.
        """
        reads = [*zip(log.values, log.readers, strict=True)]
        both = [(value, reader) for value, reader in reads if added in value and item in value[: value.index(added)]]
        value, reader = min(both or [read for read in reads if item in read[0]], key=lambda read: len(read[0]))
        if both:
            return reader, self._describe_read(reader, key, value, item, added)
        value, reader = max(reads, key=lambda read: len(read[0]))
        writer = log.appenders[added]
        told: Any = self.operations[writer].result
        own = any(part[0] == READ and part[1] == key and added in (part[2] or ()) for part in told or ())
        who = f"only {self.name(writer)}" if own else "nobody"
        return reader, f"{self._describe_read(reader, key, value, item)}, and {who} read {format_txn_value(added)}"

    def _describe_read(self, number: int, key: Value, value: List, *items: Value) -> str:
        """Describe a read as `T9 read x = [3 4]`, including the reader's own appends.  Keep `items` visible if the list is shortened."""
        told: Any = self.operations[number].result
        own = [part[2] for part in told if part[0] == APPEND and part[1] == key]
        reads = (part[2] for part in told if part[0] == READ and part[1] == key)
        size = len(value)
        whole = next((one for one in reads if (one or ())[:size] == value and all(item in own for item in (one or ())[size:])), value)
        return f"{self.name(number)} read {format_txn_value(key)} = {format_txn_value(whole, *items)}"

    def _reads_by(self, log: ListKey, number: int) -> Iterator[List]:
        return (value for reader, value in zip(log.readers, log.values, strict=True) if reader == number)


def strip_own_appends(read: List, own: List) -> List:
    """Return `read` without the reader's `own` appends, if those form an ordered suffix.

    If an own append occurs earlier in the list, the database did not buffer it, and `read` is returned unchanged.
    """
    end, following = len(read), len(own)
    while end and read[end - 1] in own[:following]:
        end -= 1
        following = own.index(read[end])
    others = read[:end]
    return others if end == len(read) or not any(item in others for item in own) else read


def _common_prefix_length(one: List, other: List) -> int:
    """Return the length of the common prefix of two lists."""
    return next((place for place, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), min(len(one), len(other)))


def _next_known_writers(row: list[int]) -> list[int]:
    """Return, for each position, the first known writer at or after it, or -1."""
    if -1 not in row:
        return row
    found, writer = [], -1
    for number in reversed(row):
        writer = number if number >= 0 else writer
        found.append(writer)
    return found[::-1]
