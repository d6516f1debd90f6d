"""Answers agree with what Python did, and keep secrets."""

from contextlib import suppress
from dataclasses import dataclass
from types import SimpleNamespace

import pytest
from test_traced_questions import add_up, prepare_function

from killpoint.explore.explain.questions.question import QuestionError
from killpoint.report.answers.masking import mask_rows
from killpoint.report.answers.text import format_rows


def echo(value):
    return value


def test_the_terminal_shows_the_last_values_of_a_loop():
    rows = prepare_function(lambda: add_up(100))("lines", "add_up")
    assert any("the last time" in line and "total=9900" in line for (line,) in format_rows(rows, full=False))


def test_a_small_float_is_not_shown_as_zero():
    assert prepare_function(lambda: echo(0.0004))("calls", "echo")[0].result == "0.0004"


def test_an_exception_that_ends_inside_a_handler_replaces_nothing():
    def clean_up():
        try:
            int("x")
        except ValueError:
            with suppress(OSError):
                raise OSError from None
        try:
            int("y")
        except ValueError:
            try:
                raise OSError  # noqa: TRY301
            except OSError:
                return

    ends = [row.handlers[-1].action for row in prepare_function(clean_up)("errors")]
    assert ends == ["caught at", "suppressed at", "caught at", "caught at"]


def test_statements_that_share_a_line_are_all_considered():
    def compact():
        # fmt: off
        term = 1; echo(term)  # noqa: E702
        with suppress(ValueError):
            try:
                int("x")
            except ValueError: term = 2; raise  # noqa: E701, E702
        # fmt: on

    ask = prepare_function(compact)
    assert [row.value for row in ask("writes", "term")] == [1, 2]
    assert ask("errors")[0].handlers[0].action == "passed at"


@dataclass(slots=True)
class Slotted:
    term: int = 0


def test_writes_by_name_are_found():
    def reflect(name="term"):
        slotted, plain = Slotted(), SimpleNamespace()
        setattr(slotted, name, 1)
        object.__setattr__(slotted, name, 2)
        delattr(slotted, name)
        plain.__dict__.update(term=3)
        vars(plain)[name] = 10**5000

    ask = prepare_function(reflect)
    assert [row.value for row in ask("writes", "term")] == [1, 2, "unset", 3, "<int of 16610 bits>"]
    with pytest.raises(QuestionError, match="no change"):
        ask("writes", "trem")


def test_a_secret_keeps_its_label_under_another_name():
    def log_in():
        api_key = "pO1iU8yT5rE2wQ9k3hH"[::-1]
        echo(api_key)
        settings = SimpleNamespace(password="kN6bV4tR9wP2mL7x8qZ"[::-1])
        echo(b"AUTH " + settings.password.encode())

    ask = prepare_function(log_in)
    key, password = (row.result for row in mask_rows(ask("calls", "echo")))
    assert key.startswith("'***")
    assert password.startswith("b'AUTH ***")
    assert mask_rows(ask("writes", "api_key"))[0].change == f"api_key = {key}"
