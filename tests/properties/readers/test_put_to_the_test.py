"""A valid verdict needs operations that could have revealed a violation, and results whose meaning is unambiguous."""

import json
from pathlib import Path

import pytest
from test_never_misread import ALL, events

from killpoint.checking import UnknownModelError, check
from killpoint.cli import main
from killpoint.properties import Status, Verdict
from killpoint.properties.readers import ReadError

Call = tuple[str, object, str, object]
"""Function, argument, outcome and result."""


def judged(folder: Path, model: str, *calls: Call, form: str = "json lines", **more: object) -> Verdict:
    """Check sequential operations, each from a different client."""
    path = folder / "history"
    rows = [
        row
        for number, (function, given, end, got) in enumerate(calls)
        for row in ((number, "invoke", function, given), (number, end, function, got))
    ]
    path.write_text(ALL[form](events(*rows)))
    return check(path, model, 10.0, **more)  # type: ignore[arg-type]


@pytest.mark.parametrize("form", ALL)
@pytest.mark.parametrize(
    ("model", "change", "ask", "answer", "missing"),
    [
        ("register", ("write", 5, "ok", 5), "read", 5, "no read ended ok"),
        ("cas-register", ("write", 5, "ok", 5), "read", 5, "no read or cas ended ok"),
        ("kv", ("put", ["k", "v"], "ok", ["k", "v"]), "get", ["k", "v"], "no get ended ok"),
        ("fifo-queue", ("enqueue", 5, "ok", 5), "dequeue", 5, "no dequeue ended ok"),
        ("stack", ("push", 5, "ok", 5), "pop", 5, "no pop ended ok"),
        ("grow-set", ("add", 5, "ok", 5), "read", [5], "no read ended ok"),
        ("counter", ("add", 5, "ok", 5), "read", 5, "no read ended ok"),
        (
            "list-append",
            ("txn", [["append", "k", 5]], "ok", [["append", "k", 5]]),
            "txn",
            [["r", "k", [5]]],
            "no transaction that reads ended ok",
        ),
    ],
)
def test_a_history_without_queries_is_unknown(
    form: str, model: str, change: Call, ask: str, answer: object, missing: str, tmp_path: Path
) -> None:
    asked = [["r", "k", None]] if ask == "txn" else ["k", None] if ask == "get" else None
    for end in ("fail", "info"):
        verdict = judged(tmp_path, model, change, (ask, asked, end, asked), form=form)
        assert (verdict.status, verdict.reason) == (Status.UNKNOWN, f"{missing}, so nothing was tested")
    assert judged(tmp_path, model, change, (ask, asked, "ok", answer), form=form).status is Status.VALID


def test_a_vacuous_history_exits_with_code_2_and_the_reason(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    judged(tmp_path, "register", ("write", 5, "info", None), ("read", None, "fail", None))
    assert main(["check", str(tmp_path / "history"), "--model", "register"]) == 2
    assert "no operation ended ok, so nothing was tested" in capsys.readouterr().out
    assert main(["check", str(tmp_path / "history"), "--model", "register,unhandled-errors"]) == 2


def test_without_any_value_nothing_can_be_wrong(tmp_path: Path) -> None:
    verdict = judged(tmp_path, "register", ("write", None, "ok", None), ("read", None, "ok", None))
    assert verdict.status is Status.UNKNOWN
    assert judged(tmp_path, "mutex", ("acquire", None, "ok", None)).status is Status.VALID


@pytest.mark.parametrize(
    ("model", "calls"),
    [
        ("kv", [("put", ["k", None]), ("get", ["k", None])]),
        ("register", [("write", ["k", None]), ("read", ["k", None])]),
        ("register,mutex", [("write", 1), ("acquire", None)]),
        ("versioned-register", [("write", 1)]),
        ("causal-reverse", [("write", 1), ("write", 2), ("read", None)]),
        ("unique-ids", [("generate", 1)]),
        ("lease", [("release", None)]),
        *((model, [("txn", [["w", "k", None]]), ("txn", [["r", "k", None]])]) for model in ("multi-register", "long-fork")),
    ],
)
def test_a_history_without_data_to_compare_is_unknown(model: str, calls: list[tuple[str, object]], tmp_path: Path) -> None:
    verdict = judged(tmp_path, model, *((function, value, "ok", value) for function, value in calls))
    assert verdict.status is Status.UNKNOWN
    assert "so nothing was tested" in verdict.reason


# -- what a compare-and-set returns -----------------------------------------------------------

TAKEN = ("write", 7, "ok", 7)


@pytest.mark.parametrize("form", ALL)
def test_a_swap_that_may_have_been_refused_names_the_option_to_set(form: str, tmp_path: Path) -> None:
    """The cas returned its new value, which could also be a count of zero changed rows."""
    calls: tuple[Call, ...] = (TAKEN, ("cas", [7, 0], "ok", 0), ("read", None, "ok", 0))
    with pytest.raises(ReadError, match=r"line \d+: cas\(7, 0\) -> 0 .* set the option cas-returns=changed .* or cas-returns=new"):
        judged(tmp_path, "cas-register", *calls, form=form)
    assert judged(tmp_path, "cas-register", *calls, form=form, options={"cas-returns": "new"}).status is Status.VALID
    assert judged(tmp_path, "cas-register", *calls, form=form, options={"cas-returns": "changed"}).status is Status.INVALID


@pytest.mark.parametrize(
    ("swaps", "left"),
    [
        ([([7, 8], True), ([7, 9], False)], 8),
        ([([7, 8], 1), ([7, 9], 0)], 8),
        ([([7, 0], 0), ([0, 5], 5)], 5),
        ([([7, 0], 7), ([0, 5], 0)], 5),
        ([([7, 8], 41), ([8, 9], 42)], 9),
        ([([7, 8], "OK"), ([8, 9], "OK")], 9),
        ([([7, 1], 1)], 1),
    ],
)
def test_the_meaning_of_cas_results_is_inferred_from_all_of_them(swaps: list[tuple[object, object]], left: int, tmp_path: Path) -> None:
    calls = [TAKEN, *(("cas", given, "ok", got) for given, got in swaps)]
    assert judged(tmp_path, "cas-register", *calls, ("read", None, "ok", left)).status is Status.VALID
    assert judged(tmp_path, "cas-register", *calls, ("read", None, "ok", 7)).status is Status.INVALID


def test_an_unexpected_cas_result_gets_a_hint(tmp_path: Path) -> None:
    """The second cas returned the value that it found, 8."""
    calls: tuple[Call, ...] = (TAKEN, ("cas", [7, 8], "ok", 7), ("cas", [7, 9], "ok", 8), ("read", None, "ok", 8))
    with pytest.raises(ReadError, match="cas-returns=old"):
        judged(tmp_path, "cas-register", *calls)
    assert judged(tmp_path, "cas-register", *calls, options={"cas-returns": "old"}).status is Status.VALID
    assert judged(tmp_path, "cas-register", *calls, options={"cas-returns": "nothing"}).status is Status.INVALID
    with pytest.raises(UnknownModelError, match="a cas returns one of changed, old, new, nothing"):
        judged(tmp_path, "cas-register", *calls, options={"cas-returns": "rows"})


def test_a_cas_that_returns_the_initial_value_is_not_taken_for_a_success(tmp_path: Path) -> None:
    calls: tuple[Call, ...] = (("cas", [1, 2], "ok", 5), ("read", None, "ok", 2))
    with pytest.raises(ReadError, match="cas-returns=old"):
        judged(tmp_path, "cas-register", *calls, options={"initial": 5})
    assert judged(tmp_path, "cas-register", *calls, options={"initial": 5, "cas-returns": "old"}).status is Status.INVALID


# -- stores, names, types, times --------------------------------------------------------------


@pytest.mark.parametrize("form", ALL)
@pytest.mark.parametrize("spell", [str, str.capitalize, str.upper])
def test_a_store_deletes_and_its_functions_may_have_capitals(form: str, spell: type[str], tmp_path: Path) -> None:
    put, delete, get = map(spell, ("put", "delete", "get"))
    for again, found, expected in (
        ([], None, Status.VALID),
        ([], "v", Status.INVALID),
        ([(put, ["k", "w"], "ok", ["k", "w"])], "w", Status.VALID),
        ([(put, ["k", "w"], "ok", ["k", "w"])], "v", Status.INVALID),
    ):
        calls = [(put, ["k", "v"], "ok", ["k", "v"]), (delete, "k", "ok", "k"), *again, (get, ["k", None], "ok", ["k", found])]
        assert judged(tmp_path, "kv", *calls, form=form).status is expected


def test_a_delete_that_returned_false_found_no_key(tmp_path: Path) -> None:
    calls: tuple[Call, ...] = (("put", ["k", "v"], "ok", None), ("delete", "k", "ok", False))
    assert judged(tmp_path, "kv", *calls, ("get", "k", "ok", "v")).status is Status.INVALID
    assert judged(tmp_path, "kv", *calls[::-1], ("get", "k", "ok", "v")).status is Status.VALID


@pytest.mark.parametrize(
    ("model", "calls", "said"),
    [
        ("register", [("write", 12, "ok", 12), ("read", None, "ok", "12")], "12 is a number and '12' a string"),
        ("kv", [("put", ["k", "3"], "ok", None), ("get", "k", "ok", 3)], "3 is a number and '3' a string"),
        ("fifo-queue", [("enqueue", True, "ok", None), ("dequeue", None, "ok", "true")], "True is a truth value and 'true' a string"),
        (
            "list-append",
            [("txn", [["append", "k", 4]], "ok", [["append", "k", 4]]), ("txn", [["r", "k", None]], "ok", [["r", "k", ["4"]]])],
            "4 is a number",
        ),
    ],
)
def test_a_number_read_back_as_a_string_gets_a_hint(model: str, calls: list[Call], said: str, tmp_path: Path) -> None:
    verdict = judged(tmp_path, model, *calls)
    assert verdict.evidence is not None
    assert said in "\n".join(verdict.evidence.lines)


def test_times_in_the_wrong_unit_do_not_hide_stale_reads(tmp_path: Path) -> None:
    """Milliseconds since the beginning look like a test of eight microseconds."""
    path = tmp_path / "history"
    rows = events((0, "invoke", "write", 7), (0, "ok", "write", 7), (0, "invoke", "write", 8), (0, "ok", "write", 8))
    rows += events((1, "invoke", "read", None), (1, "ok", "read", 7))
    times = (0, 3, 10, 12, 8000, 8004)
    path.write_text("\n".join(json.dumps(row | {"time": time}) for row, time in zip(rows, times, strict=True)))
    verdict = check(path, "register", consistency="staleness=1")
    assert verdict.status is Status.UNKNOWN
    assert "name the field time_ms" in verdict.reason
    path.write_text(path.read_text().replace('"time"', '"time_ms"'))
    assert check(path, "register", consistency="staleness=1").status is Status.INVALID
    assert check(path, "register", consistency="staleness=9").status is Status.VALID
