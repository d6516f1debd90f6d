"""The text and the HTML of a race report, and the lines of the overrides that cause races."""

import pytest

from killpoint.report.failures.race_html import race_report_html
from killpoint.report.failures.races import Interleaving, Interruption, Place, RaceLine, RaceReport, SharedVariable, race_report_lines
from killpoint.report.text import override_text
from killpoint.sim.schedule import DelayNoise, PreemptNoise

LINE = Place("a.py", 3, "add", "n += 1")


def make_report(last_time=0.0, actor="A", place=LINE, name="n"):
    rows = (
        RaceLine(actor, "thread", 0.0, place, reads=(name,)),
        Interruption(actor, "preemption", 0.0, place=place, inside="before store", operand=name),
        RaceLine("B", "thread", 0.0, place, reads=(name,), writes=(name,), skipped=2),
        RaceLine(actor, "thread", last_time, place, writes=(name,)),
    )
    return RaceReport((Interleaving("n1", rows, (SharedVariable(name, (actor, "B")),), True, (place, place)),), 1, "3.12")


def test_a_race_inside_a_line_is_a_table():
    assert race_report_lines(make_report()) == [
        "Interleaving on n1 at 0.000 s, with the shared variable n:",
        "    A  a.py:3  n += 1  <- reads n",
        "    A  -- preempted within a.py:3, before it writes n --",
        "       ... 2 lines not shown",
        "    B  a.py:3  n += 1  <- reads and writes n",
        "    A  a.py:3  n += 1  <- writes n",
        (
            "This needs a free-threaded build: with the GIL, CPython 3.12 does not switch threads within a.py:3.  "
            "Another interleaving may fail with the GIL too."
        ),
        "Not shown: 1 more preemption (a decision can apply each time that its line runs).",
    ]


def test_a_time_is_shown_where_it_changes():
    times = [line[4:11].strip() for line in race_report_lines(make_report(last_time=0.25))[1:6]]
    assert times == ["0.000 s", "", "", "", "0.250 s"]


def test_names_and_source_stay_text():
    markup = "<script>\x1b[2J"
    report = make_report(actor=markup, place=Place(markup, 3, markup, markup), name=markup)
    assert "<script>" not in race_report_html(report)
    assert "&lt;script&gt;" in race_report_html(report)
    assert "\x1b" not in "".join(race_report_lines(report))


@pytest.mark.parametrize(
    ("override", "text"),
    [
        (PreemptNoise("n1", 1, 0.0, "a.py", 3, 0, 0.01), "preempt n1 for 0.01 s before a.py:3"),
        (PreemptNoise("n1", 1, 0.0, "a.py", 3, 1, 0.0, thread=2, store=1), "preempt thread 2 of n1 before store 1 of a.py:3, the 2nd time"),
        (DelayNoise("n1", 1, "timer", 0.0, 0, 0.002, "a.py:3"), "delay a timer of n1 by 0.002 s at a.py:3"),
        (DelayNoise("n1", 1, "timeout", 0.0, 0, 0.05, "a.py:3"), "delay n1 by 0.05 s, so that its timeout at a.py:3 expires"),
        (DelayNoise("n1", 1, "order", 0.0, 0, 0.0), "n1 handles its ready sockets in reverse order"),
    ],
)
def test_an_override_says_what_it_does(override, text):
    assert override_text(override) == text
