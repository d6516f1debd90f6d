"""A host spells a path in several ways, and an app finds its project from the working directory."""

from contextlib import suppress

import pytest

from killpoint import Cluster, Scenario, app


def start(program):
    return Cluster(type("One", (Scenario,), {"hosts": {"a": program}}))


def play(program):
    with start(program) as cluster:
        cluster.advance(1)


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)


@pytest.mark.parametrize(("synced", "survives"), [("./log/", True), ("logs", False)])
def test_only_a_sync_of_the_right_folder_keeps_a_file(synced, survives):
    found = []

    async def program(host):
        found.append(await host.disk.exists("log/a"))
        await host.disk.write("./log//a", b"1")
        await host.disk.fsync("log/a")
        with suppress(FileNotFoundError):
            await host.disk.fsync_directory(synced)
        await host.receive()

    with start(program) as cluster:
        cluster.advance(1)
        cluster.power_loss("a", keep="none")
        cluster.restart("a")
        cluster.advance(1)
    assert found == [False, survives]


@pytest.mark.parametrize(
    "path",
    [
        "os.getcwd() + '/data'",
        "os.path.join(os.getcwd(), '.', 'data')",
        "join(os.path.abspath('.'), 'data')",
        "Path.cwd() / 'data'",
        "Path(os.getcwd(), 'data')",
        "Path().resolve().joinpath('data')",
        "Path(f'{os.getcwd()}/data').resolve()",
    ],
)
def test_a_path_from_the_working_directory_finds_the_project(tmp_path, path):
    source = f"import os\nfrom os.path import join\nfrom pathlib import Path\nassert os.listdir({path}) == ['schema.sql']"
    write(tmp_path, {"data/schema.sql": "", "main.py": source})
    play(app(str(tmp_path / "main.py")))


def test_an_installed_tool_prefers_the_files_beside_the_scenario(tmp_path, monkeypatch):
    source = "from pathlib import Path\nassert Path('test_v0_7_folders.py').read_text()"
    write(tmp_path, {"migrator/__init__.py": "", "migrator/__main__.py": source, "test_v0_7_folders.py": ""})
    write(tmp_path, {"migrator-1.dist-info/RECORD": "migrator/__main__.py,,\n"})
    monkeypatch.syspath_prepend(tmp_path)
    play(app("migrator"))
