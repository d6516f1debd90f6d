"""The rows of a story unfold to their source, and the page leaves room for the diagram."""

import re

import pytest
import trio
from browser import asked, needs_browser
from msgspec.structs import replace

from killpoint import Cluster, Host, Scenario
from killpoint.properties import Converges
from killpoint.report.diagrams.spacetime import spacetime_html
from killpoint.report.failures.story import SourceLine, Story, StoryRow
from killpoint.report.failures.timeline_html import failure_html


async def node(host: Host) -> None:
    await trio.sleep(host.random.random())
    host.observe(view=host.name)
    await trio.sleep_forever()


class Views(Scenario):
    """Each host has a view of its own, so the evidence is long."""

    hosts = dict.fromkeys((f"n{number}" for number in range(1, 26)), node)
    run_for = 1.0
    properties = (Converges("view"),)


@pytest.fixture(scope="module")
def page() -> str:
    """Return a page whose timeline has a step for each host.  The steps 1, 3, 5 and so on are visible at first."""
    record = Cluster(Views, check=False).finish().record
    stack = (SourceLine(__file__, node.__code__.co_firstlineno + 2, "node"),)
    events = [event for event in record.trace if event.kind == "observe"]
    rows = [StoryRow(event.time, event.index, event.host, "role", "reports", sources=stack) for event in events]
    steps = [replace(row, rank=100 if place % 2 else 1) for place, row in enumerate(rows)]
    return spacetime_html(record, story=Story(tuple(steps)))


def quote(folder, source: str, *lines: int) -> str:
    file = folder / "app.py"
    file.write_text(source)
    stack = tuple(SourceLine(str(file), line, "serve") for line in lines)
    return failure_html(Story((StoryRow(0.0, 0, "n1", "change", text="x 0 -> 1", sources=stack[:1], stack=stack),)))


def test_a_row_quotes_its_line_in_context_and_the_lines_of_its_callers(tmp_path):
    html = quote(tmp_path, "".join(f"step{number}('<b>')\n" for number in range(1, 10)), 2, 8)
    assert re.findall(r"step(\d)", html) == ["1", "2", "3", "4", "8"]
    assert re.findall(r"<mark> *(\d)", html) == ["2", "8"]
    assert "<b>" not in html


def test_a_frame_without_source_is_still_named(tmp_path):
    html = quote(tmp_path, "", 7)
    assert "app.py:7 serve" in html
    assert "<pre>" not in html


@pytest.mark.parametrize(
    "source",
    [
        'password = "Zq8vLw31xTk0"\n',
        'pem = """-----BEGIN PRIVATE KEY-----\n' + ("Zq8vMw31" * 8 + "\n") * 5 + '-----END PRIVATE KEY-----"""\n',
    ],
    ids=["password", "private key"],
)
def test_secrets_in_quoted_source_are_masked(tmp_path, source):
    html = quote(tmp_path, source + "connect()\n", source.count("\n") + 1)
    assert "connect()" in html
    assert "Zq8v" not in html


@pytest.mark.smoke
@pytest.mark.slow
@needs_browser
def test_a_row_unfolds_and_shows_its_moment_and_the_keys_skip_hidden_rows(page, tmp_path):
    script = """
        const rows = [...document.querySelectorAll("[data-row]")], count = () => rows.filter((row) => row.offsetHeight).length;
        const main = count();
        press("r");
        document.activeElement.click();  // as Enter does
        const unfolded = rows[0].innerText, folded = rows[2].innerText;
        const [moment, area] = [".over .moment", ".scroll"].map((name) => document.querySelector(name).getBoundingClientRect());
        document.activeElement.dispatchEvent(new KeyboardEvent("keydown", { key: "ArrowDown" }));
        const open = rows.filter((row) => row.open).map((row) => rows.indexOf(row) + 1);
        document.querySelector(".story-rows label").click();
        press("R");
        const previous = () => rows.indexOf(document.querySelector("[aria-current]")) + 1;
        const visible = area.top < moment.top && moment.top < area.bottom;
        return { counts: [main, count()], unfolded, folded, visible, open, previous: previous() };
    """
    found = asked(page, script, tmp_path)
    assert found["counts"] == [13, 25]
    assert "host.observe(view=host.name)" in found["unfolded"]
    assert "host.observe(view=host.name)" not in found["folded"]
    assert found["visible"]
    assert found["open"] == [3]
    assert found["previous"] == 2


@pytest.mark.slow
@needs_browser
def test_25_hosts_fit_and_their_evidence_does_not_cover_the_diagram(page, tmp_path):
    script = """
        const names = [".scroll", ".over .on", ".heads span:last-child"];
        const [area, violation, lane] = names.map((name) => document.querySelector(name).getBoundingClientRect().toJSON());
        return { area, violation, lane, window: innerHeight };
    """
    found = asked(page, script, tmp_path)
    area = found["area"]
    assert area["height"] > found["window"] / 2
    assert area["top"] < found["violation"]["top"] < area["bottom"]
    assert found["lane"]["right"] <= area["right"]
