"""Test the history page in a browser: its initial view, keys and pointer."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from browser import asked, needs_browser
from history_pages import STALE, Row, history_of, long_register, page_of
from test_report_history import PAGE, skew_page

from killpoint.properties import KeyValue, Linearizable, Register, Status
from killpoint.properties.linearizability.linearizations import orders_of
from killpoint.report.diagrams import history as page_module


@pytest.mark.slow
@needs_browser
def test_the_write_that_the_reason_names_is_cited_and_linked_however_early_it_was(tmp_path: Path) -> None:
    reads: list[Row] = [("c2", "read", None, 7, 1.0 + turn, 1.5 + turn) for turn in range(20)]
    history = history_of([("c1", "write", 7, None, 0.0, 0.5), *reads, ("c3", "read", None, None, 30.0, 30.5)])
    script = 'document.querySelector(".named button").click(); return { selected: text(".panel .what") };'
    assert "write(7)" in asked(page_of(history), script, tmp_path)["selected"]


@pytest.mark.smoke
@pytest.mark.slow
@needs_browser
def test_a_violation_is_in_sight_when_the_page_opens_and_the_keys_lead_along_the_order(tmp_path: Path) -> None:
    found = asked(
        PAGE,
        """
        const canvas = document.querySelector(".chart canvas"), pen = canvas.getContext("2d");
        const reddish = () => {
          const { data } = pen.getImageData(0, 0, canvas.width, canvas.height);
          let number = 0;
          for (let i = 0; i < data.length; i += 4) number += data[i] > 170 && data[i + 1] < 80 && data[i + 2] < 80;
          return number;
        };
        const seen = { why: text(".why"), red: reddish(), measured: performance.getEntriesByName("draw").length };
        press("v"); await drawn();
        seen.stuck = text(".panel .what");
        press("k"); await drawn();
        seen.last = text(".panel .what");
        seen.facts = text(".panel dl");
        press("j"); await drawn();
        seen.again = text(".panel .what");
        press("2"); await drawn();
        seen.other = text(".why code");
        press("1"); await drawn();
        seen.first = text(".why code");
        press("Escape", "t", "t", "0", "+", "+", "-", "[", "]", "l", "l", "J", "K", "n", "?"); await drawn();
        seen.help = document.querySelector(".help").hidden;
        return seen;
        """,
        tmp_path,
    )
    assert "cannot be placed: the register holds" in found["why"]
    assert found["red"] > 200
    assert found["stuck"] == found["again"] == "c2 read() → 1"
    assert found["last"].split()[1].startswith("write(")
    assert "in the order3 of 3" in found["facts"]
    assert {found["first"], found["other"]} <= {"2", "3", "4"}
    assert found["first"] != found["other"]
    assert not found["help"]


def _sparse_page() -> str:
    """Render 900 operations on 30 keys.  One read in the middle is two writes behind."""
    rows: list[Row] = []
    for number in range(900):
        key, turn, begin = f"k{number % 30}", number // 30, 50 + number / 150
        found = f"{turn - 1} " if turn % 2 else None
        if (key, turn) == ("k7", 15):
            found = "12 "
        client, end = f"c{number % 5}", begin + 0.02
        rows.append((client, "get", key, found, begin, end) if turn % 2 else (client, "put", (key, f"{turn} "), None, begin, end))
    return page_of(history_of(rows), KeyValue())


_WIDTH = """
        const width = (when) => {       // how many pixels of its lane an operation takes
          let found = 0;
          for (let x = 75; x < 1050; x += 6) for (let y = 45; y < 300; y += 20) {
            point(x, y);
            const tip = document.querySelector(".tip");
            if (!tip.hidden && tip.textContent.includes(when)) { found += 6; break; }
          }
          return found;
        };
        """


@pytest.mark.slow
@needs_browser
def test_a_violation_on_one_of_many_keys_is_wide_enough_to_be_read_when_the_page_opens(tmp_path: Path) -> None:
    found = asked(
        _sparse_page(),
        _WIDTH
        + """
        const read = "53.046667 s to", write = "52.846667 s to", opened = width(read), before = width(write);
        press("t", "0"); await drawn();
        const whole = width(read);
        press("t", "v"); await drawn();
        return { opened, before, whole, again: width(read) };
        """,
        tmp_path,
    )
    assert found["opened"] >= 30
    assert found["before"] >= 30, "the write that it missed"
    assert found["whole"] < 15, "a sliver of the whole run, which is one key away"
    assert found["again"] >= 30


@pytest.mark.slow
@needs_browser
def test_the_page_gives_the_times_that_the_terminal_gives(tmp_path: Path) -> None:
    evidence = Linearizable(Register()).judge(STALE.operations).evidence
    assert evidence is not None
    assert "10.700 s .. 10.900 s" in evidence.lines[-1]
    found = asked(PAGE, "press('v'); await drawn(); return { facts: text('.panel dl') };", tmp_path)
    assert "10.700 s to 10.900 s" in found["facts"]


@pytest.mark.slow
@needs_browser
def test_an_undecided_history_is_not_drawn_as_invalid(tmp_path: Path) -> None:
    parts = [replace(part, status=Status.UNKNOWN) for part in orders_of(Register(), STALE.operations)]
    page = page_module.history_html([], STALE.operations, title="undecided", parts=parts, initial=None)
    found = asked(
        page,
        """
        const canvas = document.querySelector(".chart canvas"), pen = canvas.getContext("2d");
        const { data } = pen.getImageData(0, 0, canvas.width, canvas.height);
        let red = 0, amber = 0;
        for (let i = 0; i < data.length; i += 4) {
          red += data[i] > 170 && data[i + 1] < 80 && data[i + 2] < 80;
          amber += data[i] > 150 && data[i + 1] > 90 && data[i + 1] < 150 && data[i + 2] < 60;
        }
        return { red, amber, why: text(".why") };
        """,
        tmp_path,
    )
    assert (found["red"], found["amber"] > 500) == (0, True)
    assert "does not fit here: the register holds" in found["why"]
    assert "cannot be placed" not in found["why"]


@pytest.mark.slow
@needs_browser
def test_pointing_searching_and_choosing_a_part(tmp_path: Path) -> None:
    history = history_of(
        [(f"c{number % 3}", "append", (f"k{number % 2}", f"{number} "), None, float(number), number + 0.8) for number in range(12)]
    )
    found = asked(
        page_of(history, KeyValue()),
        """
        press("0"); await drawn();
        const told = new Set();
        for (let x = 80; x < 1000; x += 6) {
          point(x, 45);
          const tip = document.querySelector(".tip");
          if (!tip.hidden) told.add(tip.querySelector("b").textContent);
        }
        const box = document.querySelector(".bar input");
        box.value = "K1 append"; box.dispatchEvent(new Event("input"));
        const hits = text(".bar output");
        box.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter", bubbles: true })); await drawn();
        const hit = text(".panel .what"), place = text(".bar output");
        const choice = document.querySelector(".bar select"), options = [...choice.options].map((each) => each.textContent);
        choice.value = 0; choice.dispatchEvent(new Event("change")); await drawn();
        press("Escape", "0"); await drawn();
        press("j"); await drawn();
        const first = text(".panel .what");
        press("j", "j"); await drawn();
        return { told: [...told], hits, hit, place, options, first, third: text(".panel .what"), state: text(".panel dl") };
        """,
        tmp_path,
        dark=True,
    )
    assert found["told"] == [f"c0 append('k{number % 2}', '{number} ')" for number in (0, 3, 6, 9)]
    assert (found["hits"], found["place"]) == ("6 found", "1 / 6")
    assert found["hit"] == "c1 append('k1', '1 ')"
    assert found["options"] == ["all 2 parts", "'k0'", "'k1'"]
    assert found["first"] == "c0 append('k0', '0 ')"
    assert found["third"] == "c1 append('k0', '4 ')"
    assert "'0 2 ' → '0 2 4 '" in found["state"]


@pytest.mark.slow
@needs_browser
def test_transactions_and_ten_thousand_operations_are_drawn(tmp_path: Path) -> None:
    found = asked(skew_page(), "press('v'); await drawn(); return { what: text('.panel .what'), facts: text('.panel dl') };", tmp_path)
    assert found["what"].startswith("T")
    assert "G2-item" in found["facts"]
    found = asked(
        page_of(long_register(10_000)),
        "for (const key of '0++++++++++') press(key); await drawn(); press('j'); await drawn(); return { what: text('.panel .what') };",
        tmp_path,
    )
    assert re.fullmatch(r"c\d write\(\d+\)", found["what"])
