"""Load an SQL file with the server's own psql, and judge its errors."""

import codecs
import re
from pathlib import Path
from typing import TYPE_CHECKING

from ..apps.command import Command
from ..apps.process_app import TracedApp
from ..processes.errors import ServerError

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["PsqlRun", "SavepointError", "build_psql_command", "read_sql"]

_DUMP_GUARD = re.compile(r"(?m)^\\(un)?restrict \w+\r?$")
"""The commands for psql that pg_dump puts around its output."""

_COPY = "killpoint-schema.sql"
_MESSAGE = re.compile(r"(?:psql:(?:(?P<file>.*?):(?P<line>\d+):)? )?(?P<level>ERROR|FATAL|WARNING|STATEMENT|error): +(?P<text>.*)")
_OF_ANOTHER_SERVER = (
    (r'role ".*" does not exist', r"(?i)\s*(alter .* owner to |grant |revoke |alter default privileges )"),
    (r"unrecognized configuration parameter", r"SET (transaction_timeout|default_with_oids) = "),
    (r"invalid command \\(un)?restrict", ""),
)
"""The errors that a dump causes on a server with other roles or another version, each with its statement.  psql goes on after them."""

_NOT_SKIPPED = "a transaction was rolled back, so create the missing roles at the start of the file"
_NEEDS_TRANSACTION = "can only be used in transaction blocks"
_UNCOMMITTED = "DISCARD ALL"
"""A statement that has no effect here, and fails inside a transaction."""


class SavepointError(ServerError):
    """A statement of the file, such as `SET TRANSACTION`, cannot run after a savepoint."""


def read_sql(text: str) -> str:
    """Return SQL without pg_dump's commands for psql."""
    return _DUMP_GUARD.sub("", text)


def build_psql_command(path: Path, content: bytes, server: Path, host: str, port: int, *, has_savepoints: bool) -> Command:
    """Return the command that loads the file at `path`, which has `content`.

    With `has_savepoints`, a statement that fails does not abort its transaction.

    Raises:
        ServerError: psql is missing, or the file is not SQL.
    """
    psql = server.with_name("psql")
    if not psql.exists():
        raise ServerError(f"{psql} is missing, which loads the schema of {host}: install it, as with `apt install postgresql-client`")
    if content.startswith((b"PGDMP", b"\x1f\x8b")) or content[257:262] == b"ustar":
        raise ServerError(f"the schema of {host} is an archive and not SQL: unpack {path}, or convert it with `pg_restore -f schema.sql`")
    files = {}
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):  # PowerShell's redirection writes this
        try:
            files[_COPY] = content.decode("utf-16").encode()
        except UnicodeError as error:
            raise ServerError(f"the schema of {host} begins like UTF-16, but {path} is damaged: {error}") from None
    elif b"\0" in content:
        raise ServerError(f"the schema of {host} has zero bytes, so it is not UTF-8 text: save {path} as UTF-8")
    elif b"\r" in content and b"\n" not in content:
        files[_COPY] = content.replace(b"\r", b"\n")
    connection = f"host={host} port={port} user=postgres dbname=postgres sslmode=disable gssencmode=disable client_encoding=UTF8"
    args: tuple[str, ...] = ("--no-psqlrc", "--echo-errors", f"--dbname={connection}")
    if has_savepoints:  # otherwise the output is needed, because only it shows a rollback
        args += ("--set=ON_ERROR_ROLLBACK=on", "--quiet", "--output=/dev/null")
    args += (f"--file={_COPY if files else path}", f"--command={_UNCOMMITTED}")
    return Command(psql, args, {}, files, frozenset(), path.parent, ())


class PsqlRun(TracedApp):
    """One run of psql.  It goes on after an error, so its messages decide whether it has failed."""

    def __init__(self, command: Command, loop: str) -> None:
        super().__init__(command, loop)
        self._messages: list[re.Match[str]] = []
        self._has_rolled_back = False

    def read_line(self, machine: Machine, level: str, line: str) -> None:
        """Keep the line if it is a message."""
        super().read_line(machine, level, line)
        if level == "print":
            self._has_rolled_back |= line == "ROLLBACK"
        elif message := _MESSAGE.match(line):
            self._messages.append(message)

    def report_exit(self, machine: Machine, status: int) -> None:
        """End the host normally if a message gives the cause, because `check_output` reports that."""
        if self._messages:
            assert machine.engine is not None
            machine.engine.finished = True
        else:
            super().report_exit(machine, status)

    def check_output(self, purpose: str) -> None:
        """Raise the first error that is not just an effect of another server's dump."""
        skipped = []
        for message, following in zip(self._messages, [*self._messages[1:], None], strict=False):
            text = message["text"]
            if message["level"] == "STATEMENT" or (message["level"] == "WARNING" and _NEEDS_TRANSACTION not in text):
                continue
            statement = following["text"] if following is not None and following["level"] == "STATEMENT" else ""
            if any(re.match(error, text) and re.match(cause, statement) for error, cause in _OF_ANOTHER_SERVER):
                if statement:
                    skipped.append(f"{self._locate(message)}{text}")
                continue
            if skipped and text.startswith("current transaction is aborted"):
                raise ServerError(f"{purpose} failed: {skipped[-1]}; {_NOT_SKIPPED}")
            if "subtransaction" in text:
                raise SavepointError(f"{purpose} failed: {self._locate(message)}{text}")
            if statement == _UNCOMMITTED:
                raise ServerError(f"{purpose} failed: its transaction was not committed: end it with COMMIT")
            if "invalid byte sequence" in text:
                text += "; save the file as UTF-8, or begin it with a line such as SET client_encoding = 'WIN1252';"
            raise ServerError(f"{purpose} failed: {self._locate(message)}{text}")
        if skipped and self._has_rolled_back:
            raise ServerError(f"{purpose} failed: {skipped[-1]}; {_NOT_SKIPPED}")

    def _locate(self, message: re.Match[str]) -> str:
        if message["line"] is None:
            return ""
        if f"--file={message['file']}" in self.command.args:
            return f"line {message['line']}: "
        return f"{message['file']}, line {message['line']}: "
