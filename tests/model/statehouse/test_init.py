"""Only `statehoused --init` creates a store, so that a lost directory is never served as an empty one."""

import shutil
import time
from itertools import count

import pytest
import trio
from crashing_engines import commit, look, with_settings
from daemons import Daemon

from killpoint.model.statehouse.daemon import _init, main
from killpoint.model.statehouse.engine import DirectoryError, Engine, Settings
from killpoint.sim.injecting.targeting import ArmedFault
from killpoint.sim.noise import NoiseSource
from killpoint.sim.schedule import Noise
from killpoint.sim.world import World

KINDS = ["log", "sqlite"]


@pytest.fixture(params=KINDS)
def storage(request, monkeypatch):
    monkeypatch.setenv("STATEHOUSE_STORAGE", request.param)
    return request.param


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.setenv("STATEHOUSE_DATA_DIR", str(tmp_path / "disk" / "data"))
    monkeypatch.setenv("STATEHOUSE_LISTEN_ADDR", "no address")  # a daemon that wrongly starts then exits, with another error
    return tmp_path / "disk" / "data"


def commit_next(data, storage):
    """Open an existing store, and return the number of one more commit."""

    async def act():
        engine = await Engine.open(Settings(data_dir=str(data), storage=storage), log=lambda _: None)
        try:
            return await commit(engine, 1)
        finally:
            await engine.close()

    return trio.run(act)


def read_tree(folder):
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


def remove_directory(data):
    shutil.rmtree(data.parent)


def mount_new_disk(data):
    shutil.rmtree(data)
    (data / "lost+found").mkdir(parents=True)


def remove_files(data):
    for path in list(data.rglob("*")):
        if path.is_file():
            path.unlink()


def empty_directory(data):
    shutil.rmtree(data)
    data.mkdir()


@pytest.mark.parametrize("lose", [remove_directory, empty_directory, mount_new_disk, remove_files])
def test_a_lost_store_is_refused_until_init(tmp_path, data, storage, lose, capsys):
    assert main(["--init"]) == 0
    assert commit_next(data, storage) == 1
    lose(data)
    before = read_tree(tmp_path)
    capsys.readouterr()
    assert main([]) == 3
    (complaint,) = capsys.readouterr().err.splitlines()
    assert f"{data} has no store" in complaint
    assert "statehoused --init" in complaint
    assert read_tree(tmp_path) == before
    assert main(["--init"]) == 0
    assert commit_next(data, storage) == 1


def test_an_empty_database_is_not_a_store(data):
    data.mkdir(parents=True)
    (data / "statehouse.db").touch()
    with pytest.raises(DirectoryError, match="has no store"):
        commit_next(data, "sqlite")


@pytest.mark.parametrize("other", KINDS)
def test_init_leaves_a_store_unchanged(data, storage, other, monkeypatch, capsys):
    assert main(["--init"]) == 0
    commit_next(data, storage)
    before = read_tree(data)
    monkeypatch.setenv("STATEHOUSE_STORAGE", other)
    assert main(["--init"]) == 3
    assert "has a store already" in capsys.readouterr().err
    assert read_tree(data) == before


def test_init_refuses_the_remains_of_a_store(data, storage, capsys):
    assert main(["--init"]) == 0
    commit_next(data, storage)
    for path in [*data.glob("events/*"), *data.glob("statehouse.db*")]:
        path.unlink()
    assert main(["--init"]) == 3
    assert "restore the directory from a copy" in capsys.readouterr().err
    with pytest.raises(Exception, match="restore"):
        commit_next(data, storage)


def test_init_refuses_unusable_settings(data, monkeypatch, capsys):
    data.mkdir(parents=True)
    (data / "notes").write_text("mine")
    assert main(["--init"]) == 3
    assert "another program" in capsys.readouterr().err
    assert main(["--init", "--supervise"]) == 3
    monkeypatch.setenv("STATEHOUSE_USE_MEMORY", "1")
    assert main(["--init"]) == 3
    assert "keeps nothing on disk" in capsys.readouterr().err
    assert [path.name for path in data.iterdir()] == ["notes"]


@pytest.mark.slow
def test_a_supervisor_exits_without_a_store(tmp_path):
    running = Daemon(tmp_path / "data", ["--supervise"])
    with running.process:
        try:
            assert running.end(None) == 3
        finally:
            running.process.kill()
    assert "has no store" in running.said[0]
    assert list(tmp_path.iterdir()) == []


def crash_init(settings, operation, keep):
    """Crash at a disk operation of `--init`, or else after it.  Return whether it had finished, and whether it had to be repeated."""

    def create(host):
        assert _init(settings) == 0
        host.observe(finished=True)
        time.sleep(100)

    async def use_store():
        await look(await Engine.open(settings, log=lambda _: None), 0)

    def start(host):
        repeated = _init(settings) == 0
        trio.run(use_store)
        host.observe(repeated=repeated)
        time.sleep(100)

    world = World({"db": create}, seed=operation, noise=NoiseSource(operation, Noise(), ()))
    machine = world.machines["db"]
    crashed = []

    def crash():
        if not crashed:
            crashed.append(True)
            world.kill(machine, keep=keep)

    machine.arm(ArmedFault(0, "disk", None, "", operation, crash))
    try:
        world.boot()
        world.advance(1)
        finished = not crashed
        assert machine.observed.get("finished", False) == finished
        crash()
        machine.program = start
        world.restart(machine)
        world.advance(1)
        assert "repeated" in machine.observed, f"the daemon does not start after a crash at operation {operation}"
        return finished, machine.observed["repeated"]
    finally:
        world.tear_down()


@pytest.mark.medium
@pytest.mark.parametrize("keep", [None, "none", "subset:{}", "all"])
@pytest.mark.parametrize("synced", [True, False])
def test_after_a_crash_the_daemon_starts_or_init_can_be_repeated(storage, keep, synced):
    settings = with_settings(storage=storage, fsync_on_commit=synced)
    repeats = 0
    for operation in count(1):
        finished, repeated = crash_init(settings, operation, keep and keep.format(operation))
        repeats += repeated
        if finished:
            break
    assert repeats > 0
    assert not repeated, "a finished --init must be durable"


def test_a_store_that_has_lost_only_its_latest_commits_is_not_offered_init(data, storage, capsys):
    assert main(["--init"]) == 0
    (data / "snapshots").mkdir(exist_ok=True)
    (data / "snapshots" / "older").write_bytes(b"records")
    for path in [*data.glob("events/*"), *data.glob("statehouse.db*")]:
        path.unlink()
    capsys.readouterr()
    assert main([]) == 3
    message = capsys.readouterr().err
    assert "has lost its latest commits" in message
    assert "--init" not in message
