"""The promises of `statehoused`, tested on the program as it is shipped.

killpoint explore examples/bundled/statehouse_daemon.py:Daemon --examples 50        # passes, like Sqlite
killpoint explore examples/bundled/statehouse_daemon.py:Backups --examples 50       # passes, like SqliteBackups
killpoint explore examples/bundled/statehouse_daemon.py:Trimmed --examples 50       # passes, like SqliteTrimmed
killpoint explore examples/bundled/statehouse_daemon.py:Supervised --examples 10    # passes
killpoint explore examples/bundled/statehouse_daemon.py:Unsynced --examples 50      # fails
killpoint explore examples/bundled/statehouse_daemon.py:PartialBackups --examples 50    # fails
"""

from collections.abc import Iterator
from contextlib import contextmanager

import trio

from killpoint import Client, Failed, Scenario, Unknown, any_key, app, faults, operation, set_up, unique
from killpoint.model.statehouse.client import Statehouse, StatehouseError, TransactionError
from killpoint.properties import Durable, KeyValue, Linearizable, NoDuplicates, Operation, Progress

MAIN = "killpoint.model.statehouse.daemon:main"
STATEHOUSED = "statehouse_install.py"
LOG = {"STATEHOUSE_LISTEN_ADDR": "0.0.0.0:50051", "STATEHOUSE_DATA_DIR": "data", "STATEHOUSE_SNAPSHOT_INTERVAL": "5"}
SQLITE = LOG | {"STATEHOUSE_STORAGE": "sqlite"}
RETAINED = 2
RETENTION = {"STATEHOUSE_RETAIN_COMMITS": str(RETAINED), "STATEHOUSE_SNAPSHOT_INTERVAL": "2"}
AGENT = "agent"

CRASHES = faults.kills() | faults.power_losses() | faults.graceful_stops()
NETWORK = faults.partitions() | faults.connections()


@contextmanager
def connect(client: Client) -> Iterator[Statehouse]:
    """Yield the client's connection, and turn its errors into the outcomes that the manual gives them."""
    try:
        yield client.memory.setdefault("db", Statehouse("db:50051", timeout=3, patience=1))
    except TransactionError as error:
        raise Failed(str(error)) from error
    except StatehouseError as error:
        raise Unknown(str(error)) from error


class Daemon(Scenario):
    """Commits are atomic, linearizable, durable and applied once. The daemon never ends by itself, and works again after the faults."""

    hosts = {"db": app(STATEHOUSED, env=LOG)}
    tolerates = 1
    faults = CRASHES | NETWORK | faults.full_disks()
    properties = [Linearizable(KeyValue(), functions=frozenset({"put", "get"})), Durable("put", "replay"), NoDuplicates("replay")]
    liveness = [Progress()]

    @set_up(timeout=1)
    async def await_first_start(self, client: Client) -> None:
        """Let `--init` create the store, for which it needs free space. `Backups` has first starts under faults."""
        async with Statehouse("db:50051") as db:
            await db.health()

    @operation(key=any_key, value=unique, timeout=5, weight=4)
    async def put(self, client: Client, key: str, value: int) -> None:
        with connect(client) as db:
            async with db.begin_transaction(staged=client.random.choice([True, False])) as tx:
                for copy in "ab":
                    await tx.write(AGENT, f"{key}/{copy}", {"key": key, "value": value})

    @operation(key=any_key, timeout=5, weight=2)
    async def get(self, client: Client, key: str) -> int | None:
        with connect(client) as db:
            values = [record.value["value"] for record in await db.scan_prefix(AGENT, f"{key}/")]
        assert values == values[:1] * 2, f"a part of a transaction is visible: {values}"
        return int(values[0]) if values else None

    @operation(final=True, timeout=5, weight=1)
    async def replay(self, client: Client) -> list[tuple[str, int]]:
        return await read_commits(client)


async def read_commits(client: Client) -> list[tuple[str, int]]:
    """Return the key and value of every commit, in order."""
    with connect(client) as db:
        events = [event async for event in db.replay(AGENT)]
    return check_commits(events, 1)


def check_commits(events: list, start: int) -> list[tuple[str, int]]:
    """Check that the events are whole commits from number `start` on, and return the key and value of each."""
    commits = []
    for number, event in enumerate(events, start):
        values = [change.value for change in event.operations]
        assert event.commit_ts == number, f"commit {number} is missing"
        assert values == values[:1] * 2, f"a part of a transaction is stored: {values}"
        commits.append((values[0]["key"], int(values[0]["value"])))
    return commits


class Sqlite(Daemon):
    hosts = {"db": app(STATEHOUSED, env=SQLITE)}


class Trimmed(Daemon):
    """Retention loses no current record and none of the last commits."""

    hosts = {"db": app(STATEHOUSED, env=LOG | RETENTION, restart="on-failure")}
    faults = Daemon.faults | faults.fsync_errors()
    properties = [Linearizable(KeyValue(), functions=frozenset({"put", "get"})), NoDuplicates("replay")]

    @operation(final=True, timeout=5, weight=1)
    async def replay(self, client: Client) -> list[tuple[str, int]]:
        with connect(client) as db:
            before = await find_last_commit(db)
            start = max(before - RETAINED, 0) + 1
            try:
                events = [event async for event in db.replay(AGENT, start_ts=start)]
            except StatehouseError as error:
                if "trimmed" in str(error):
                    assert await find_last_commit(db) > before, f"commit {start} is trimmed, though it is among the last {RETAINED}"
                raise
        assert start + len(events) > before, f"the history ends before commit {before}"
        return check_commits(events, start)


async def find_last_commit(db: Statehouse) -> int:
    return max((record.commit_ts for record in await db.scan_prefix(AGENT, "")), default=0)


class SqliteTrimmed(Trimmed):
    hosts = {"db": app(STATEHOUSED, env=SQLITE | RETENTION, restart="on-failure")}


class Supervised(Daemon):
    """The supervisor replaces a killed daemon. Both are real processes."""

    hosts = {"db": app(MAIN, args=["--supervise", "--restart-sec", "0.1"], env=LOG, process=True, prepare=[MAIN, "--init"])}
    faults = CRASHES | NETWORK | faults.child_kills()


def select_saved(call: Operation) -> tuple | None:
    return call.result if call.function == "back_up" else None


class Backups(Daemon):
    """A lost disk loses no commit that was visible before a backup, and the restored history has no gap."""

    hosts = {"db": app("statehouse_machine.py", env=LOG)}
    outsiders = {"vault": app("statehouse_machine.py", args=["vault"])}
    faults = Daemon.faults | faults.disk_losses()
    properties = [Durable(select_saved, "replay"), NoDuplicates("replay")]
    calm = 10.0

    @operation(timeout=10, weight=1)
    async def back_up(self, client: Client) -> list[tuple[str, int]]:
        try:
            # The connection ends with the machine, so the backup is of the same disk as the commits.
            async with await trio.open_tcp_stream("db", 2222) as console:
                if await console.receive_some() != b">":
                    raise Unknown("the console is closed")
                commits = await read_commits(client)
                await console.send_all(b"b")
                if await console.receive_some() != b".":
                    raise Unknown("the backup did not finish")
        except (OSError, trio.BrokenResourceError) as error:
            raise Unknown("the console does not answer") from error
        return commits


class SqliteBackups(Backups):
    hosts = {"db": app("statehouse_machine.py", env=SQLITE)}


class Unsynced(Daemon):
    """Without syncs, a power loss loses acknowledged commits."""

    hosts = {"db": app(STATEHOUSED, env=LOG | {"STATEHOUSE_FSYNC_ON_COMMIT": "0"})}


class PartialBackups(Backups):
    """Snapshots and archives alone are not a backup."""

    hosts = {"db": app("statehouse_machine.py", env=LOG | {"BACKUP_FILES": "[sh]*/*"})}
