"""The folder of a process host: restarts, power losses, and the project's files."""

import pytest
from process_runs import play, printed

from killpoint import Boundary, Inject, ScenarioError, app, faults

pytestmark = pytest.mark.slow


@pytest.mark.smoke
def test_the_folder_survives_a_restart_and_is_new_for_each_host_and_run(script):
    program = script("""
        import os, sqlite3, tempfile, time
        sizes = []
        for folder in (".", os.path.expanduser("~"), tempfile.gettempdir(), "/dev/shm"):
            with open(f"{folder}/count{len(sizes)}", "ab") as file:
                sizes.append(file.tell())
                file.write(b"x")
        with sqlite3.connect("app.db") as db:
            db.execute("CREATE TABLE IF NOT EXISTS t (n)"), db.execute("INSERT INTO t VALUES (1)")
        print(*sizes, *db.execute("SELECT count(*) - 1 FROM t").fetchone(), round(os.stat("count0").st_mtime - time.time()))
        time.sleep(100)
    """)
    for _ in range(2):
        record = play({"a": program, "b": program}, Inject(1.0, faults.Kill(target="a", duration=0.1)))
        assert printed(record) == ["0 0 0 0 0 0", "0 0 0 0 0 0", "1 1 1 1 1 0"]


def test_the_project_and_the_initial_files_can_be_read(script, tmp_path):
    source = """
        import os
        open("logs/new", "w").close(), open("/var/lib/shop/new", "w").close()
        print(open("settings.ini").read(), open("/etc/shop.conf").read(), open("local.conf").read(), os.listdir("logs"), os.getcwd())
        print(os.path.exists("secret.txt"), os.path.exists("old.db"), "passwd" in os.listdir("/etc"))
        print(sorted(os.listdir("package")), open("package/old").read(), open("package/replaced").read())
    """
    program = script(
        source,
        files={"/etc/shop.conf": "b", "local.conf": "c", "logs/": "", "package/replaced": "d", "/var/lib/shop/": ""},
        hide=["secret*"],
    )
    (tmp_path / "project/logs").mkdir()
    (tmp_path / "project/package").mkdir()
    for name in ("settings.ini", "secret.txt", "old.db", "package/old", "package/replaced"):
        (tmp_path / "project" / name).write_text("a")
    assert printed(play({"a": program})) == ["a b c ['new'] /srv/host", "False False True", "['old', 'replaced'] a d"]
    assert (tmp_path / "project/package/replaced").read_text() == "a"
    assert not list((tmp_path / "project/logs").iterdir())


def test_a_project_inside_a_repository_can_read_its_parent(script, tmp_path):
    (tmp_path / ".env").write_text("A=1")
    assert printed(play({"a": script("print(open('../.env').read())")})) == ["A=1"]


WRITER = """
import os, time
if os.path.exists("log"):
    print(open("log").read())
else:
    with open(os.open("log", os.O_WRONLY | os.O_CREAT), "w") as file:
        os.fsync(os.open(".", os.O_RDONLY))
        time.sleep(0.5)
        print("synced", end="", file=file, flush=True)
        os.fsync(file)
        print("+cached", end="", file=file)
time.sleep(100)
"""


@pytest.mark.parametrize(
    ("action", "left"),
    [
        (Inject(1.0, faults.Kill(target="a", duration=0.1)), "synced+cached"),
        (Inject(1.0, faults.PowerLoss(target="a", duration=0.1)), "synced"),
        (Inject(1.0, faults.PowerLoss(target="a", keep="all", duration=0.1)), "synced+cached"),
        (Inject(1.0, faults.PowerLoss(target="a", keep="zeros", duration=0.1)), "synced" + "\0" * 7),
        (Inject(0.1, faults.PowerLoss(target="a", duration=0.1), Boundary("a", "disk:fsync")), ""),
    ],
)
def test_a_power_loss_drops_what_was_not_synced(script, action, left):
    assert printed(play({"a": script(WRITER)}, action)) == [left]


@pytest.mark.parametrize(("options", "message"), [({"hide": ["a/b"]}, "cannot have a '/'"), ({"process": "yes"}, "True or False")])
def test_bad_arguments_are_refused(options, message):
    with pytest.raises(ScenarioError, match=message):
        app("server", **{"process": True} | options)
