"""Read the keys and rows that the servers of a finished run hold."""

import json
import re
import socket
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from ..processes.errors import ServerError
from .postgres import Postgres
from .postgres_protocol import run_sql
from .redis import Redis, Sentinel
from .redis_protocol import encode_command

if TYPE_CHECKING:
    from ..world import World

__all__ = ["Container", "read_contents"]

_PATIENCE = 30.0
"""The virtual seconds that reading may take."""

_DUMP = b"""
local readers = {
    string = {'GET'}, list = {'LRANGE', 0, -1}, set = {'SMEMBERS'}, zset = {'ZRANGE', 0, -1}, hash = {'HGETALL'},
    stream = {'XRANGE', '-', '+'},
}
local found, database = {}, 0
while redis.pcall('SELECT', database).ok do
    for _, key in ipairs(redis.call('KEYS', '*')) do
        local kind = redis.pcall('TYPE', key).ok
        local reader = readers[kind]
        if reader then
            table.insert(found, {database, kind, key, redis.call(reader[1], key, unpack(reader, 2))})
        end
    end
    database = database + 1
end
return cjson.encode(found)
"""
_DATABASES = "SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate ORDER BY 1"
_TABLES = """
SELECT oid::regclass::text FROM pg_class
WHERE relkind = 'r' AND relpersistence <> 't' AND relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema')
ORDER BY 1
"""
_BYTEA = re.compile(rb"\\\\x((?:[0-9a-f]{2})+)")


class Container(NamedTuple):
    """A table or a key, with its data as text.  `kind` is `table` or a type of Redis, and `database` is "" for the default one."""

    host: str
    database: str
    kind: str
    name: str
    text: str


def read_contents(world: World) -> list[Container]:
    """Return the committed data of all servers, without that of a server or table that cannot be read.

    The reader replaces the program of the first client, so the world is of no further use.  Cost: linear in the data.
    """
    found: list[Container] = []

    def read_all(_host: object) -> None:
        for name, machine in world.machines.items():
            with suppress(OSError, ServerError):
                if isinstance(machine.program, Postgres):
                    found.extend(_read_postgres(name, machine.program.port))
                elif isinstance(machine.program, Redis) and not isinstance(machine.program, Sentinel):
                    found.extend(_read_redis(name, machine.program))

    reader = world.machines[world.clients[0]]
    with world.drive:
        world.kill(reader)
        reader.program = read_all
        world.restart(reader)
        world.continue_without_noise()
    world.run_until(lambda: not reader.alive, within=_PATIENCE)
    return sorted(found)


def _read_postgres(host: str, port: int) -> Iterator[Container]:
    for (database,) in run_sql(host, port, _DATABASES):
        label = "" if database == b"postgres" else database.decode()
        for (table,) in run_sql(host, port, _TABLES, database):
            query = f"SET lock_timeout = 100; SELECT to_jsonb(t.*) FROM ONLY {table.decode()} t"  # noqa: S608  # the server has quoted it
            try:
                rows = run_sql(host, port, query, database)
            except ServerError:
                continue
            data = _BYTEA.sub(lambda match: bytes.fromhex(match[1].decode()), b" ".join(row for (row,) in rows))
            yield Container(host, label, "table", table.decode(), data.decode(errors="replace"))


def _read_redis(host: str, program: Redis) -> Iterator[Container]:
    login = [b"AUTH", program.settings.get("requirepass", "any").encode()]
    with socket.create_connection((host, program.port)) as connection, connection.makefile("rb") as output:
        connection.sendall(encode_command(login) + encode_command([b"EVAL", _DUMP, b"0"]))
        output.readline()
        if not output.readline().startswith(b"$"):
            return
        keys = json.loads(output.readline().decode(errors="replace"))
    for database, kind, key, value in keys:
        yield Container(host, str(database or ""), kind, key, _join([key, value]))


def _join(value: object) -> str:
    return " ".join(map(_join, value)) if isinstance(value, list) else str(value)
