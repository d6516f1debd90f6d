"""A host uses folders that have no files yet, its own `/data`, and the files of its target folder."""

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


def test_a_folder_without_files_can_be_synced_and_left():
    async def program(host):
        await host.disk.fsync_directory("spool/new")
        await host.disk.write("spool/../state", b"1")
        assert await host.disk.read("spool/../state") == b"1"

    play(program)


@pytest.mark.parametrize("path", ["'/data'", "Path('/data').resolve()", "Path.cwd() / '/data'", "os.path.join(os.getcwd(), '/data')"])
def test_an_absolute_folder_is_the_hosts_own(tmp_path, path):
    source = f"import os, time\nfrom pathlib import Path\nos.getcwd()\nassert not os.path.exists({path})\n"
    source += "os.makedirs('/data/new')\nassert os.listdir('/data') == ['new']\ntime.sleep(999)"
    write(tmp_path, {"data/schema.sql": "", "main.py": source})
    play(app(str(tmp_path / "main.py")))


def test_an_installed_app_reads_its_target_folder(tmp_path, monkeypatch):
    source = "from pathlib import Path\nassert Path('mailer.ini').read_text() + Path('mailer/text').read_text() == 'ab'"
    write(tmp_path, {"mailer/__init__.py": "", "mailer/__main__.py": source, "mailer.ini": "a", "mailer/text": "b"})
    write(tmp_path, {"mailer-1.dist-info/RECORD": "mailer/__main__.py,,\n"})
    monkeypatch.syspath_prepend(tmp_path)
    play(app("mailer"))
