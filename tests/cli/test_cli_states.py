"""Test the output and the errors of `killpoint states`."""

from pathlib import Path

import pytest
from cli_runs import interrupted_after

SPACE = """
from killpoint.explore.states import StateSpace


class Steps(StateSpace):
    def __init__(self, most=3):
        self.most = most

    def initial(self):
        return 0

    def steps(self, number):
        yield f"[bold]one more than {number}", number + 1

    def wrong(self, number):
        return f"{number} is too many" if number > self.most else ""


class Fails(Steps):
    def steps(self, number):
        raise ZeroDivisionError("by its author")


class Other:
    pass
"""


@pytest.fixture(autouse=True)
def space(killpoint):
    Path("space.py").write_text(SPACE)


def test_a_violation_is_printed_with_its_path(killpoint):
    ended = killpoint("states", "space.py:Steps", "--set", "most=1")
    assert ended.code == 1
    assert ended.out.splitlines() == [
        "Wrong: 2 is too many.",
        "     1  [bold]one more than 0",
        "     2  [bold]one more than 1",
        "Found after 3 states, 2 steps between them; no shorter path leads to a violation.",
    ]


def test_states_that_all_hold_and_states_that_are_too_many(killpoint):
    ended = killpoint("states", "raft", "--set", "elections=1", "--json")
    assert (ended.code, ended.document["status"], ended.document["complete"]) == (0, "valid", True)
    ended = killpoint("states", "space.py:Steps", "--set", "most=100", "--most", "20")
    assert ended.code == 2
    assert ended.out.startswith("Unknown: 20 states, 20 steps between them, up to 19 from the beginning")


def test_an_interrupted_search_says_what_it_has_seen(killpoint, monkeypatch):
    with interrupted_after(2, monkeypatch):
        ended = killpoint("states", "space.py:Steps", "--set", "most=1e9")
    assert ended.code == 130
    assert "Unknown: 2,000 states" in ended.out


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["rft"], "there is no state space 'rft'; installed are raft; give yours as file.py:ClassName"),
        (["space.py:Other"], "'space.py:Other' is not a StateSpace class"),
        (["space.py:None_"], "cannot be loaded: AttributeError"),
        (["nowhere.py:Steps"], "there is no file nowhere.py"),
        (["space.py:Steps", "--set", "most"], "--set most: write NAME=VALUE"),
        (["space.py:Steps", "--set", "least=1"], "it takes most"),
        (["space.py:Steps", "--most", "0"], "--most 0 leaves nothing to visit"),
        (["space.py:Fails"], "space.py:Fails failed: ZeroDivisionError: by its author (space.py:21 in steps)"),
    ],
)
def test_bad_input_is_answered_with_a_sentence(killpoint, arguments, sentence):
    ended = killpoint("states", *arguments)
    assert ended.code == 3
    assert ended.out == ""
    assert sentence in ended.err.replace(f"{Path.cwd()}/", "")
    assert "Traceback" not in ended.err
