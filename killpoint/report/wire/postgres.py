"""Decode version 3 of PostgreSQL's protocol.

The server answers messages in order.  So each request message that expects an answer is queued with its exchange, and the reply that ends
it removes it from the queue.  In the extended protocol, Parse, Bind, Describe and Execute share one exchange.  Without an Execute, that
exchange only prepares a statement.  After an error, the server skips all messages up to the next Sync.

While the server reads the data of a COPY, it ignores Sync.  The client may send both before it learns that the statement is a COPY, so the
end of the data is queued too.  In a COPY in both directions, which replication uses, each message of data is an exchange of its own.
"""

import struct
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from ...properties._secrets.masking import mask
from .exchanges import Decoder, Exchange
from .postgres_values import format_value
from .sql import controls_transaction, find_tables, find_verb, format_sql, is_setup, name_query, shorten_sql, sleeps
from .text import HIDDEN, abbreviate, format_bytes

__all__ = ["PostgresDecoder"]

_ENCRYPTION_REQUESTS = {80877103: "SSL", 80877104: "GSS"}
_CANCEL_REQUEST = 80877102
_DUPLICATE_STATEMENT = "42P05"
_LONGEST_STARTUP = 10_000
_LONGEST_SQL = 100_000
_SHOWN_ROWS, _SHOWN_COLUMNS, _SHOWN_RESULTS = 3, 12, 8
_ENDED_BY = {"P": "1", "B": "2", "C": "3", "D": "Tn", "E": "CIs", "S": "Z", "Q": "Z", "F": "Z", "startup": "Z"}
"""For each type of request, the types of reply that end it."""
_ENDED_BY_READY = ("S", "Q", "F", "startup")
_PRELIMINARY_REPLIES = "123GHNSTnt"
"""The replies that the server may send before a statement waits."""
_COPY_ENDS = ("c", "f")
_STREAMED = {b"w": "WAL", b"k": "keepalive", b"r": "standby status", b"h": "standby feedback"}
"""The messages of the replication protocol, by their first byte."""
_REPLY_TYPES = "123ACDEGHIKNRSTVWZcdnstv"


class _Fields:
    """A reader of the fields in a message."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._offset = 0

    def take(self, size: int) -> bytes:
        self._offset += size
        if self._offset > len(self._data):
            raise ValueError("the message is too short")
        return self._data[self._offset - size : self._offset]

    def integer(self, size: int) -> int:
        return int.from_bytes(self.take(size))

    def integers(self, size: int) -> list[int]:
        return [self.integer(size) for _ in range(self.integer(2))]

    def string(self) -> str:
        size = self._data.index(0, self._offset) - self._offset
        return self.take(size + 1)[: min(size, _LONGEST_SQL)].decode(errors="replace")

    def values(self) -> list[bytes | None]:
        return [self.value() for _ in range(self.integer(2))]

    def value(self) -> bytes | None:
        (size,) = struct.unpack("!i", self.take(4))
        return None if size < 0 else self.take(size)


class _Column(NamedTuple):
    name: str
    oid: int
    binary: bool


@dataclass
class _Prepared:
    sql: str = "(an unknown prepared statement)"
    types: Sequence[int] = ()
    columns: Sequence[_Column] = ()
    name: str = ""
    replaced: _Prepared | None = None
    """The earlier statement of this name, until the server has accepted this one."""


@dataclass
class _Portal:
    """A statement with its parameters.  `formats` are the formats of the results, or None in a simple query."""

    prepared: _Prepared = field(default_factory=_Prepared)
    values: Sequence[bytes | None] = ()
    value_formats: Sequence[int] = ()
    formats: Sequence[int] | None = None
    was_executed: bool = False

    def format(self) -> str:
        types = dict(enumerate(self.prepared.types))
        literals = [
            format_value(value, types.get(place, 0), binary=_is_binary(self.value_formats, place))
            for place, value in enumerate(self.values)
        ]
        return format_sql(self.prepared.sql, literals)


class _Pending(NamedTuple):
    type: str
    exchange: Exchange
    portal: _Portal


class PostgresDecoder(Decoder):
    """A decoder of one connection to PostgreSQL.  A connection to a pool `is_pooled`, and its session may outlive it."""

    def __init__(self, *, is_pooled: bool = False) -> None:
        super().__init__()
        self._is_pooled = is_pooled
        self._started = False
        self._closed = False
        self._negotiations: deque[Exchange] = deque()
        self._pending: deque[_Pending] = deque()
        self._prepared: dict[str, _Prepared] = {}
        self._portals: dict[str, _Portal] = {}
        self._preparing: Exchange | None = None
        self._parsed: _Prepared | None = None  # by the exchange in `_preparing`
        self._last = Exchange("", "", setup=True)
        self._skipping = False
        self._copies_in = False
        self._streams = False
        self._has_answered = False  # the first pending message
        self._rows: list[list[tuple[str, str]]] = []
        self._row_count = 0
        self._results: list[str] = []
        self._in_transaction = False
        self._has_session_locks = False
        self._has_prepared = False  # a prepared transaction keeps its locks until its second phase
        self._transaction: list[Exchange] = []

    def close(self) -> Exchange | None:
        """Return the disconnection, if it rolls back a transaction or may release an advisory lock."""
        if self._closed or not (self._in_transaction or self._has_session_locks):
            return None
        self._closed = True
        effect = "its transaction is rolled back" if self._in_transaction else "its advisory locks are released"
        return self.add(Exchange("disconnection", f"disconnects, so {effect}", "close", releases=True, holds_locks=True))

    # -- requests ---------------------------------------------------------------------------------

    def _read_request(self) -> bool:
        if not self._started:
            return self._read_startup()
        message = _peek_message(self.requests.buffer)
        if message is None:
            return False
        kind, body = message
        if kind == "d" and self._streams:
            exchange = self.add(_describe_streamed(body, "request"))
        else:
            exchange = self._last = self._decode_request(kind, _Fields(body))
        self.requests.consume(5 + len(body), exchange)
        return True

    def _read_startup(self) -> bool:
        buffer = self.requests.buffer
        if len(buffer) < 8:
            return False
        size, code = struct.unpack_from("!II", buffer)
        if not 8 <= size <= _LONGEST_STARTUP:
            raise ValueError("not a startup message")
        if len(buffer) < size:
            return False
        if code in _ENCRYPTION_REQUESTS:
            exchange = self.add(Exchange("connect", f"ask for {_ENCRYPTION_REQUESTS[code]}", setup=True))
            self._negotiations.append(exchange)
        elif code == _CANCEL_REQUEST:
            exchange = self.add(Exchange("cancel", "(cancel another connection's statement)", result=""))
        else:
            words = bytes(buffer[8:size]).split(b"\0")
            options = dict(zip(words[::2], map(format_bytes, words[1::2]), strict=False))
            exchange = self._last = self.add(Exchange("connect", f"connect as {options.get(b'user', '')}", setup=True))
            self._pending.append(_Pending("startup", exchange, _Portal()))
            self._started = True
            self.replicates = options.get(b"replication", "off").lower() not in ("off", "false", "no", "0")
        self.requests.consume(size, exchange)
        return True

    def _decode_request(self, kind: str, fields: _Fields) -> Exchange:
        """Queue a message, and return its exchange."""
        if kind in "PBDCE":
            return self._decode_extended(kind, fields)
        if kind == "Q":
            portal = _Portal(_Prepared(fields.string()))
            self._preparing = None
            return self._expect(kind, _describe_statement(self.add(Exchange("", "")), portal), portal)
        if kind in "Hd" or (kind == "S" and self._copies_in):
            return self._last
        if kind in _COPY_ENDS:
            if self._pending and not self._copies_in:
                self._pending.append(_Pending(kind, self._last, _Portal()))
            self._copies_in = False
            return self._last
        if kind == "S":
            self._preparing, self._skipping = None, False
            waiting = self._pending and self._pending[-1].type not in _ENDED_BY_READY
            return self._expect(kind, self._last if waiting else self.add(Exchange("sync", "sync", setup=True)), _Portal())
        if kind == "F":
            return self._expect(kind, self.add(Exchange("call", f"(call the function with OID {fields.integer(4)})")), _Portal())
        if kind == "p":
            return self.add(Exchange("connect", f"password {HIDDEN}", setup=True))
        if kind == "X":
            return self.close() or self.add(Exchange("disconnect", "disconnect", setup=True))
        raise ValueError(f"unknown request type {kind!r}")

    def _decode_extended(self, kind: str, fields: _Fields) -> Exchange:
        if not self._pending and not self._skipping:  # the client has waited for the preparation
            self._preparing = None
        if kind == "P":
            name = fields.string()
            self._prepared[name] = _Prepared(fields.string(), fields.integers(4), name=name, replaced=self._prepared.get(name))
            portal = _Portal(self._prepared[name])
        elif kind == "B":
            name, prepared = fields.string(), self._prepared.get(fields.string(), _Prepared())
            value_formats = fields.integers(2)
            portal = self._portals[name] = _Portal(prepared, fields.values(), value_formats, fields.integers(2))
        elif kind != "E" and fields.take(1) == b"S":
            portal = _Portal(self._prepared.get(fields.string(), _Prepared()))
        else:
            portal = self._portals.get(fields.string(), _Portal())
        exchange = self._find_preparation(kind, portal.prepared)
        if kind == "E":
            self._preparing = None
            _describe_statement(exchange, portal)
            portal.was_executed = True
        elif kind != "C":
            sql = portal.format()
            exchange.text, exchange.brief = f"prepare {sql}", f"prepare {shorten_sql(sql)}"
        return self._expect(kind, exchange, portal)

    def _find_preparation(self, kind: str, prepared: _Prepared) -> Exchange:
        """Return the exchange of a message in the extended protocol.  Messages about different statements never share one."""
        is_other = kind != "C" and self._parsed is not None and self._parsed is not prepared
        if self._preparing is None or is_other:
            self._preparing, self._parsed = self.add(Exchange("prepare", "close a prepared statement", setup=True)), None
        if kind != "C":
            self._parsed = prepared
        return self._preparing

    def _expect(self, kind: str, exchange: Exchange, portal: _Portal) -> Exchange:
        if self._skipping:
            _mark_skipped(exchange)
        else:
            self._pending.append(_Pending(kind, exchange, portal))
        return exchange

    # -- replies ----------------------------------------------------------------------------------

    def _read_reply(self) -> bool:
        buffer = self.replies.buffer
        if self._negotiations and buffer[:1] != b"E":
            exchange = self._negotiations.popleft()
            refused = buffer[:1] == b"N"
            exchange.result = "refused" if refused else "accepted"
            self.replies.consume(1, exchange)
            self.failed = not refused  # the rest is encrypted
            return refused
        message = _peek_message(buffer)
        if message is None:
            return False
        kind, body = message
        if kind not in _REPLY_TYPES:
            raise ValueError(f"unknown reply type {kind!r}")
        while self._pending and self._pending[0].type in _COPY_ENDS:  # the COPY has failed before it
            self._pending.popleft()
        if kind == "d" and self._streams:
            exchange = self.add(_describe_streamed(body, "push"))
        elif kind == "Z" and not self._expects_ready():
            exchange = self.add(Exchange("sync", "", "push", result="ready", setup=True))
            self._skipping = False
            self._become_ready(exchange, body)
        elif kind == "A" or not self._pending:
            exchange = self._decode_push(kind, _Fields(body))
        else:
            exchange = self._pending[0].exchange
            self._decode_reply(kind, _Fields(body), self._pending[0])
        preliminary = kind in _PRELIMINARY_REPLIES and exchange.kind == "request" and exchange.name != "prepare"
        self.replies.consume(5 + len(body), exchange, aside=preliminary)
        return True

    def _expects_ready(self) -> bool:
        """Return True if ReadyForQuery answers the first pending message.  A COPY that fails early does answer the Sync that follows it."""
        if not self._pending:
            return False
        return self._pending[0].type == "S" or (self._pending[0].type in _ENDED_BY_READY and self._has_answered)

    def _decode_push(self, kind: str, fields: _Fields) -> Exchange:
        exchange = self.add(Exchange("notice", "", "push", result="notice", setup=True, in_transaction=self._in_transaction))
        if kind == "A":
            fields.take(4)
            channel, payload = fields.string(), fields.string()
            exchange.name, exchange.setup = "notification", False
            exchange.result = abbreviate(mask(f"notification on {channel}: {payload!r}"))
        elif kind == "E":
            exchange.name, exchange.holds_locks = "disconnection", self._in_transaction or self._has_session_locks
            self._record_error(exchange, fields)
        return exchange

    def _decode_reply(self, kind: str, fields: _Fields, pending: _Pending) -> None:
        exchange, prepared = pending.exchange, pending.portal.prepared
        if exchange.result is None:
            exchange.holds_locks = self._in_transaction or self._has_session_locks
        self._has_answered = True
        if kind in "CE":
            self._copies_in = self._streams = False
        if kind in "GW":
            self._begin_copy(exchange, streams=kind == "W")
        elif kind == "V":
            value = fields.value()
            exchange.result = "NULL" if value is None else f"\\x{abbreviate(value.hex(), 64)}"
        elif kind == "t":
            prepared.types = fields.integers(4)
        elif kind == "1":
            prepared.replaced = None
        elif kind == "T":
            prepared.columns = [_read_column(fields) for _ in range(fields.integer(2))]
        elif kind == "D":
            self._add_row(fields, pending.portal)
        elif kind in "Cs":
            self._complete(exchange, fields.string() if kind == "C" else "SELECT")
        elif kind == "E":
            self._record_error(exchange, fields)
            if pending.type == "P" and exchange.error == _DUPLICATE_STATEMENT and prepared.replaced is not None:
                self._prepared[prepared.name] = prepared.replaced
            if pending.type not in _ENDED_BY_READY:
                self._skip_to_sync()
        elif kind == "Z":
            self._become_ready(exchange, fields.take(1))
        if kind in _ENDED_BY[pending.type]:
            self._pending.popleft()
            self._has_answered = False
            self._results.clear()
            if pending.type in ("E", *_ENDED_BY_READY) or exchange.name == "prepare":
                exchange.result = exchange.result or ""

    def _begin_copy(self, exchange: Exchange, *, streams: bool) -> None:
        """Forget each Sync that the server will read before the end of the client's data."""
        self._streams = streams
        if streams:
            exchange.result = "streaming"
        while len(self._pending) > 1 and self._pending[1].type == "S":
            del self._pending[1]
        self._copies_in = len(self._pending) == 1
        if not self._copies_in and self._pending[1].type in _COPY_ENDS:
            del self._pending[1]

    def _add_row(self, fields: _Fields, portal: _Portal) -> None:
        self._row_count += 1
        if self._row_count > _SHOWN_ROWS:
            return
        columns = dict(enumerate(portal.prepared.columns))
        row = []
        for place, value in enumerate(fields.values()):
            column = columns.get(place, _Column("?column?", 0, binary=False))
            binary = column.binary if portal.formats is None else _is_binary(portal.formats, place)
            if "password" in column.name.lower():
                row.append((column.name, HIDDEN))
            else:
                row.append((column.name, format_value(value, column.oid, binary=binary)))
            if place == _SHOWN_COLUMNS:
                row[-1] = "?column?", "\u2026"
                break
        self._rows.append(row)

    def _complete(self, exchange: Exchange, tag: str) -> None:
        """Record the end of one command.  A simple query may have several."""
        verb, tag = find_verb(tag), tag.replace("INSERT 0 ", "INSERT ")  # the 0 is an obsolete OID
        result = _format_result(tag, self._rows, self._row_count)
        self._rows, self._row_count = [], 0
        if result == tag and not tag[-1:].isdigit() and not (verb == "ROLLBACK" and exchange.name in ("COMMIT", "END", "PREPARE")):
            result = ""  # it only repeats the statement
        if result and len(self._results) < _SHOWN_RESULTS:
            self._results.append(result)
        exchange.result = abbreviate("; ".join(self._results))
        if verb in ("BEGIN", "START"):
            self._in_transaction = True
        elif verb in ("COMMIT", "ROLLBACK"):
            self._in_transaction = False  # ReadyForQuery corrects this after a rollback to a savepoint
            exchange.releases = True
            exchange.holds_locks |= tag.endswith(" PREPARED")
        elif tag == "PREPARE TRANSACTION":
            self._in_transaction, self._has_prepared = False, True
        exchange.in_transaction = self._in_transaction
        if "advisory_lock" in exchange.text.lower() and not self._is_pooled:
            self._has_session_locks = True
        if "advisory_unlock" in exchange.text.lower() or tag == "DISCARD ALL":
            exchange.releases = True
        if exchange not in self._transaction[-1:]:
            self._transaction.append(exchange)

    def _record_error(self, exchange: Exchange, fields: _Fields) -> None:
        parts = {}
        while (code := fields.take(1)) != b"\0":
            parts[code] = fields.string()
        exchange.error = parts.get(b"C") or "XX000"
        severity = parts.get(b"V") or parts.get(b"S", "ERROR")
        # A syntax error quotes a part of the statement.
        message = "" if HIDDEN in exchange.text else mask(parts.get(b"M", ""))
        exchange.result = abbreviate(f"{severity} {exchange.error} {message}".rstrip())
        exchange.setup, exchange.releases = False, True
        self._rows, self._row_count = [], 0
        self._transaction.append(exchange)
        self._closed = self._closed or severity != "ERROR"

    def _skip_to_sync(self) -> None:
        while self._pending and self._pending[0].type != "S":
            _mark_skipped(self._pending.popleft().exchange)
        self._skipping = not self._pending

    def _become_ready(self, exchange: Exchange, status: bytes) -> None:
        self._in_transaction = exchange.in_transaction = status != b"I"
        if self._in_transaction:
            return
        if all(each.setup or controls_transaction(each.text) for each in self._transaction):
            for each in self._transaction:
                each.setup = True
        if not self._has_session_locks and not self._has_prepared:
            exchange.releases = True
        self._has_prepared = False
        self._transaction.clear()


def _peek_message(buffer: bytearray) -> tuple[str, bytes] | None:
    """Return the type and body of the first message, or None if it is incomplete."""
    if len(buffer) < 5:
        return None
    (size,) = struct.unpack_from("!i", buffer, 1)
    if size < 4:
        raise ValueError("a message's length includes itself")
    if len(buffer) <= size:
        return None
    return chr(buffer[0]), bytes(buffer[5 : size + 1])


def _is_binary(formats: Sequence[int], place: int) -> bool:
    """Return True if the value at `place` is binary.  A single format applies to all values."""
    return bool(formats) and formats[min(place, len(formats) - 1)] == 1


def _read_column(fields: _Fields) -> _Column:
    name = abbreviate(fields.string(), 64)
    oid, binary = struct.unpack("!6xI6xH", fields.take(18))
    return _Column(name, oid, binary == 1)


def _describe_statement(exchange: Exchange, portal: _Portal) -> Exchange:
    sql = portal.format()
    exchange.name, exchange.text, exchange.brief = name_query(sql), sql or ";", shorten_sql(sql)
    exchange.sleeps, exchange.keys = sleeps(portal.prepared.sql), find_tables(sql)
    if portal.was_executed:
        exchange.text, exchange.brief = f"(more rows of) {exchange.text}", f"(more rows of) {exchange.brief}"
    if not exchange.error:
        exchange.setup, exchange.result = is_setup(sql), None
    return exchange


def _describe_streamed(body: bytes, kind: Literal["request", "push"]) -> Exchange:
    """Describe a message of the replication protocol.  The first field of most is a position in the WAL."""
    name = text = _STREAMED.get(body[:1], "replication data")
    if body[:1] in (b"w", b"k", b"r"):
        high, low = struct.unpack_from("!II", body, 1)
        text = f"{name} at {high:X}/{low:X}"
    return Exchange(name, text, kind, result=text if kind == "push" else "", setup=True)


def _mark_skipped(exchange: Exchange) -> None:
    if not exchange.error:
        exchange.result = "skipped after the error"


def _format_result(tag: str, rows: Sequence[Sequence[tuple[str, str]]], count: int) -> str:
    """Format the outcome of a command: `n=0`, `2 rows: (1, 'a'), (2, 'b')` or `UPDATE 1`."""
    only_reads = find_verb(tag) in ("SELECT", "FETCH", "SHOW")
    if not rows:
        if tag in ("SELECT 0", "FETCH 0"):
            return "no rows"
        return tag
    if count == 1:
        text = ", ".join(value if name == "?column?" else f"{name}={value}" for name, value in rows[0]) or "1 row"
    else:
        shown = [f"({', '.join(value for _, value in row)})" for row in rows]
        if count > len(rows):
            shown.append("\u2026")
        text = f"{count:,} rows: {', '.join(shown)}"
    return text if only_reads else f"{tag}: {text}"
