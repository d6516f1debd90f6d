"""Real PostgreSQL and Redis servers as hosts, in virtual time.

Put the programs into a scenario's `hosts` or `outsiders`.  Creating one starts nothing, so a scenario can be imported without the server.

Example:
    >>> hosts = {"db": postgres("CREATE TABLE item (n int)"), "cache": redis(appendonly=True)}
    >>> hosts["db"].port, hosts["cache"].port
    (5432, 6379)
"""

from __future__ import annotations

from .sim.servers import ServerError, ServerProgram
from .sim.servers.postgres import Postgres, Schema
from .sim.servers.program import Setting
from .sim.servers.redis import Redis

__all__ = ["ServerError", "postgres", "redis"]


def postgres(schema: Schema = "", *, port: int = 5432, **settings: Setting) -> ServerProgram:
    """Return a host program that runs PostgreSQL.  Clients may use any user, password and database name.

    Args:
        schema: The content with which every run starts: SQL, the `Path` of an SQL file, a function that gets the database's URL, or a
            `killpoint.app` such as a migration command.  It is applied once per process.
        port: The simulated TCP port.
        **settings: Values for postgresql.conf, such as `synchronous_commit="off"`.

    Returns:
        The program.  A run raises `ServerError` if PostgreSQL is not installed or the schema fails.

    Raises:
        ValueError: A setting would take the server out of the simulation.
    """
    return Postgres(schema, port, settings)


def redis(*, port: int = 6379, **settings: Setting) -> ServerProgram:
    """Return a host program that runs Redis or Valkey.  Clients may use any password, unless `requirepass` is set.

    Args:
        port: The simulated TCP port.
        **settings: Values for redis.conf, with `_` for `-`, such as `appendonly=True` or `maxmemory_policy="allkeys-lru"`.

    Returns:
        The program.  A run raises `ServerError` if neither server is installed.

    Raises:
        ValueError: A setting would take the server out of the simulation.
    """
    return Redis(port, settings)
