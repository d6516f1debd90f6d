"""A failure after a crash names the call, the line and the files, and its suggestions are true: following them removes the failure."""

import itertools
import json
import textwrap

import pytest

from killpoint import Scenario, faults, operation
from killpoint.explore.crashes.script import load_script
from killpoint.explore.explain.crashes import explain_crashes
from killpoint.properties import Linearizable, Register
from killpoint.report.failures.crash_report import crash_report_lines
from killpoint.sim.fault import AT_ONCE
from killpoint.sim.faults import Kill, PowerLoss
from killpoint.sim.schedule import Boundary, Call, Inject, Schedule
from killpoint.sim.session import run

PRELUDE = """\
import os, shutil, tempfile, trio
from pathlib import Path
def sync(path):
    descriptor = os.open(path, os.O_RDONLY); os.fsync(descriptor); os.close(descriptor)
def read(path):
    return Path(path).read_text() if os.path.exists(path) else None
def install(path, text):
    Path("next").write_text(text); sync("next"); os.replace("next", path); sync(".")
"""

KEEPS = ["zeros", *(f"units:{','.join(map(str, some))}" for size in range(4) for some in itertools.combinations(range(3), size))]


@pytest.fixture
def reports(tmp_path, monkeypatch):
    """Crash a script at every boundary, and yield the report of each failure."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)

    def sweep(main, holds, *, keeps=(None, *KEEPS), define="def"):
        body = textwrap.indent(textwrap.dedent(main).strip(), "    ")
        (tmp_path / "app.py").write_text(f"{PRELUDE}{define} main():\n{body}\ndef check(printed):\n    assert {holds}\n")
        scenario = load_script(tmp_path / "app.py")
        count = run(Schedule("app.py", 0), scenario).statistics.disk_operations
        for boundary in (*(Boundary("app", "disk", ordinal + 1) for ordinal in range(count)), Boundary("app", "ended", 1)):
            for keep in keeps:
                fault = Kill(target="app", duration=AT_ONCE) if keep is None else PowerLoss(target="app", keep=keep, duration=AT_ONCE)
                record = run(Schedule("app.py", 0, (Inject(0.0, fault, boundary),)), scenario)
                if record.failure is not None:
                    yield explain_crashes(record, scenario)

    return sweep


def problems(reports):
    return {each.problem for report in reports if report is not None for each in report.suggestions}


# The body of main() begins at line 10.  Text after "#+" is the missing step.
MISSING = {
    "pathlib": (
        'Path("part").write_text("new") #+; sync("part")\nPath("part").replace("state")',
        'read("state") in (None, "new")',
        ["no fsync of part before the rename at app.py:11 in main"],
    ),
    "shutil": (
        'install("source", "new")\nshutil.copyfile("source", "part") #+; sync("part")\nshutil.move("part", "state")',
        'read("state") in (None, "new")',
        ["no fsync of part before the rename at app.py:12 in main"],
    ),
    "fsync without flush": (
        'with open("part", "w") as file:\n    file.write("new") #+; file.flush()\n    os.fsync(file.fileno())\nos.rename("part", "state")',
        'read("state") in (None, "new")',
        ["the fsync of part at app.py:12 in main comes before the write at app.py:10 in main, and none follows before the rename"],
    ),
    "promise without flush": (
        (
            'install("log", "")\nwith open("log", "a") as file:\n    file.write("new") #+; file.flush()\n'
            '    os.fsync(file.fileno())\nprint("done")'
        ),
        'read("log") == "new" or not printed',
        [
            (
                "the fsync of log at app.py:13 in main comes before the write at app.py:11 in main, and none follows before the print"
                " at app.py:14 in main"
            )
        ],
    ),
    "rename": (
        'install("part", "new")\nos.rename("part", "state") #+; sync(".")\nprint("done")',
        'not printed or read("state") == "new"',
        ["no fsync of the directory after the rename of part -> state at app.py:11 in main, before the print at app.py:12 in main"],
    ),
    "link": (
        'install("a", "new")\nos.link("a", "b") #+; sync(".")\nprint("done")',
        'not printed or read("b")',
        ["no fsync of the directory after the link of a -> b at app.py:11 in main, before the print at app.py:12 in main"],
    ),
    "unlink": (
        'install("a", "new")\nos.remove("a") #+; sync(".")\nprint("done")',
        'not printed or not read("a")',
        ["no fsync of the directory after the unlink of a at app.py:11 in main, before the print at app.py:12 in main"],
    ),
    "mkdir": (
        'os.mkdir("d") #+; sync(".")\nPath("d/a").touch(); sync("d")\nprint("done")',
        'not printed or os.path.exists("d/a")',
        ["no fsync of the directory after the mkdir of d at app.py:10 in main, before the print at app.py:12 in main"],
    ),
    "create and write": (
        'Path("a").write_text("new") #+; sync("a"); sync(".")\nprint("done")',
        'not printed or read("a") == "new"',
        [
            "no fsync of the directory after the creation of a at app.py:10 in main, before the print at app.py:11 in main",
            "no fsync of a after the write at app.py:10 in main, before the print at app.py:11 in main",
        ],
    ),
    "unrelated file": (
        'install("a", "")\nPath("scratch").touch()\nPath("a").write_text("new") #+; sync("a")\nprint("done")',
        'not printed or read("a") == "new"',
        ["no fsync of a after the write at app.py:12 in main, before the print at app.py:13 in main"],
    ),
    "marker before data": (
        'install("a", "")\nPath("a").write_text("new") #+; sync("a")\nos.mkdir("marker")',
        'not os.path.exists("marker") or read("a") == "new"',
        ["no fsync of a after the write at app.py:11 in main, before the mkdir of marker at app.py:12 in main"],
    ),
}


@pytest.mark.smoke("pathlib")
@pytest.mark.slow
@pytest.mark.parametrize(("main", "holds", "expected"), MISSING.values(), ids=MISSING)
def test_the_missing_sync_is_named_and_adding_it_removes_the_failure(reports, main, holds, expected):
    found = list(reports(main, holds))
    assert problems(found) == set(expected)
    assert all(report.suggestions for report in found)
    assert list(reports(main.replace(" #+", ""), holds)) == []


@pytest.mark.medium
def test_a_temporary_file_gets_the_line_of_the_user(reports):
    main = 'with tempfile.NamedTemporaryFile("w", dir=".", delete=False) as file:\n    file.write("new")\nos.replace(file.name, "state")'
    (suggestion,) = next(reports(main, 'read("state") in (None, "new")')).suggestions
    assert (suggestion.kind, suggestion.source.line) == ("fsync-before-rename", 12)


def test_a_call_in_a_thread_of_trio_gets_the_line_that_awaits_it(reports):
    main = 'await trio.Path("part").write_text("new")\nawait trio.Path("part").replace("state")'
    found = reports(main, 'read("state") in (None, "new")', keeps=["zeros"], define="async def")
    assert problems(found) == {"no fsync of part before the rename at app.py:11 in main"}


def test_a_file_that_was_renamed_while_open_has_its_new_name(reports):
    main = 'file = open("part", "w"); os.rename("part", "log"); sync(".")\nfile.write("new"); file.flush()\nprint("done")'
    found = reports(main, 'not printed or read("log") == "new"', keeps=["none"])
    assert problems(found) == {"no fsync of log after the write at app.py:11 in main, before the print at app.py:12 in main"}


@pytest.mark.slow
def test_a_line_of_an_installed_package_comes_with_the_line_that_called_it(reports, tmp_path, monkeypatch):
    (folder := tmp_path / "site-packages").mkdir()
    (folder / "hasty_saver.py").write_text('import os\ndef move():\n    os.replace("part", "state")\n')
    monkeypatch.syspath_prepend(folder)
    found = reports('Path("part").write_text("new")\nimport hasty_saver; hasty_saver.move()', 'read("state") in (None, "new")')
    assert problems(found) == {"no fsync of part before the rename at hasty_saver.py:3 in move (called from app.py:11)"}


@pytest.mark.slow
def test_a_kill_between_truncation_and_write_is_blamed_on_the_update_in_place(reports):
    holds = 'read("state") in (None, "old", "new")'
    (report,) = reports('install("state", "old")\nPath("state").write_text("new")', holds, keeps=[None])
    assert crash_report_lines(report)[:4] == [
        "Kill of app before write of state at app.py:11 in main.",
        "Files after the crash:",
        "    state  0 bytes",
        "Cause: state is truncated in place at app.py:11 in main, and the crash left it empty.",
    ]
    assert list(reports('install("state", "old")\ninstall("state", "new")', holds)) == []


@pytest.mark.slow
def test_an_empty_lock_file_gets_a_fact_instead_of_a_fix(reports):
    main = 'with open("lock", "x"): install("state", "new")\nos.remove("lock")'
    found = [each for report in reports(main, 'read("lock") is None', keeps=[None]) for each in report.suggestions]
    assert {(each.fix, each.fact) for each in found} == {("", "The run passes if lock does not exist")}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("main", "expected"),
    [
        ('Path("a").write_text("n" * 900)', "a is created under its final name at app.py:10 in main"),
        ('install("a", "o" * 900)\nwith open("a", "r+") as file: file.write("n" * 900)', "a is overwritten in place at app.py:11 in main"),
        ('install("a", "o" * 900)\nPath("a").write_text("n" * 900)', "a is truncated in place at app.py:11 in main"),
        (
            'install("a", "o" * 900)\nwith open("a", "a") as file: file.write("n" * 900)',
            "the append to a at app.py:11 in main is not atomic",
        ),
    ],
)
def test_a_half_done_update_is_not_blamed_on_a_sync_even_before_a_print(reports, main, expected):
    found = list(reports(f'{main}\nprint("progress")', 'read("a") in (None, "o" * 900, "n" * 900, "o" * 900 + "n" * 900)'))
    assert {problem.partition(",")[0] for problem in problems(found)} == {expected}
    assert all(report.suggestions for report in found)


@pytest.mark.slow
@pytest.mark.parametrize("between", ["pass", 'print("progress")'])
def test_no_step_is_suggested_for_two_files_that_must_change_together(reports, between):
    main = f"""
        install("a", "0"); install("b", "0"); print("ready")
        with open("a", "r+") as file: file.write("1")
        {between}
        with open("b", "r+") as file: file.write("1")
    """
    found = list(reports(main, 'not printed or read("a") == read("b")'))
    assert found
    assert problems(found) == set()


@pytest.mark.medium
def test_the_files_are_escaped_and_bounded_with_the_damaged_one_first(reports):
    main = """
        for number in range(9): Path(f"{number}\\x1b[31m").write_bytes(b"\\x1b\\n\\xff" * 99)
        os.sync(); Path("z").write_text("new"); sync("."); print("done")
    """
    report = next(reports(main, 'not printed or read("z") == "new"', keeps=["zeros"]))
    (crash,) = report.crashes
    assert (crash.files[0].path, crash.files[0].difference) == ("z", "zeros from byte 0; the program had 3 bytes 'new'")
    assert (len(crash.files), crash.more_files) == (6, 4)
    assert all(line.isprintable() and len(line) < 140 for line in crash_report_lines(report))


async def store(host):
    while True:
        message = await host.receive()
        if message.body == "read":
            message.reply(json.loads(await host.disk.read("value")) if await host.disk.exists("value") else None)
            continue
        await host.disk.write("value.tmp", json.dumps(message.body).encode())
        await host.disk.fsync("value.tmp")
        await host.disk.rename("value.tmp", "value")
        if host.settings["careful"]:
            await host.disk.fsync_directory()
        message.reply("done")


class Stores(Scenario):
    hosts = dict.fromkeys(("n1", "n2"), store)
    settings = {"careful": (False, True)}  # noqa: RUF012
    faults = faults.power_losses()
    tolerates = 2
    properties = (Linearizable(Register()),)

    @operation(value=(1, 2))
    async def write(self, client, value):
        for name in self.hosts:
            await client.request(name, value, timeout=1.0)

    @operation(final=True)
    async def read(self, client):
        return await client.request("n2", "read", timeout=1.0)


def test_a_server_acknowledges_with_its_reply_and_not_with_its_log():
    async def log_and_store(host):
        while True:
            message = await host.receive()
            if message.body != "read":
                await host.disk.write("value", b"")
                print("stored")
            message.reply(1 if await host.disk.exists("value") else None)

    class Logging(Stores):
        hosts = {"n2": log_and_store}  # noqa: RUF012

    actions = (Call(0.0, "c1", "write", {"value": 1}), Inject(0.5, PowerLoss(target="n2", keep="none", duration=0.1)))
    record = run(Schedule("logging", 0, actions), Logging)
    assert [log.text for log in record.logs] == ["stored"]
    assert "before the message to c1" in explain_crashes(record, Logging).suggestions[0].problem


def test_of_several_hosts_only_the_one_whose_loss_matters_is_blamed():
    actions = (Call(0.0, "c1", "write", {"value": 1}), Inject(0.5, PowerLoss(target="all", keep="none", duration=0.1)))
    schedule = Schedule("stores", 0, actions, settings={"careful": False})
    record = run(schedule, Stores)
    report = explain_crashes(record, Stores)
    (suggestion,) = report.suggestions
    assert (suggestion.host, suggestion.kind, suggestion.source.function) == ("n2", "fsync-directory", "store")
    assert "before the message to c1" in suggestion.problem
    assert sorted(crash.host for crash in report.crashes) == ["n1", "n2"]
    assert [call.call for call in report.crashes[0].lost] == ["creation", "rename"]  # the written data were synced
    assert run(schedule.replace(settings={"careful": True}), Stores).failure is None
    assert explain_crashes(record, Stores, stop=lambda: True).note == "The search for a missing step stopped after 0 runs."


def test_a_sync_that_sqlite_omits_gets_no_fix_and_names_the_pragma(reports):
    main = 'import sqlite3\nsqlite3.connect("db").executescript("pragma synchronous = off; create table t (x)")\nprint(1)'
    report = next(reports(main, 'not printed or os.path.exists("db")', keeps=("none",)))
    assert {(each.fix, "PRAGMA synchronous" in each.fact) for each in report.suggestions} == {("", True)}


@pytest.mark.medium
def test_a_kill_between_two_commits_of_sqlite_is_not_called_a_torn_append(reports):
    main = """
        import sqlite3
        database = sqlite3.connect("jobs.db", isolation_level=None)
        database.executescript("PRAGMA journal_mode = WAL; CREATE TABLE jobs AS SELECT 1 AS id")
        print("created")
        database.execute("DELETE FROM jobs")
        database.execute("INSERT INTO jobs VALUES (2)")
    """
    holds = "not printed or __import__('sqlite3').connect('jobs.db').execute('SELECT * FROM jobs').fetchall()"
    found = list(reports(main, holds, keeps=(None,)))
    assert found
    assert [suggestion.problem for report in found for suggestion in report.suggestions] == []
