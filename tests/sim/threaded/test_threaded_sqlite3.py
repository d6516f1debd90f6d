"""The standard `sqlite3` module works on the simulated disk, in threaded hosts and in trio hosts."""

import ast
import asyncio
import gc
import os
import signal
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
import weakref
from contextlib import closing
from functools import partial
from pathlib import Path
from sqlite3 import connect

import pytest
import trio
from sim_worlds import at_boundary, open_world

from killpoint.sim.faults import DiskFull, FsyncError, SlowDisk
from killpoint.sim.sqlite import library, native_vfs


def start(target, *args):
    thread = threading.Thread(target=target, args=args)
    thread.start()
    return thread


def create(path="/a.db", journal="delete", **options):
    database = connect(path, isolation_level=None, **options)
    database.executescript(f"pragma journal_mode = {journal}; pragma synchronous = extra; create table if not exists t (x)")
    return database


def values(database):
    return [x for (x,) in database.execute("select x from t")]


def note(host, **facts):
    host.observe(**{name: repr(value) for name, value in facts.items()})  # `observe` rejects lists


def observe(world, seconds=10.0):
    """Advance the world, require that no host crashed, and return the observations of n1."""
    world.advance(seconds)
    assert [event.detail for event in world.event_log.trace if event.kind == "crash"] == []
    return {name: ast.literal_eval(text) for name, text in world.machines["n1"].observed.items()}


def run(*programs):
    with open_world(*programs, trace=True) as world:
        return observe(world)


def test_each_way_to_name_a_database_leads_to_the_simulated_disk(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def main(host):
        os.mkdir("/data")
        os.chdir("/data")
        for name in ("a b?#%é.db", Path("path.db"), b"bytes.db"):
            sqlite3.dbapi2.connect(name).execute("create table t (x)")
        create("file:uri%20.db?mode=rwc&vfs=unix#end", uri=True).execute("insert into t values (1)")
        with pytest.raises(sqlite3.OperationalError, match="readonly"):
            connect("file:///data/uri .db?mode=ro", uri=True).execute("insert into t values (2)")
        with pytest.raises(sqlite3.OperationalError, match="unable to open"):
            connect("/missing/a.db")
        memory = connect(":memory:")
        memory.executescript("attach 'uri .db' as u; attach 'new.db' as n; begin; create table n.c as select * from t; delete from t; end")
        memory.execute("vacuum n into 'copy.db'")
        note(host, names=sorted(os.listdir()), copied=connect("copy.db").execute("select * from c").fetchall())

    assert run(main) == {"names": ["a b?#%é.db", "bytes.db", "copy.db", "new.db", "path.db", "uri .db"], "copied": [(1,)]}
    assert list(tmp_path.iterdir()) == []


def test_temporary_files_are_on_the_simulated_disk_and_have_no_name():
    def main(host):
        database = connect("")
        database.executescript("pragma cache_size = 1; create table t (x); insert into t values (zeroblob(100000))")
        note(host, size=len(values(database)[0]), left=os.listdir(tempfile.gettempdir()))

    with open_world(main, trace=True) as world:
        assert observe(world) == {"size": 100000, "left": []}
        assert any("tmp/sqlite-" in str(event.detail) for event in world.event_log.trace)


def test_subclasses_rows_blobs_and_errors_of_the_program_work():
    class Mine(sqlite3.Connection):
        def __init__(self, *args, **kwargs):
            sqlite3.Connection.__init__(self, *args, **kwargs)
            self.row_factory = sqlite3.Row

    class Doubling(sqlite3.Cursor):
        def fetchone(self):
            return super().fetchone()["x"] * 2

    def main(host):
        database = create(factory=Mine)
        database.execute("insert into t values (zeroblob(2))")
        with database.blobopen("t", "x", 1) as blob:
            blob[:] = b"ab"
        assert (isinstance(database, Mine), isinstance(blob, sqlite3.Blob)) == (True, True)
        with pytest.raises(ZeroDivisionError):  # the cursor is freed, and the file unlocked, while the exception propagates
            [database.execute("select * from t, sqlite_master"), 1 / 0]
        create().execute("create table unlocked (x)")
        note(host, x=database.cursor(Doubling).execute("select x from t").fetchone())

    assert run(main) == {"x": b"abab"}


@pytest.mark.parametrize(
    "options", [{"database": "file:a?cache=shared"}, {"database": "file:a?vfs=memdb"}, {"database": "a", "factory": lambda *_, **__: None}]
)
def test_unsupported_options_are_refused(options):
    def main(host):
        with pytest.raises(sqlite3.NotSupportedError, match="simulated host"):
            connect(**options, uri=True)
        note(host, refused=True)

    assert run(main) == {"refused": True}


def test_hosts_have_their_own_shared_memory_databases_and_clocks():
    seen = []

    def main(host):
        first, second = (create("file:m?mode=memory&cache=shared", uri=True) for _ in range(2))
        first.execute("insert into t values (?)", (host.name,))
        time.sleep(3)
        seen.append((values(second), second.execute("select cast(strftime('%s') as int)").fetchone()[0] - int(time.time())))

    run(main, main)
    assert sorted(seen) == [(["n1"], 0), (["n2"], 0)]


@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_a_busy_timeout_passes_in_virtual_time(carrier, journal):
    def main(host):
        def write(timeout):
            began, outcome = time.monotonic(), "ok"
            try:
                connect("/a.db", timeout=timeout, isolation_level=None).execute("insert into t values (1)")
            except sqlite3.OperationalError as error:
                outcome = str(error)
            note(host, **{outcome: round(time.monotonic() - began)})

        database = create(journal=journal)
        database.execute("begin immediate")
        start(write, 1), start(write, 60)
        time.sleep(4)
        database.commit()

    assert run(main) == {"database is locked": 1, "ok": 4}


def test_a_backup_waits_for_a_lock_in_virtual_time(carrier):
    def main(host):
        holder, source, target = create(check_same_thread=False), create(timeout=0), connect("/copy.db")
        holder.executescript("begin exclusive; insert into t values (1)")
        threading.Timer(5, holder.commit).start()
        source.backup(target)
        note(host, copied=values(target))

    assert run(main) == {"copied": [1]}


def test_check_same_thread_compares_simulated_threads(carrier):
    def main(host):
        def use():
            for call in (database.cursor, database.commit, database.close, cursor.fetchall):
                with pytest.raises(sqlite3.ProgrammingError, match="same thread"):
                    call()
            note(host, refused=True)

        database = create()
        cursor = database.execute("select 1")
        start(use).join()
        note(host, rows=cursor.fetchall())

    assert run(main) == {"refused": True, "rows": [(1,)]}


def test_threads_take_turns_on_a_shared_connection_while_syncs_are_slow(carrier):
    def main(host):
        database = create(check_same_thread=False)
        database.execute("insert into t values (0)")
        cursor = database.execute("select * from t, sqlite_master union all select *, 1, 1, 1, 1, 1 from t")
        time.sleep(2)
        began = time.monotonic()
        writers = [start(database.execute, "insert into t values (?)", (number,)) for number in (1, 2, 3)]
        del cursor  # while a writer is inside SQLite
        for writer in writers:
            writer.join()
        note(host, rows=sorted(values(database)), slow=time.monotonic() - began > 0.9)

    with open_world(main, trace=True) as world:
        world.advance(1.0)
        SlowDisk(target="n1", seconds=0.1).strike(world)
        assert observe(world) == {"rows": [0, 1, 2, 3], "slow": True}


def test_a_signal_handler_runs_after_sqlite_returns(carrier):
    def main(host):
        holder, database = create(), create(timeout=3)
        holder.execute("begin exclusive")
        began = time.monotonic()
        signal.signal(signal.SIGALRM, lambda *_: database.close() or note(host, after=round(time.monotonic() - began)))
        signal.alarm(1)
        with pytest.raises(sqlite3.OperationalError, match="locked"):
            values(database)

    assert run(main) == {"after": 3}


@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_a_kill_inside_sqlite_runs_no_cleanup_and_the_next_process_recovers(carrier, journal, capfd):
    seen, kept = [], []
    earlier = set(native_vfs._handles)

    def main(host):
        database = create(journal=journal, check_same_thread=False)
        if kept:
            with pytest.raises(sqlite3.ProgrammingError, match="has ended"):
                values(kept[0])
            note(host, rows=values(database), check=database.execute("pragma integrity_check").fetchone())
            return
        kept.append(database)
        database.execute("insert into t values (1)")
        time.sleep(2)
        try:
            database.execute("insert into t values (zeroblob(30000))")
        finally:
            seen.append("finally")
            database.close()

    with open_world(main, trace=True) as world:
        machine = world.machines["n1"]
        world.advance(1.0)
        at_boundary(world, "n1", "disk:write", partial(world.kill, machine), ordinal=12)
        world.advance(2.0)
        assert not machine.alive
        world.restart(machine)
        assert (observe(world), seen) == ({"rows": [1], "check": ("ok",)}, [])
    reference = weakref.ref(world)
    del world, machine
    kept.clear()
    gc.collect()
    assert (reference(), set(native_vfs._handles) - earlier, capfd.readouterr().err) == (None, set(), "")


@pytest.mark.parametrize(("fault", "message"), [(DiskFull, "disk is full"), (FsyncError, "disk I/O error")])
def test_a_disk_fault_is_an_operational_error(fault, message):
    def main(host):
        database = create()
        time.sleep(2)
        with pytest.raises(sqlite3.OperationalError, match=message):
            database.execute("insert into t values (zeroblob(30000))")
        note(host, rows=values(database))

    with open_world(main, trace=True) as world:
        world.advance(1.0)
        fault(target="n1").strike(world)
        assert observe(world) == {"rows": []}


def test_a_trio_host_uses_sqlite_in_its_loop_and_in_threads():
    async def main(host):
        database = create(journal="wal")
        with pytest.raises(sqlite3.ProgrammingError, match="same thread"):
            await trio.to_thread.run_sync(values, database)
        database.executescript("begin immediate; insert into t values (1)")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.to_thread.run_sync, lambda: create(journal="wal").execute("insert into t values (2)"))
            await trio.sleep(2)
            database.commit()
        note(host, rows=values(database))

    assert run(main) == {"rows": [1, 2]}


def test_sqlalchemy_aiosqlite_and_diskcache_work():
    sqlalchemy, aiosqlite, diskcache = map(pytest.importorskip, ("sqlalchemy", "aiosqlite", "diskcache"))

    async def read():
        async with aiosqlite.connect("/a.db") as database:
            return await database.execute_fetchall("select x from t")

    def main(host):
        with sqlalchemy.create_engine("sqlite:////a.db").begin() as connection:
            connection.exec_driver_sql("create table t as select 7 as x")
        start(diskcache.Cache("/cache").set, "rows", asyncio.run(read())).join()
        note(host, rows=diskcache.Cache("/cache")["rows"])

    assert run(main) == {"rows": [(7,)]}


def test_other_users_of_sqlite_do_not_change_a_run():
    def main(host):
        database = create(journal="wal")
        time.sleep(2)
        note(host, random=database.execute("select random()").fetchone())

    def play(queries, seed=0):
        with open_world(main, trace=True, seed=seed) as world, closing(connect(":memory:")) as real:
            world.advance(1.0)
            for _ in range(queries):
                real.execute("select random()")
            return observe(world), world.event_log.digest.hexdigest()

    assert play(0) == play(3)
    assert play(0)[0] != play(0, seed=1)[0]


SCRIPT = """
import sys
sys.modules["apsw"] = None
from killpoint.sim.world import World
if sys.argv[1] == "real":
    from killpoint.sim.sqlite import library
    library._find_functions = library._find_hidden_functions
kept = []
def main(host):
    import sqlite3
    database = sqlite3.connect("/a.db")
    database.executescript("pragma journal_mode = wal; create table t (x); insert into t values (random()), (random())")
    kept.append(database.execute("select * from t"))
    print(kept[0].fetchone(), file=OUT)
OUT = sys.stdout
world = World({"n1": main})
world.boot()
world.advance(1.0)
print(world.event_log.digest.hexdigest())
"""

needs_extensions = pytest.mark.skipif(not hasattr(sqlite3.Connection, "load_extension"), reason="this Python cannot load extensions")


@pytest.mark.medium
@needs_extensions
def test_processes_agree_without_apsw_with_either_carrier_and_with_hidden_symbols():
    def play(carrier):
        environment = os.environ | {"KILLPOINT_THREADS": carrier}
        done = subprocess.run([sys.executable, "-c", SCRIPT, carrier], env=environment, capture_output=True, text=True, check=True)
        return done.stdout.splitlines(), done.stderr

    lines, errors = play("greenlet")
    assert (len(lines), errors) == (2, "")
    assert play("real") == (lines, "")


@needs_extensions
def test_hidden_functions_are_the_exported_ones():
    assert library._find_hidden_functions() == library._find_functions()


@needs_extensions
@pytest.mark.parametrize("address", [0, 8, id(None)], ids=["null", "unmapped", "another object"])
def test_an_unknown_layout_is_reported_in_one_sentence(address, monkeypatch):
    monkeypatch.setattr(library, "_find_functions", library._find_hidden_functions)
    monkeypatch.setattr(library, "_read_pointer", lambda _: address)
    monkeypatch.setattr(native_vfs, "load", library.load.__wrapped__)

    def main(host):
        with pytest.raises(sqlite3.NotSupportedError, match=r"on this build of Python, because .* unknown layout"):
            connect("/a.db")
        note(host, refused=True)

    assert run(main) == {"refused": True}
