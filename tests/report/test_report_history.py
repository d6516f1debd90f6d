"""Test the content and the escaping of the history page."""

import html
import random
import re
import xml.etree.ElementTree as ET
from pathlib import Path

import msgspec
import pytest
from history_pages import HOSTILE, STALE, history_of, long_register, page_of, table_of

from killpoint import report
from killpoint.checking import Examined, Question, UnknownModelError, examine
from killpoint.properties import CasRegister, History, Incident, Isolation, KeyValue, Linearizable, Operation, Outcome, Register
from killpoint.properties.isolation import deeds
from killpoint.report.diagrams import history as page_module
from killpoint.report.diagrams.incidents import bands_of
from killpoint.report.diagrams.lanes import lanes_of
from killpoint.visualize import Picture, draw

PAGE = page_of(STALE)
ASSETS = Path(report.__path__[0]) / "assets"
SCRIPTS = "".join((ASSETS / name).read_text(encoding="utf-8") for name in page_module._SCRIPTS)


COLUMNS = 10


def rows(page: str) -> list[list[int]]:
    columns = table_of(page).columns
    return [columns[at : at + COLUMNS] for at in range(0, len(columns), COLUMNS)]


# -- the table --------------------------------------------------------------------------------------


def test_the_same_history_makes_the_same_bytes() -> None:
    assert page_of(STALE) == PAGE


def test_times_are_relative_to_the_first_event_and_lossless() -> None:
    data, found = table_of(PAGE), rows(PAGE)
    assert data.timed
    assert data.origin == 10_000_000
    assert [row[7] for row in found] == [0, 300_000, 100_000, 50_000, 250_000, 300_000]
    assert [row[8] for row in found] == [200_000, 200_000, 200_000, -1, 200_000, 100_000]
    assert [row[3] for row in found] == [0, 0, 0, 2, 0, 0]
    assert [data.texts[row[1]] for row in found][:2] == ["write(1)", "write(2)"]
    assert data.texts[found[4][2]] == "1"
    assert data.ended == 1_100_000


def test_the_longest_partial_orders_and_their_ends_are_on_the_page() -> None:
    data = table_of(PAGE)
    ((first, *others),) = data.orders
    assert first.stuck == 4
    ends = {data.texts[next(state for state in reversed(way.states) if state >= 0)] for way in (first, *others)}
    assert ends == {"2", "3"} or ends == {"2", "3", "4"}
    reasons = {number: data.texts[words] for number, words in first.reasons}
    assert reasons[4].startswith("cannot be placed: the register holds ")
    assert reasons[3] == "could come next, but then the register holds 4, not 1"
    assert "fails: a read returned 1" in PAGE


def test_a_history_without_times_is_drawn_by_its_order() -> None:
    history = History([msgspec.structs.replace(event, time=0.0) for event in STALE])
    assert not table_of(page_of(history)).timed


def test_without_a_model_there_are_only_operations() -> None:
    page = draw(STALE, title="as it was").html()
    assert table_of(page).parts == []
    assert 'class="badge' not in page
    with pytest.raises(UnknownModelError, match="there is no model 'abacus'"):
        draw(STALE, "abacus")
    assert table_of(draw(STALE, "register").html()).orders == table_of(PAGE).orders


def test_a_notebook_shows_a_frame_and_a_file_is_the_page(tmp_path: Path) -> None:
    picture = draw(STALE, Register(), title="a history")
    frame = picture._repr_html_()
    assert frame.startswith('<iframe sandbox="allow-scripts"')
    assert html.unescape(frame[frame.index('srcdoc="') + 8 : frame.rindex('"></iframe>')]) == PAGE
    picture.save(tmp_path / "page.html")
    assert (tmp_path / "page.html").read_text(encoding="utf-8") == picture.html() == PAGE
    assert repr(picture) == f"<Picture of {len(PAGE):,} bytes: show it in a notebook, or save(path)>"


def test_a_property_of_some_operations_leaves_the_others_without_an_order() -> None:
    history = history_of([("a", "write", 1, None, 0.0, 1.0), ("b", "audit", None, 7, 0.5, 2.0)])
    page = draw(history, Linearizable(Register(), functions=frozenset({"read", "write"}))).html()
    assert [row[4] for row in rows(page)] == [0, -1]
    assert _places(table_of(page).orders[0][0].operations) == [0]


def test_parts_are_named_by_their_keys() -> None:
    history = history_of([("a", "append", ("x", "1 "), None, 0.0, 1.0), ("b", "get", "y", "2 ", 2.0, 3.0)])
    data = table_of(page_of(history, KeyValue()))
    assert [(name, status) for name, status, _note in data.parts] == [("'x'", "valid"), ("'y'", "invalid")]
    assert '<select aria-label="what is shown">' in page_of(history, KeyValue())


def test_an_empty_history_has_a_page_too() -> None:
    assert table_of(page_of(History([]))).columns == []


def test_history_text_is_escaped() -> None:
    history = history_of(
        [(HOSTILE, HOSTILE, HOSTILE, HOSTILE, 0.0, 1.0), ("p", "write", HOSTILE, None, 2.0, 3.0)], [(0.5, HOSTILE, HOSTILE)]
    )
    page = draw(history, title=HOSTILE).html()
    assert "<script>alert" not in page
    assert "<b onload" not in page
    page.encode("utf-8")
    assert not re.findall(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\b|new Function|setHTML", SCRIPTS)
    assert not re.search(r"https?://", PAGE), "the page loads no external file"


def test_ten_thousand_operations_take_less_than_a_megabyte() -> None:
    page = page_of(long_register(1_000))
    assert len(page) - len(page_of(History([]))) < 100_000
    assert len(page_of(History([]))) < 80_000, "the page's fixed overhead"


def test_everything_that_the_script_looks_for_is_on_the_page() -> None:
    parts = history_of([("a", "append", ("y", "2 "), None, 2.0, 3.0), ("a", "append", ("x", "2 "), None, 4.0, 5.0)])
    page = PAGE + page_of(parts, KeyValue()) + skew_page()
    wanted = set(re.findall(r'(?:one|all)\("\.([a-z]+)', SCRIPTS))
    there = {name for names in re.findall(r'class="([^"]*)"', page) for name in names.split()}
    assert wanted <= there


def test_every_button_and_every_key_of_the_legend_does_something() -> None:
    actions = SCRIPTS[SCRIPTS.index("const actions = {") : SCRIPTS.index('addEventListener("keydown", (event)')]
    words = PAGE[: PAGE.index("<script")]
    keys = set(re.findall(r'data-key="([^"]+)"', words)) | set(re.findall(r"<kbd>([^<])</kbd>", words)) - set("14")
    for key in keys:
        assert re.search(rf'(^|[ {{,])("{re.escape(key)}"|{re.escape(key)}): (\(|\w+,)', actions, re.MULTILINE), key


# -- lanes and incidents ----------------------------------------------------------------------------


def operation(process: str, invoked: int, completed: int | None) -> Operation:
    ending = Outcome.INFO if completed is None else Outcome.OK
    return Operation(invoked, process, "read", None, ending, None, None, invoked, completed, 0.0, 0.0)


def test_a_client_keeps_its_lane_under_its_new_names() -> None:
    made = [operation("c2", 0, None), operation("c1", 1, 2), operation("c2.2", 3, None), operation("c2.3", 5, 6), operation("c10", 7, 8)]
    assert lanes_of(made) == [["c1"], ["c2", "c2.2", "c2.3"], ["c10"]]
    made = [operation("4", 0, None), operation("4/2", 3, 4)]
    assert lanes_of(made) == [["4", "4/2"]]


def test_jepsens_numbers_go_up_by_the_number_of_clients() -> None:
    made = [operation(str(number), number, 10 + number if number else None) for number in range(5)]
    made += [operation("5", 20, None), operation("10", 22, 23), operation("1", 24, 25)]
    assert lanes_of(made) == [["0", "5", "10"], ["1"], ["2"], ["3"], ["4"]]


def test_a_waiting_process_is_not_treated_as_retired() -> None:
    both = [operation("0", 0, None), operation("1", 1, 2)]
    assert lanes_of(both) == [["0", "1"]]
    assert lanes_of([msgspec.structs.replace(both[0], completed_at=0.5), both[1]]) == [["0"], ["1"]]


def test_unrelated_process_numbers_get_their_own_lanes() -> None:
    made = [operation("0", 0, 1), operation("5", 2, 3), operation("7", 4, None)]
    assert lanes_of(made) == [["0"], ["5"], ["7"]]


def test_thousands_of_processes_take_turns_on_few_lanes() -> None:
    source = random.Random(1)
    made, clock = [], 0
    for number in range(5_000):
        clock += source.randrange(1, 3)
        made.append(operation(f"p{number}", clock, clock + source.randrange(3, 40)))
    made.sort(key=lambda one: one.invoked)
    lanes = lanes_of(made)
    assert len(lanes) <= 64
    where = {process: place for place, lane in enumerate(lanes) for process in lane}
    assert len(where) == 5_000
    busy: dict[int, int] = {}
    for one in made:
        assert busy.get(where[one.process], -1) <= one.invoked
        assert one.completed is not None
        busy[where[one.process]] = one.completed


def test_incidents_become_bands() -> None:
    assert bands_of(STALE) == [(10.1, 10.65, "n1 down"), (10.8, None, "start-partition")]
    events = [Incident(0, 1.0, "start", None, {"what": "x"}), Incident(1, 2.0, "stop"), Incident(2, 3.0, "bump")]
    assert [(begin, end) for begin, end, _what in bands_of(events)] == [(1.0, 2.0), (3.0, 3.0)]
    nemesis = [("kill", "all"), ("kill", "done"), ("start", "all"), ("start", "done"), ("pause", ("n1",)), ("resume", None), ("start", 3)]
    told = [Incident(index, float(index), kind, None, {"value": value}) for index, (kind, value) in enumerate(nemesis)]
    assert bands_of(told) == [(0.0, 2.0, "kill all"), (4.0, 5.0, "pause ('n1',)"), (6.0, None, "start 3")]
    links = {"links": (("a", "b"), ("b", "a"))}
    assert bands_of([Incident(0, 1.0, "cut", None, links), Incident(1, 4.0, "heal", None, links)]) == [
        (1.0, 4.0, "no messages between a and b")
    ]


# -- transactions -----------------------------------------------------------------------------------


def transaction(number: int, process: str, span: tuple[int, int], *micro: tuple[str, str, object]) -> Operation:
    asked_ = tuple((function, key, None if function == "r" else value) for function, key, value in micro)
    return Operation(number, process, "txn", asked_, Outcome.OK, micro, None, *span, span[0] / 10, span[1] / 10)


SKEW = [
    transaction(0, "a", (0, 3), ("append", "x", 1), ("append", "y", 1)),
    transaction(1, "a", (4, 8), ("r", "x", (1,)), ("append", "y", 2)),
    transaction(2, "b", (5, 9), ("r", "y", (1,)), ("append", "x", 2)),
    transaction(3, "c", (10, 11), ("r", "x", (1, 2)), ("r", "y", (1, 2))),
]


def skew_page() -> str:
    verdict = Isolation().judge(SKEW)
    return Picture.of(Examined(verdict, History([]), SKEW, workload="list-append"), "skew").html()


def test_a_cycle_is_a_figure_with_an_edge_for_each_step() -> None:
    page = skew_page()
    figure = ET.fromstring(page[page.index('<svg class="ring"') : page.index("</svg>", page.index('<svg class="ring"')) + 6])
    assert [node.get("data-op") for node in figure.iter("g") if node.get("class") == "node"] == ["1", "2"]
    edges = [edge for edge in figure.iter("g") if (edge.get("class") or "").startswith("edge")]
    assert [edge.get("class") for edge in edges] == ["edge rw", "edge rw"]
    assert "so T1 came before T2, which appended 2" in (edges[0].findtext("title") or "")
    ((kind, operations, steps, _witnesses),) = table_of(page).cycles
    assert (kind, sorted(operations), [step[2] for step in steps]) == ("G2-item", [1, 2], ["rw x", "rw y"])
    texts = table_of(page).texts
    assert "read x = [1], append 2 to y" in texts
    assert "T1 (a, event 4): read x = [1], append 2 to y -&gt; ok" in page


def test_independent_keys_are_drawn_as_parts(tmp_path: Path) -> None:
    """Of three keys the second lost an element."""
    lines, path = [], tmp_path / "sets.edn"
    for key, found in ((1, "[5]"), (2, "[]"), (3, "[5]")):
        for function, given, told in (("add", "5", "5"), ("read", "nil", found)):
            lines.append(f"{{:process 0, :type :invoke, :f :{function}, :value [{key} {given}]}}")
            lines.append(f"{{:process 0, :type :ok, :f :{function}, :value [{key} {told}]}}")
    path.write_text("\n".join(lines))
    page = Picture.of(examine(path, Question.of("set-full")), "sets").html()
    assert [part[:2] for part in table_of(page).parts] == [("2", "invalid"), ("1", "valid"), ("3", "valid")]
    assert "6 operations (6 ok); 3 keys, 1 of them invalid." in page


@pytest.mark.parametrize(
    ("consistency", "marked", "orders"), [("sequential", [], 0), ("k-atomic=2", [], 0), ("k-atomic=1", [0, 1], 0), (None, [0, 1], 1)]
)
def test_a_weaker_model_marks_only_its_own_evidence(tmp_path: Path, consistency: str | None, marked: list[int], orders: int) -> None:
    """A read of None after a write is stale, which some models allow."""
    path = tmp_path / "old.edn"
    calls = [(0, "write", "1", "1"), (1, "read", "nil", "nil")]
    lines = [(f":invoke, :f :{f}, :value {given}", f":ok, :f :{f}, :value {told}", process) for process, f, given, told in calls]
    path.write_text("\n".join(f"{{:process {process}, :type {half}}}" for *halves, process in lines for half in halves))
    table = table_of(Picture.of(examine(path, Question.of("register", consistency=consistency)), "old").html())
    assert (table.evidence, len(table.orders)) == (marked, orders)


def test_a_linearization_is_drawn_for_weaker_models_too(tmp_path: Path) -> None:
    path = tmp_path / "new.edn"
    lines = (":invoke, :f :write, :value 1", ":ok, :f :write, :value 1", ":invoke, :f :read, :value nil", ":ok, :f :read, :value 1")
    path.write_text("\n".join(f"{{:process 0, :type {line}}}" for line in lines))
    table = table_of(Picture.of(examine(path, Question.of("register", consistency="causal")), "new").html())
    assert [_places(order.operations) for (order,) in table.orders] == [[0, 1]]


def test_unknown_reads_of_a_transaction_are_not_shown() -> None:
    pending = msgspec.structs.replace(SKEW[1], outcome=Outcome.INFO, result=None, completed=None)
    assert deeds(pending) == ["read x", "append 2 to y"]
    assert deeds(msgspec.structs.replace(pending, argument=7)) == []


def test_registers_whose_writes_repeat_are_searched() -> None:
    history = history_of([("a", "write", 1, None, 0.0, 1.0), ("b", "write", 1, None, 0.5, 2.0), ("a", "read", None, 1, 3.0, 4.0)])
    data = table_of(page_of(history, CasRegister()))
    assert data.parts == [("", "valid", "")]
    assert sorted(_places(data.orders[0][0].operations)) == [0, 1, 2]
    assert table_of(page_of(history, Register())).parts == data.parts


def _places(differences: list[int]) -> list[int]:
    places, place = [], 0
    for difference in differences:
        place += difference
        places.append(place)
    return places
