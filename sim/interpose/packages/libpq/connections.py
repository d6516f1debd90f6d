"""The calls with which the compiled drivers open, use, lock and free libpq's connections.

A connection can outlive its process, for example in a global of a module that hosts share.  Its descriptor may then be the number of
another process's socket.  So only the incarnation that has opened a connection may use it or close it.
"""

import ctypes

from ....engines.refused_calls import note_refusal
from ...process import mutexes
from .hooks import Call, Simulated
from .state import resources_of

__all__ = ["FUNCTIONS", "PSYCOPG2"]

_FOREIGN = (
    "this connection was opened at import, by another host or by an earlier start, so keep connections and pools out of the globals "
    "of shared modules: open them in the program, keep them in `client.memory`, or run the program through `killpoint.app`"
)
_REPLICATION = "psycopg2's replication cursor does not work in a simulated host: read the changes with pg_logical_slot_get_changes"


def _open(call: Call, *arguments: int) -> int:
    connection = call.call_real(*arguments)
    resources_of(call.machine).connections.add(connection)
    return connection


def _finish(call: Call, connection: int) -> int | None:
    """Free a connection.  A connection of another process is leaked, because freeing it would write to its descriptor."""
    connections = resources_of(call.machine).connections
    if call.machine.alive and connection not in connections:
        return 0
    connections.discard(connection)
    return None


def _check_owner(call: Call, connection: int) -> None:
    if connection and connection not in resources_of(call.machine).connections:
        call.report_escape(_FOREIGN)


def _check_command(call: Call, connection: int, command: int) -> None:
    """Refuse streaming replication.  psycopg2 would put the descriptor into an `fd_set`, which is too small for a simulated one."""
    _check_owner(call, connection)
    if command and ctypes.string_at(command).lstrip()[:17].upper() == b"START_REPLICATION":
        raise note_refusal(RuntimeError(_REPLICATION), "start_replication")


def _create_lock(call: Call, mutex: int) -> None:
    if call.machine.alive:
        resources_of(call.machine).locks[mutex] = mutexes.create_lock(call.machine)


def _destroy_lock(call: Call, mutex: int) -> None:
    resources_of(call.machine).locks.pop(mutex, None)


def _lock(call: Call, mutex: int) -> int:
    """Take a simulated lock and not the real mutex.  psycopg2 holds it while it waits, so a second thread would block the world."""
    lock = resources_of(call.machine).locks.get(mutex)
    if lock is not None:
        lock.acquire()
    return 0


def _unlock(call: Call, mutex: int) -> int:
    lock = resources_of(call.machine).locks.get(mutex)
    if call.machine.alive and lock is not None and lock.locked():
        lock.release()
    return 0


_OPENING = ("PQconnectdb", "PQconnectdbParams", "PQconnectStart", "PQconnectStartParams")
_USING = (
    *("PQexec", "PQexecParams", "PQexecPrepared", "PQprepare", "PQconsumeInput"),
    *("PQsendQuery", "PQsendQueryParams", "PQsendQueryPrepared", "PQsendPrepare"),
)

FUNCTIONS = {
    **dict.fromkeys(_OPENING, Simulated(_open, "ppp", failure=0, always=True)),
    **dict.fromkeys(_USING, Simulated(_check_owner, "p", failure=0)),
    "PQfinish": Simulated(_finish, "p", always=True),
}
"""The functions of libpq that both drivers import."""

PSYCOPG2 = {
    **dict.fromkeys(("PQexec", "PQsendQuery"), Simulated(_check_command, "pp", failure=0)),
    "pthread_mutex_init": Simulated(_create_lock, "p", always=True),
    "pthread_mutex_destroy": Simulated(_destroy_lock, "p", always=True),
    "pthread_mutex_lock": Simulated(_lock, "p"),
    "pthread_mutex_unlock": Simulated(_unlock, "p", always=True),
}
"""The additional functions of psycopg2."""
