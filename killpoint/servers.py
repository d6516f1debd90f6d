"""Real PostgreSQL, PgBouncer, Redis and Sentinel servers as hosts, in virtual time.

Put the programs into a scenario's `hosts` or `outsiders`.  Creating one starts nothing, so a scenario can be imported without the server.

Example:
    >>> hosts = {"db": postgres("CREATE TABLE item (n int)"), "cache": redis(appendonly=True)}
    >>> hosts["db"].port, hosts["cache"].port
    (5432, 6379)
"""

from .sim.servers import ServerError, ServerProgram, Setting
from .sim.servers.pgbouncer import PgBouncer
from .sim.servers.postgres import Postgres, Schema
from .sim.servers.redis import Redis, Sentinel

__all__ = ["ServerError", "pgbouncer", "postgres", "redis", "sentinel"]


def postgres(schema: Schema = "", *, port: int = 5432, replica_of: str | None = None, **settings: Setting) -> ServerProgram:
    """Return a host program that runs PostgreSQL.  Clients may use any user, password and database name.

    Args:
        schema: The content with which every run starts: SQL, the `Path` of an SQL file, a function that gets the database's URL, or a
            `killpoint.app` such as a migration command.  It is applied once per process.
        port: The simulated TCP port.
        replica_of: The host whose hot standby this is.  It starts with that host's data and settings.  `pg_promote()` promotes it.
        **settings: Values for postgresql.conf, such as `synchronous_commit="off"`.

    Returns:
        The program.  A run raises `ServerError` if PostgreSQL is not installed or the schema fails.

    Raises:
        ValueError: A setting would take the server out of the simulation.
    """
    return Postgres(schema, port, settings, replica_of)


def redis(*, port: int = 6379, replica_of: str | None = None, **settings: Setting) -> ServerProgram:
    """Return a host program that runs Redis or Valkey.  Clients may use any password, unless `requirepass` is set.

    Args:
        port: The simulated TCP port.
        replica_of: The host that this one replicates at the start.
        **settings: Values for redis.conf, with `_` for `-`, such as `appendonly=True` or `maxmemory_policy="allkeys-lru"`.

    Returns:
        The program.  A run raises `ServerError` if neither server is installed.

    Raises:
        ValueError: A setting would take the server out of the simulation.
    """
    return Redis(port, settings, replica_of)


def sentinel(primary: str, *, service: str = "mymaster", quorum: int = 2, port: int = 26379, **settings: Setting) -> ServerProgram:
    """Return a host program that runs Redis Sentinel.  Give the same program to several hosts.

    Args:
        primary: The host with `servers.redis` that is the primary at the start.
        service: The name under which clients ask for the primary.
        quorum: The number of Sentinels that must agree that the primary is down.
        port: The simulated TCP port.
        **settings: The options of the service, with `_` for `-`, such as `down_after_milliseconds=1000` or `failover_timeout=2000`.

    Returns:
        The program.  A run raises `ServerError` if Redis is not installed, or `primary` is not such a host.
    """
    return Sentinel(primary, service, quorum, port, settings)


def pgbouncer(database: str, *, port: int = 6432, **settings: Setting) -> ServerProgram:
    """Return a host program that runs PgBouncer.  Each client reaches the database under its own user and database name.

    Args:
        database: The host with `servers.postgres`.
        port: The simulated TCP port.
        **settings: Values for the `[pgbouncer]` section, such as `pool_mode="transaction"`.

    Returns:
        The program.  A run raises `ServerError` if PgBouncer is not installed, or `database` is not such a host.

    Raises:
        ValueError: A setting would take the server out of the simulation.
    """
    return PgBouncer(database, port, settings)
