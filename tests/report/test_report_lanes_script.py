"""Test the geometry in `lanes.js` without a browser: linearization points, visibility and hit tests."""

import json
import random
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("py_mini_racer")

import msgspec
import py_mini_racer
from history_pages import STALE, Row, history_of, long_register, page_of, table_of

from killpoint import report
from killpoint.properties import KeyValue

SCRIPT = (Path(report.__path__[0]) / "assets" / "lanes.js").read_text(encoding="utf-8")


class Engine:
    """The script with the history of a page."""

    def __init__(self, page: str) -> None:
        self._context = py_mini_racer.MiniRacer()
        self._context.eval(SCRIPT)
        self._context.eval(f"const history = readHistory({msgspec.json.encode(table_of(page)).decode()});")
        self._context.eval("history.evenOut(Array.from({ length: history.count }, (_, i) => i));")
        finite = "Array.from(value, (x) => (x === Infinity ? null : x))"
        self._context.eval(f"const plain = (value) => (ArrayBuffer.isView(value) ? {finite} : value);")

    def __call__(self, expression: str) -> Any:
        return json.loads(self._context.eval(f"JSON.stringify(plain({expression}))"))


@pytest.mark.parametrize("axis", ["time", "even"])
def test_linearization_points_are_monotonic_and_inside_their_bars(axis: str) -> None:
    engine = Engine(page_of(long_register(300)))
    begins, ends, end = engine(f"history.axes.{axis}.from"), engine(f"history.axes.{axis}.to"), engine(f"history.axes.{axis}.end")
    order, points = engine("history.orders[0][0].list"), engine(f'history.pointsOf(history.orders[0][0], "{axis}")')
    assert len(order) == 300
    assert points == sorted(points)
    for number, point in zip(order, points, strict=True):
        assert begins[number] <= point <= (end if ends[number] is None else ends[number])


def test_partial_orders_end_before_the_return_that_they_cannot_pass() -> None:
    engine = Engine(page_of(STALE))
    points = engine('history.pointsOf(history.orders[0][0], "time")')
    assert engine("history.orders[0][0].stuck") == 4
    assert points == sorted(points)
    assert points[-1] <= engine("history.axes.time.to")[4]


def test_states_are_those_of_the_order_one_after_the_other() -> None:
    rows: list[Row] = [("a", "append", ("x", "1 "), None, 0.0, 1.0), ("a", "get", "x", "1 ", 2.0, 3.0)]
    engine = Engine(page_of(history_of([*rows, ("a", "append", ("x", "2 "), None, 4.0, 5.0)]), KeyValue()))
    assert engine("history.text(history.initial)") == "''"
    assert engine("Array.from(history.orders[0][0].after).map(history.text)") == ["'1 '", "'1 '", "'1 2 '"]
    assert engine("history.title(1)") == "a get('x') → '1 '"


def test_pending_operations_never_end_and_say_when_they_were_given_up() -> None:
    engine = Engine(page_of(STALE))
    assert engine("history.axes.time.to")[3] is None
    assert engine("history.axes.even.to")[3] is None
    assert engine("history.bands.map((band) => band.time)") == [[100_000, 650_000], [800_000, 1_100_000]]


def test_visibility_and_hit_tests_match_a_linear_scan() -> None:
    engine = Engine(page_of(long_register(200, clients=3)))
    begins, ends = engine("history.axes.time.from"), engine("history.axes.time.to")
    lanes = engine("history.lanesOf(() => true).map((lane) => lane.list)")
    assert sorted(number for lane in lanes for number in lane) == [*range(200)]
    source = random.Random(2)
    for _ in range(60):
        lane = source.randrange(3)
        left = source.uniform(-1e5, 4e6)
        right = left + source.uniform(0, 1e6)
        listed = f"history.lanesOf(() => true)[{lane}].list"
        first, last = engine(f"inSight({listed}, history.axes.time, {left}, {right})")
        seen = [number for number in lanes[lane] if begins[number] <= right and ends[number] >= left]
        assert lanes[lane][first:last] == seen
        pointed = engine(f"operationAt({listed}, history.axes.time, {left}, 500)")
        away = {number: max(begins[number] - left, left - ends[number], 0) for number in lanes[lane]}
        nearest = min(away.values())
        assert pointed == -1 if nearest > 500 else away[pointed] == nearest


def test_zooming_keeps_what_is_under_the_pointer() -> None:
    engine = Engine(page_of(STALE))
    source = random.Random(3)
    for _ in range(40):
        left, scale, pixel = source.uniform(0, 1e6), source.uniform(0.001, 1), source.uniform(0, 1000)
        factor = source.uniform(0.5, 2)
        after = engine(f"zoomed({{ left: {left}, scale: {scale} }}, {factor}, {pixel}, {{ least: 1e-4, most: 2 }})")
        assert after["left"] + pixel / after["scale"] == pytest.approx(left + pixel / scale)
    assert engine("zoomed({ left: 0, scale: 1 }, 1000, 0, { least: 0.1, most: 4 }).scale") == 4
    assert engine("held({ left: 900, scale: 1 }, 1000, 500)") == {"scale": 1, "left": 550}
    assert engine("held({ left: -900, scale: 1 }, 1000, 500)") == {"scale": 1, "left": -50}


def test_ticks_are_round_and_not_too_close() -> None:
    engine = Engine(page_of(STALE))
    for scale in (1e-5, 0.003, 0.2, 7.0):
        step = engine(f"tickStep({scale}, 90, 1)")
        assert step * scale >= 89
        assert str(step).strip("0.")[:1] in "125"
    assert engine("tickText(1500000, 500000)") == "1.5"
    assert engine("tickText(2000000, 1000000)") == "2"


def test_ticks_are_round_in_the_time_of_the_file() -> None:
    engine = Engine(page_of(STALE))
    assert engine("history.origin") == 10_000_000
    assert engine("ticksOf(history.axes.time, -50, 1100000, 500000).map((at) => tickText(at + history.origin, 500000))") == [
        "10.0",
        "10.5",
        "11.0",
    ]
    assert engine("ticksOf({ origin: 300 }, 0, 900, 500)") == [200, 700]
    assert engine("ticksOf(history.axes.even, 0, 5, 2)") == [0, 2, 4]
    assert engine("history.axes.even.times.length") == engine("history.axes.even.events.length")


def test_processes_of_the_evidence_have_their_names_on_the_lanes_that_they_share() -> None:
    """Each client performs two operations.  The second to last operation reads a stale value."""
    rows: list[Row] = [(f"client-{number}", "write", number, None, number / 10, number / 10 + 0.18) for number in range(200)]
    rows += [("reader-of-the-past", "read", None, 190, 21.0, 21.1), ("client-x", "read", None, 199, 21.3, 21.4)]
    engine = Engine(page_of(history_of(rows)))
    lanes = engine("history.lanesOf(() => true)")
    assert max(len(lane["names"]) for lane in lanes) > 2
    told = engine("history.lanesOf(() => true).map((lane) => history.labelOf(lane, [0, lane.list.length], 22))")
    assert {"client-190", "client-199", "reader-of-the-past"} <= set(told), "each process in the evidence has its own lane"
    for lane, label in zip(lanes, told, strict=True):
        assert label.split()[0] in lane["names"]
        assert len(label) <= 22
    assert engine("history.labelOf({ names: ['client-7', 'client-8'], list: [8] }, [0, 1], 12)") == "client-8 +1"
    assert engine("history.labelOf({ names: ['client-7'], list: [7] }, [0, 1], 5)") == "clie…"


def test_the_initial_zoom_is_the_widest_legible_one() -> None:
    engine = Engine(page_of(long_register(900)))
    begins, ends = engine("history.axes.time.from"), engine("history.axes.time.to")
    for number in (0, 450, 899):
        found = engine(f"closeUp(history.axes.time, Array.from(history.id, (_, i) => i), {number}, [], 900, 30)")
        left, right = found["stretch"]
        assert left <= begins[number] <= ends[number] <= right
        assert found["clear"] == ((ends[number] - begins[number]) * 900 >= 30 * (right - left))
        assert sum(left <= begin <= right for begin in begins) >= 5, "a few around it"


# -- edges between transactions ---------------------------------------------------------------------

BOXES = {0: (80, 700, 30, 80), 1: (200, 500, 160, 210), 2: (520, 900, 290, 340), 3: (720, 900, 30, 80)}
STEPS = [(0, 1, "ww x"), (1, 0, "rw y"), (1, 2, "realtime"), (2, 1, "rw x"), (0, 2, "wr x"), (0, 3, "process"), (3, 2, "wr long-key")]


def test_labels_of_edges_keep_clear_of_transactions_and_of_each_other() -> None:
    engine = Engine(page_of(STALE))
    boxes = [[number, dict(zip(("left", "right", "top", "bottom", "flag"), (*box, 25), strict=True))] for number, box in BOXES.items()]
    arrows = engine(f"arrowsOf(new Map({json.dumps(boxes)}), {json.dumps(STEPS)}, (told) => 7 * told.length + 6)")
    taken = [*BOXES.values()]
    for (before, after, _told), arrow in zip(STEPS, arrows, strict=True):
        for end, number in (("from", before), ("to", after)):
            left, right, top, bottom = BOXES[number]
            assert left <= arrow[end][0] <= right, "each end is at its transaction"
            assert top <= arrow[end][1] <= bottom
        x, y, width = arrow["label"]
        label = x - width / 2, x + width / 2, y - 7, y + 7
        assert all(label[1] <= one[0] or label[0] >= one[1] or label[3] <= one[2] or label[2] >= one[3] for one in taken)
        taken.append(label)
