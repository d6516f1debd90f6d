"""The little of PostgreSQL's protocol that a host needs: logins under any name, and simple queries for the schema."""

import re
import socket
import struct
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from ..processes.errors import ServerError
from ..processes.links import Handshake
from ..processes.lockstep import Lockstep

__all__ = ["DEFAULT_NAME", "Accounts", "Login", "query_accounts", "run_sql"]

DEFAULT_NAME = b"postgres"
"""The superuser and the database that every unknown name stands for."""

_HEADER = struct.Struct("!II")
_VERSION_3 = 3 << 16
_SSL_REQUEST, _GSS_REQUEST = 80877103, 80877104
_MAX_STARTUP = 10_000

_CHANGES_ACCOUNTS = re.compile(rb"(?:create|alter|drop)\s+(?:database|role|user|group)\b")
_OVERLAP = 64
"""The bytes of a client's previous data that are searched again, because a statement may arrive in pieces."""

_LIST_ACCOUNTS = "SELECT 'role', rolname FROM pg_roles UNION ALL SELECT 'database', datname FROM pg_database"

_NO_TLS = (
    "a client left after the server declined TLS.  A simulated PostgreSQL has no TLS, so replace sslmode=require with sslmode=prefer "
    "in the tests"
)


class Accounts(NamedTuple):
    """The roles and the databases."""

    roles: frozenset[bytes] = frozenset()
    databases: frozenset[bytes] = frozenset()


class Login(Handshake):
    """Replace a user or database that does not exist with `postgres`.  The server trusts every user, so it never asks for the password.

    Args:
        find_accounts: Returns the accounts, or None if they are unknown.  Both names then stay, so that no login gains a privilege.
        note_change: Called before the server gets a statement that may change them.
    """

    def __init__(self, find_accounts: Callable[[], Accounts | None], note_change: Callable[[], None]) -> None:
        self._find_accounts = find_accounts
        self._note_change = note_change
        self._buffer = b""
        self._has_started = False
        self._declined_tls = False

    def translate(self, data: bytes) -> tuple[bytes, bytes]:
        """Decline encryption, adapt the startup message, and pass on all later bytes."""
        if self._has_started:
            self._watch_statements(data)
            return data, b""
        self._buffer += data
        answer = b""
        while len(self._buffer) >= _HEADER.size:
            size, code = _HEADER.unpack_from(self._buffer)
            if code in (_SSL_REQUEST, _GSS_REQUEST):
                self._declined_tls |= code == _SSL_REQUEST
                self._buffer = self._buffer[_HEADER.size :]
                answer += b"N"
            elif code >> 16 != _VERSION_3 >> 16 or not _HEADER.size < size <= _MAX_STARTUP:
                return self._start(b"", 0), answer  # a cancel request, or an error for the server to report
            elif len(self._buffer) >= size:
                return self._start(self._adapt(code, self._buffer[_HEADER.size : size]), size), answer
            else:
                break
        return b"", answer

    def explain_end(self) -> str:
        """Return advice if the client needed TLS."""
        return _NO_TLS if self._declined_tls and not self._has_started else ""

    def _start(self, replacement: bytes, size: int) -> bytes:
        """End the handshake.  Return the buffered bytes, with the first `size` of them replaced."""
        rest, self._buffer = self._buffer[size:], b""
        self._has_started = True
        self._watch_statements(rest)
        return replacement + rest

    def _watch_statements(self, data: bytes) -> None:
        text = self._buffer + data.lower()
        if any(found.end() > len(self._buffer) for found in _CHANGES_ACCOUNTS.finditer(text)):
            self._note_change()
        self._buffer = text[-_OVERLAP:]

    def _adapt(self, version: int, body: bytes) -> bytes:
        words = body[:-1].split(b"\0")
        parameters = dict(zip(words[::2], words[1::2], strict=False))
        accounts = self._find_accounts()
        if accounts is None:
            return _encode_startup(version, parameters)
        user = parameters.get(b"user", b"")
        database = parameters.get(b"database") or user
        parameters[b"user"] = user if user in accounts.roles else DEFAULT_NAME
        parameters[b"database"] = database if database in accounts.databases else DEFAULT_NAME
        return _encode_startup(version, parameters)


def _encode_startup(version: int, parameters: dict[bytes, bytes]) -> bytes:
    body = b"".join(name + b"\0" + value + b"\0" for name, value in parameters.items()) + b"\0"
    return _HEADER.pack(_HEADER.size + len(body), version) + body


def _encode_session(sql: str, database: bytes = DEFAULT_NAME) -> bytes:
    """Return the messages that log in, run `sql` and log out."""
    query = sql.encode() + b"\0"
    startup = _encode_startup(_VERSION_3, {b"user": DEFAULT_NAME, b"database": database, b"client_encoding": b"UTF8"})
    return startup + b"Q" + struct.pack("!I", 4 + len(query)) + query + b"X\0\0\0\4"


def _split_messages(output: bytes) -> Iterator[tuple[bytes, bytes]]:
    start = 0
    while start + 5 <= len(output):
        kind, size = struct.unpack_from("!cI", output, start)
        yield kind, output[start + 5 : start + 1 + size]
        start += 1 + size


def _decode_row(body: bytes) -> list[bytes]:
    values = []
    start = 2
    while start < len(body):
        size = max(struct.unpack_from("!i", body, start)[0], 0)
        values.append(body[start + 4 : start + 4 + size])
        start += 4 + size
    return values


def _decode_rows(output: bytes, sql: str) -> list[list[bytes]]:
    """Return the rows in the server's output for `sql`, or raise its error as `ServerError`."""
    rows = []
    status = b""
    for kind, body in _split_messages(output):
        if kind == b"D":
            rows.append(_decode_row(body))
        elif kind == b"Z":
            status = body
        elif kind == b"E":
            fields = {field[:1]: field[1:] for field in body.decode(errors="replace").split("\0")}
            line = sql.count("\n", 0, int(fields.get("P", 0))) + 1
            raise ServerError(f"line {line}: {fields['M']}" if "P" in fields else fields["M"])
    if status != b"I":
        raise ServerError("its transaction was not committed: end it with COMMIT")
    return rows


def run_sql(host: str, port: int, sql: str, database: bytes = DEFAULT_NAME) -> list[list[bytes]]:
    """Run statements from a simulated host, and return their rows.

    Raises:
        ServerError: A statement failed.
    """
    with socket.create_connection((host, port)) as connection, connection.makefile("rb") as output:
        connection.sendall(_encode_session(sql, database))
        return _decode_rows(output.read(), sql)


def query_accounts(server: Lockstep, folder: Path, port: int) -> Accounts | None:
    """Ask a real server for its accounts, through its Unix socket in `folder`.  Return None if it does not answer at once."""
    try:
        rows = _decode_rows(server.query(folder, f".s.PGSQL.{port}", _encode_session(_LIST_ACCOUNTS)), _LIST_ACCOUNTS)
    except ServerError:
        return None
    roles = frozenset(name for kind, name in rows if kind == b"role")
    return Accounts(roles, frozenset(name for kind, name in rows if kind == b"database"))
