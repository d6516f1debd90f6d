"""Decode version 3 of PostgreSQL's protocol.

The server answers messages in order.  So each request message that expects an answer is queued with its exchange, and the reply that ends
it removes it from the queue.  In the extended protocol, Parse, Bind, Describe and Execute share one exchange.  Without an Execute, that
exchange only prepares a statement.  After an error, the server skips all messages up to the next Sync.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from .exchanges import Decoder, Exchange
from .postgres_values import format_value
from .sql import controls_transaction, find_tables, find_verb, format_sql, is_setup, name_query, shorten_sql, sleeps
from .text import HIDDEN, abbreviate, format_bytes, hide_passwords

__all__ = ["PostgresDecoder"]

_ENCRYPTION_REQUESTS = {80877103: "SSL", 80877104: "GSS"}
_CANCEL_REQUEST = 80877102
_LONGEST_STARTUP = 10_000
_LONGEST_SQL = 100_000
_SHOWN_ROWS, _SHOWN_COLUMNS, _SHOWN_RESULTS = 3, 12, 8
_ENDED_BY = {"P": "1", "B": "2", "C": "3", "D": "Tn", "E": "CIs", "S": "Z", "Q": "Z", "F": "Z", "startup": "Z"}
"""For each type of request, the types of reply that end it."""
_ENDED_BY_READY = ("S", "Q", "F", "startup")
_PRELIMINARY_REPLIES = "123GHNTWnt"
"""The replies that the server may send before a statement waits."""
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
        values: list[bytes | None] = []
        for _ in range(self.integer(2)):
            (size,) = struct.unpack("!i", self.take(4))
            values.append(None if size < 0 else self.take(size))
        return values


class _Column(NamedTuple):
    name: str
    oid: int
    binary: bool


@dataclass
class _Prepared:
    sql: str = "(an unknown prepared statement)"
    types: Sequence[int] = ()
    columns: Sequence[_Column] = ()


@dataclass
class _Portal:
    """A statement with its parameters.  `formats` are the formats of the results, or None in a simple query."""

    prepared: _Prepared = field(default_factory=_Prepared)
    values: Sequence[bytes | None] = ()
    value_formats: Sequence[int] = ()
    formats: Sequence[int] | None = None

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
    """A decoder of one connection to PostgreSQL."""

    def __init__(self) -> None:
        super().__init__()
        self._started = False
        self._closed = False
        self._negotiations: deque[Exchange] = deque()
        self._pending: deque[_Pending] = deque()
        self._prepared: dict[str, _Prepared] = {}
        self._portals: dict[str, _Portal] = {}
        self._preparing: Exchange | None = None
        self._last = Exchange("", "", setup=True)
        self._skipping = False
        self._rows: list[list[tuple[str, str]]] = []
        self._row_count = 0
        self._results: list[str] = []
        self._in_transaction = False
        self._has_session_locks = False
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
        self._last = self._decode_request(kind, _Fields(body))
        self.requests.consume(5 + len(body), self._last, aside=kind in "dcf")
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
        if kind in "Hdcf":  # Flush, and the data of COPY
            return self._last
        raise ValueError(f"unknown request type {kind!r}")

    def _decode_extended(self, kind: str, fields: _Fields) -> Exchange:
        if not self._pending and not self._skipping:  # the client has waited for the preparation
            self._preparing = None
        exchange = self._preparing = self._preparing or self.add(Exchange("prepare", "close a prepared statement", setup=True))
        if kind == "P":
            name = fields.string()
            self._prepared[name] = _Prepared(fields.string(), fields.integers(4))
            portal = _Portal(self._prepared[name])
        elif kind == "B":
            name, prepared = fields.string(), self._prepared.get(fields.string(), _Prepared())
            value_formats = fields.integers(2)
            portal = self._portals[name] = _Portal(prepared, fields.values(), value_formats, fields.integers(2))
        elif kind != "E" and fields.take(1) == b"S":
            portal = _Portal(self._prepared.get(fields.string(), _Prepared()))
        else:
            portal = self._portals.get(fields.string(), _Portal())
        if kind == "E":
            self._preparing = None
            _describe_statement(exchange, portal)
        elif kind != "C":
            sql = portal.format()
            exchange.text, exchange.brief = f"prepare {sql}", f"prepare {shorten_sql(sql)}"
        return self._expect(kind, exchange, portal)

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
        if kind == "A" or not self._pending:
            exchange = self._decode_push(kind, _Fields(body))
        else:
            exchange = self._pending[0].exchange
            self._decode_reply(kind, _Fields(body), self._pending[0])
        preliminary = kind in _PRELIMINARY_REPLIES and exchange.kind == "request" and exchange.name != "prepare"
        self.replies.consume(5 + len(body), exchange, aside=preliminary)
        return True

    def _decode_push(self, kind: str, fields: _Fields) -> Exchange:
        exchange = self.add(Exchange("notice", "", "push", result="notice", setup=True, in_transaction=self._in_transaction))
        if kind == "A":
            fields.take(4)
            channel, payload = fields.string(), fields.string()
            exchange.name, exchange.setup = "notification", False
            exchange.result = abbreviate(hide_passwords(f"notification on {channel}: {payload!r}"))
        elif kind == "E":
            exchange.name, exchange.holds_locks = "disconnection", self._in_transaction or self._has_session_locks
            self._record_error(exchange, fields)
        return exchange

    def _decode_reply(self, kind: str, fields: _Fields, pending: _Pending) -> None:
        exchange, prepared = pending.exchange, pending.portal.prepared
        if exchange.result is None:
            exchange.holds_locks = self._in_transaction or self._has_session_locks
        if kind == "t":
            prepared.types = fields.integers(4)
        elif kind == "T":
            prepared.columns = [_read_column(fields) for _ in range(fields.integer(2))]
        elif kind == "D":
            self._add_row(fields, pending.portal)
        elif kind in "Cs":
            self._complete(exchange, fields.string() if kind == "C" else "SELECT")
        elif kind == "E":
            self._record_error(exchange, fields)
            self._skip_to_sync()
        elif kind == "Z":
            self._become_ready(exchange, fields.take(1))
        if kind in _ENDED_BY[pending.type]:
            self._pending.popleft()
            self._results.clear()
            if pending.type in ("E", *_ENDED_BY_READY) or exchange.name == "prepare":
                exchange.result = exchange.result or ""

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
        if result == tag and not tag[-1:].isdigit() and not (verb == "ROLLBACK" and exchange.name in ("COMMIT", "END")):
            result = ""  # it only repeats the statement
        if result and len(self._results) < _SHOWN_RESULTS:
            self._results.append(result)
        exchange.result = abbreviate("; ".join(self._results))
        if verb in ("BEGIN", "START"):
            self._in_transaction = True
        elif verb in ("COMMIT", "ROLLBACK"):
            self._in_transaction = False  # ReadyForQuery corrects this after a rollback to a savepoint
            exchange.releases = True
        exchange.in_transaction = self._in_transaction
        if "advisory_lock" in exchange.text.lower():
            self._has_session_locks = True
        if "advisory_unlock" in exchange.text.lower():
            exchange.releases = True
        if exchange not in self._transaction[-1:]:
            self._transaction.append(exchange)

    def _record_error(self, exchange: Exchange, fields: _Fields) -> None:
        parts = {}
        while (code := fields.take(1)) != b"\0":
            parts[code] = fields.string()
        exchange.error = parts.get(b"C") or "XX000"
        severity = parts.get(b"V", "ERROR")
        # A syntax error quotes a part of the statement.
        message = "" if HIDDEN in exchange.text else hide_passwords(parts.get(b"M", ""))
        exchange.result = abbreviate(f"{severity} {exchange.error} {message}".rstrip())
        exchange.setup, exchange.releases = False, True
        self._rows, self._row_count = [], 0
        self._transaction.append(exchange)
        self._closed = self._closed or severity != "ERROR"

    def _skip_to_sync(self) -> None:
        while self._pending and self._pending[0].type not in _ENDED_BY_READY:
            _mark_skipped(self._pending.popleft().exchange)
        self._skipping = not self._pending

    def _become_ready(self, exchange: Exchange, status: bytes) -> None:
        self._in_transaction = exchange.in_transaction = status != b"I"
        if self._in_transaction:
            return
        if all(each.setup or controls_transaction(each.text) for each in self._transaction):
            for each in self._transaction:
                each.setup = True
        if not self._has_session_locks:
            exchange.releases = True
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
    if not exchange.error:
        exchange.setup, exchange.result = is_setup(sql), None
    return exchange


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
        text = ", ".join(value if name == "?column?" else f"{name}={value}" for name, value in rows[0])
    else:
        shown = [f"({', '.join(value for _, value in row)})" for row in rows]
        if count > len(rows):
            shown.append("\u2026")
        text = f"{count:,} rows: {', '.join(shown)}"
    return text if only_reads else f"{tag}: {text}"
