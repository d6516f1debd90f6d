"""Every view of a failure shows the same story, and the debugger stops at its rows."""

import io
import re

import networkx as nx
import pytest
from browser import asked, needs_browser

from killpoint import Call, Client, Host, Inject, Run, Scenario, Schedule, faults, operation
from killpoint.explore.explain.failure import explain_failure
from killpoint.properties import Linearizable, Register
from killpoint.report.failures.statements import StatementReport, StatementRow
from killpoint.report.failures.story import SourceLine, Story, StoryRow
from killpoint.report.failures.timeline import story_lines
from killpoint.report.failures.timeline_html import failure_html
from killpoint.sim.session import run

NODES = ("n1", "n2")


async def replica(host: Host) -> None:
    """n1 takes writes and passes them on without waiting; both answer reads, n2 only from the tenth time on."""
    value, asked = None, 0
    while True:
        message = await host.receive()
        match message.body:
            case ("write", new):
                value = new
                host.send("n2", ("copy", new))
                message.reply("done")
            case ("copy", new):
                value = new
            case "read":
                asked += 1
                message.reply(("value", value) if asked >= 10 else "later")


class Lossy(Scenario):
    """A register on two hosts, whose copy may be lost."""

    hosts = dict.fromkeys(NODES, replica)
    clients = 2
    faults = faults.partitions() | faults.kills()
    properties = (Linearizable(Register()),)

    @operation(value=(1, 2))
    async def write(self, client: Client, value: int) -> None:
        await client.request("n1", ("write", value), timeout=1.0)

    @operation()
    async def read(self, client: Client) -> int | None:
        while (answer := await client.request("n2", "read", timeout=1.0)) == "later":
            pass
        return answer[1]


SCHEDULE = Schedule(
    "lossy",
    seed=1,
    actions=(
        Inject(0.1, faults.Partition(target="n1", shape="isolate", duration=2.0)),
        Call(0.2, "c1", "write", {"value": 1}),
        Call(0.4, "c2", "read"),
        Inject(0.9, faults.Kill(target="n1", duration=1.0)),
    ),
    budget="unlimited",
)


@pytest.fixture(scope="module")
def failed() -> Run:
    return Run(run(SCHEDULE, Lossy), Lossy)


def find_row(failed: Run, host: str, words: str) -> int:
    return next(number for number, row in enumerate(failed.explain().story.rows, 1) if row.host == host and words in row.text)


@pytest.mark.medium
def test_the_report_json_the_page_and_the_notebook_have_the_same_story(failed):
    report, explained = explain_failure(run(SCHEDULE, Lossy), Lossy), failed.explain()
    text = "\n".join(story_lines(explained.story))
    assert "partition" in text
    assert "copy" in text
    assert text in "\n".join(report.lines("Schedule"))
    assert text in str(explained)
    assert report.to_dict()["story"] == explained.story
    assert failure_html(explained.story) in failed.timeline().html()
    assert failure_html(explained.story) in explained._repr_html_()
    assert 0 < failed.timeline(0.3).html().count(' data-row="') < failed.timeline().html().count(' data-row="')


@pytest.mark.medium
def test_the_limit_counts_rows(failed):
    assert len(failed.explain(3).story.rows) <= 3 < len(failed.explain(None).story.rows)
    with pytest.raises(ValueError, match="give a limit of at least 1"):
        failed.explain(0)


@pytest.mark.medium
def test_the_graph_shows_that_the_write_never_reached_the_read(failed, tmp_path):
    graph = failed.explain().story_graph
    write, stored, read = find_row(failed, "c1", "write"), find_row(failed, "n1", "value"), max(graph)
    assert nx.has_path(graph, write, stored)
    assert not nx.has_path(graph, stored, read)
    nx.write_graphml(graph, tmp_path / "story.graphml")
    assert len(nx.read_graphml(tmp_path / "story.graphml")) == len(graph)


@pytest.mark.medium
def test_the_debugger_stops_at_every_row_without_changing_the_run(failed, monkeypatch, capsys):
    for number, row in enumerate(failed.explain().story.rows, 1):
        monkeypatch.setattr("sys.stdin", io.StringIO("continue\n"))
        assert failed.debug(row=number).digest == failed.digest
        shown = capsys.readouterr().out
        assert f"at {row.time:.6f} s" in shown or "not injected" in row.text
        if row.stack:
            assert f".py({row.stack[0].line})" in shown


def test_the_debugger_steps_over_the_change_of_a_row(failed, monkeypatch, capsys):
    monkeypatch.setattr("sys.stdin", io.StringIO("p [value]\nnext\np [value]\ncontinue\n"))
    failed.debug(row=find_row(failed, "n1", "value"))
    shown = capsys.readouterr().out
    assert shown.index("[None]") < shown.index("[1]")


@pytest.mark.parametrize("row", [0, -1, 999, "1"])
def test_a_row_that_does_not_exist_is_refused(failed, row):
    with pytest.raises(ValueError, match="numbered from 1 to"):
        failed.debug(row=row)


@pytest.mark.parametrize(("others", "count"), [((), 2), ((StatementRow("skipped", 0.0, "", "", "..."),), 1)])
def test_a_table_of_statements_follows_the_timeline_unless_it_is_reduced_to_its_rows(others, count):
    story = Story((StoryRow(0.0, 0, "web", "statement", "COMMIT", ("db",), is_statement=True),))
    table = StatementReport(("db",), (StatementRow("statement", 0.0, "web", "db", "COMMIT"), *others))
    assert "".join(story_lines(story, table)).count("COMMIT") == count


@pytest.mark.medium
def test_the_long_form_has_every_row_of_the_short_form(failed, monkeypatch):
    monkeypatch.delenv("KILLPOINT_VERBOSE")
    report = explain_failure(failed.record, Lossy)
    short, full = (re.findall(r"\d\.\d{3} s +\w+(?: > \w+)? ", "\n".join(report.lines("Timeline", verbose=each))) for each in (False, True))
    assert {" ".join(row.split()) for row in short} < {" ".join(row.split()) for row in full}


def test_the_texts_of_a_row_stay_text():
    text = '"><i>\x1b\n'
    story = Story((StoryRow(0.0, 0, text, text, text, (text,), text, sources=(SourceLine(text, 1, text),), reaction=text),), notes=(text,))
    assert all(line.isprintable() for line in story_lines(story))
    assert "<i>" not in failure_html(story)


@pytest.mark.smoke
@pytest.mark.slow
@needs_browser
def test_a_click_or_a_key_goes_to_the_moment_of_a_row(failed, tmp_path):
    number = find_row(failed, "n1", "value")
    script = f"""
        const story = document.querySelector(".story-rows");
        story.querySelector("label")?.click();
        story.querySelectorAll("[data-row] > summary")[{number - 1}].click();
        const clicked = text(".panel .when");
        press("R");
        return {{ clicked, row: text("[aria-current] span"), stepped: text(".panel .when") }};
    """
    found = asked(failed.timeline().html(), script, tmp_path)
    assert "0.201 s" in found["clicked"]
    assert "0.201 s" not in found["stepped"]
    assert found["row"] == str(number - 1)


@pytest.mark.slow
def test_the_plot_has_a_box_for_each_row(failed):
    explained = failed.explain()
    drawn = pytest.importorskip("killpoint.plots").graph(explained)
    assert {text.get_text().partition("\n")[0] for text in drawn.texts} >= {f"row {number}" for number in explained.story_graph}


async def forgets_to_sync(host: Host) -> None:
    """Acknowledge writes without syncing them, and poll the disk."""
    while True:
        message = await host.receive()
        if message.body == "read":
            for _ in range(30):
                await host.disk.exists("value")
            message.reply(int(await host.disk.read("value")) if await host.disk.exists("value") else None)
        else:
            try:
                await host.disk.write("value", str(message.body).encode())
                await host.disk.fsync_directory()
            except OSError:
                pass  # which is wrong as well
            message.reply("done")


class Forgets(Scenario):
    """A register on one disk."""

    hosts = {"n1": forgets_to_sync}  # noqa: RUF012  # as users write it
    tolerates = 1
    properties = (Linearizable(Register()),)

    @operation(value=(1, 2))
    async def write(self, client: Client, value: int) -> None:
        await client.request("n1", value, timeout=1.0)

    @operation()
    async def read(self, client: Client) -> int | None:
        return await client.request("n1", "read", timeout=1.0)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("fault", "told"),
    [
        (faults.PowerLoss(target="n1", duration=0.05), "value"),
        (faults.DiskFull(target="n1", duration=0.05), "ENOSPC"),
    ],
)
def test_lost_writes_and_disk_errors_are_always_listed(fault: faults.Fault, told: str) -> None:
    at = 0.19 if isinstance(fault, faults.DiskFull) else 0.25
    actions = sorted((Inject(at, fault), Call(0.2, "c1", "write", {"value": 1}), Call(0.4, "c1", "read")), key=lambda action: action.at)
    record = run(Schedule("forgets", seed=1, actions=tuple(actions)), Forgets, trace=True)
    assert any(told in row.describe() for row in Run(record, Forgets).explain().story.rows)
