"""Histories that could be misread silently are read correctly in every format, or rejected with the cause."""

import io
import json
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from pathlib import Path

import pytest
from test_histories_of_beginners import FORMS, edn

from killpoint.checking import check
from killpoint.properties import History, HistoryError, Outcome, Status, graph_property, verdict_of
from killpoint.properties.consistency import BoundedStaleness
from killpoint.properties.readers import ReadError, read_history
from killpoint.properties.readers.files import decode
from killpoint.properties.workloads import Compose, Lease
from killpoint.properties.writers import export

Row = dict[str, object]
Form = Callable[[list[Row]], str]


def history_of(text: str) -> History:
    return decode(io.BytesIO(text.encode()), "h")


def in_table(rows: list[Row], separator: str = ",") -> str:
    """Format a cell as a spreadsheet does: strings unquoted, and None empty."""

    def cell(one: object) -> str:
        text = one if isinstance(one, str) else "" if one is None else json.dumps(one)
        return '"' + text.replace('"', '""') + '"' if set(text) & {separator, '"', "\n"} else text

    names = dict.fromkeys(name for row in rows for name in row)
    return "\n".join(separator.join(map(cell, line)) for line in [[*names], *([row.get(name) for name in names] for row in rows)])


def in_vectors(rows: list[Row]) -> str:
    return "\n".join(f"[{row['process']} :{row['type']} :{row['f']} {edn(row.get('value'))}]" for row in rows)


ALL: dict[str, Form] = {**FORMS, "table": in_table, "vectors": in_vectors}


def events(*rows: tuple[int | str, str, str, object]) -> list[Row]:
    return [dict(zip(("process", "type", "f", "value"), row, strict=True)) for row in rows]


def status(folder: Path, text: str, model: str, **more: object) -> Status:
    path = folder / "history"
    path.write_text(text)
    return check(path, model, 10.0, **more).status  # type: ignore[arg-type]


# -- a value that only the completion has -----------------------------------------------------


@pytest.mark.parametrize("form", ALL)
@pytest.mark.parametrize(
    ("model", "function", "value", "ask", "right", "wrong"),
    [
        ("register", "write", 8, "read", 8, 9),
        ("kv", "put", ["k", "v"], "get", ["k", "v"], ["k", "w"]),
        ("fifo-queue", "enqueue", 8, "dequeue", 8, 9),
        ("grow-set", "add", 8, "read", [8], [9]),
        ("list-append", "txn", [["append", "k", 8]], "txn", [["r", "k", [8]]], [["r", "k", [9]]]),
    ],
)
def test_an_argument_is_recovered_from_the_completion(
    form: str, model: str, function: str, value: object, ask: str, right: object, wrong: object, tmp_path: Path
) -> None:
    for answer, expected in ((right, Status.VALID), (wrong, Status.INVALID)):
        rows = events((0, "invoke", function, None), (0, "ok", function, value), (1, "invoke", ask, None), (1, "ok", ask, answer))
        assert status(tmp_path, ALL[form](rows), model) is expected


@pytest.mark.parametrize("form", ALL)
def test_an_unknown_write_without_a_value_is_rejected(form: str) -> None:
    begun = events((0, "invoke", "write", None), (0, "ok", "write", 1), (1, "invoke", "write", None))
    with pytest.raises(ReadError, match="a write of process 1 has an unknown outcome and no recorded value"):
        history_of(ALL[form](begun))
    failed = history_of(ALL[form]([*begun, *events((1, "fail", "write", None))]))
    assert [one.argument for one in failed.operations] == [1, None]
    known = history_of(ALL[form]([*begun, *events((1, "info", "write", 2))]))
    assert [(one.argument, one.outcome) for one in known.operations] == [(1, Outcome.OK), (2, Outcome.INFO)]


@pytest.mark.parametrize("form", ALL)
def test_nil_is_a_real_argument_if_other_writes_return_results(form: str) -> None:
    rows = events((0, "invoke", "write", 1), (0, "ok", "write", "done"), (0, "invoke", "write", None), (0, "ok", "write", "done"))
    assert [one.argument for one in history_of(ALL[form](rows)).operations] == [1, None]


def test_a_result_is_not_mistaken_for_an_argument() -> None:
    rows = events((0, "invoke", "add", None), (0, "ok", "add", {"val": 1, "sts": 5}), (1, "invoke", "add", None), (1, "info", "add", None))
    assert [one.argument for one in history_of(FORMS["json"](rows)).operations] == [None, None]
    rows = events(*((0, kind, "write", done) for _ in range(2) for kind, done in (("invoke", None), ("ok", True))))
    with pytest.raises(ReadError, match="no write has an argument, and each returned True"):
        history_of(FORMS["json"](rows))
    rows = events((0, "invoke", "write", None), (0, "ok", "write", ["k", 1]))
    with pytest.raises(ReadError, match="may be a value, or a key and its value"):
        history_of(FORMS["json"](rows))


# -- times ------------------------------------------------------------------------------------

YEAR_2026 = 1_767_225_600
STALE = ((0, "write", 7, 0.0), (0, "write", 8, 0.5), (1, "read", 7, 3.0))


@pytest.mark.parametrize("form", ["json lines", "json", "edn", "table"])
@pytest.mark.parametrize(("name", "unit"), [("time", 10**9), ("time_us", 10**6), ("time_ms", 10**3), ("time_s", 1)])
def test_staleness_is_measured_in_the_named_unit(form: str, name: str, unit: int, tmp_path: Path) -> None:
    """The read is two and a half seconds behind; in whole seconds, three."""
    rows = []
    for process, function, value, at in STALE:
        for kind, later in (("invoke", 0.0), ("ok", 0.01)):
            time = round((YEAR_2026 + at + later) * unit)
            told = None if function == "read" and kind == "invoke" else value
            rows.append({"process": process, "type": kind, "f": function, "value": told, name: time})
    assert status(tmp_path, ALL[form](rows), "register", consistency="staleness=1") is Status.INVALID
    assert status(tmp_path, ALL[form](rows), "register", consistency="staleness=9") is Status.VALID


@pytest.mark.parametrize(("suffix", "unit"), [("", 10**9), ("_us", 10**6), ("_ms", 10**3), ("_s", 1)])
def test_one_record_operations_name_their_unit(suffix: str, unit: int, tmp_path: Path) -> None:
    rows: list[Row] = []
    for process, function, value, at in ((0, "write", 7, 0.0), (0, "write", 8, 1.0), (1, "read", 7, 4.0)):
        start, end = (round((YEAR_2026 + time) * unit) for time in (at, at + 0.1))
        rows.append({"client": process, "op": function, "value": value, f"start{suffix}": start, f"end{suffix}": end})
    for form in ("json lines", "json", "table"):
        assert status(tmp_path, ALL[form](rows), "register", consistency="staleness=1") is Status.INVALID
        assert status(tmp_path, ALL[form](rows), "register", consistency="staleness=9") is Status.VALID


@pytest.mark.parametrize("form", ["json lines", "edn", "table"])
@pytest.mark.parametrize("unit", [10**6, 10**3, 1])
def test_a_guessed_unit_only_scales_the_shown_times(form: str, unit: int, tmp_path: Path) -> None:
    """In microseconds, these are also the nanoseconds of a monotonic clock after 20 days.  The read would then be 2.5 ms behind."""
    rows = []
    for process, function, value, at in STALE:
        for kind, later in (("invoke", 0.0), ("ok", 0.01)):
            told = None if function == "read" and kind == "invoke" else value
            rows.append({"process": process, "type": kind, "f": function, "value": told, "time": round((YEAR_2026 + at + later) * unit)})
    file = tmp_path / "history"
    file.write_text(ALL[form](rows))
    write, _, read = read_history(file).operations
    assert read.invoked_at - write.invoked_at == pytest.approx(3)
    assert check(file, "register").status is Status.INVALID
    with pytest.raises(ReadError, match=r"staleness needs the unit of the times.*time_ns"):
        check(file, "register", consistency="staleness=1")


@pytest.mark.parametrize(("suffix", "is_refused"), [("", True), ("_ns", False)])
def test_a_lease_is_not_judged_in_a_guessed_unit(suffix: str, is_refused: bool, tmp_path: Path) -> None:
    """A second holder comes after 0.1 s of a lease of 10 s.  In microseconds, that would be 100 s."""
    rows = []
    for token, begin in enumerate((YEAR_2026 * 10**6, YEAR_2026 * 10**6 + 10**8), 1):
        rows.append({"client": token, "op": "acquire", "result": token, f"start{suffix}": begin, f"end{suffix}": begin + 10**6})
    file = tmp_path / "history"
    file.write_text(ALL["json lines"](rows))
    if is_refused:
        with pytest.raises(ReadError, match="lease needs the unit of the times"):
            check(file, "lease", options={"duration": 10})
    else:
        assert check(file, "lease", options={"duration": 10}).status is Status.INVALID


@pytest.mark.parametrize("form", ["json lines", "table"])
def test_sparse_milliseconds_are_not_measured_as_nanoseconds(form: str, tmp_path: Path) -> None:
    """The read is ten minutes behind.  In nanoseconds, that would be less than a millisecond."""
    rows: list[Row] = []
    for number, (function, value) in enumerate((("write", 7), ("write", 8), ("read", 7))):
        start = (YEAR_2026 + 600 * number) * 1000
        rows.append({"client": number, "op": function, "value": value, "start": start, "end": start + 5})
    file = tmp_path / "history"
    file.write_text(ALL[form](rows))
    with pytest.raises(ReadError, match="staleness needs the unit of the times"):
        check(file, "register", consistency="staleness=1")
    assert "the unit of the times was guessed" in export(read_history(file), "jsonl").notes[-1]


def test_relative_nanoseconds_are_not_rescaled() -> None:
    """A part of a history may start half an hour after time zero."""
    times = [1_800_000_000_000 + 3_000_000 * number for number in range(4)]
    rows = events((0, "invoke", "write", 7), (0, "ok", "write", 7), (1, "invoke", "read", None), (1, "ok", "read", 7))
    read = history_of(FORMS["json lines"]([row | {"time": time} for row, time in zip(rows, times, strict=True)]))
    assert [event.time for event in read] == [time / 1e9 for time in times]


# -- names of clients, and of fields ----------------------------------------------------------


@pytest.mark.parametrize("form", ["json lines", "json", "edn", "log", "table"])
@pytest.mark.parametrize("name", ["auditor", "n2.local:80", "b-7", "writer 0"])
def test_operations_of_named_clients_are_read(form: str, name: str, tmp_path: Path) -> None:
    rows = events((0, "invoke", "write", 7), (0, "ok", "write", 7), (name, "invoke", "read", None), (name, "ok", "read", 6))
    if form == "log" and " " in name:
        return  # a name with a space cannot be separated from the logger's prefix
    text = ALL[form](rows)
    assert status(tmp_path, text, "register") is Status.INVALID
    assert history_of(text).operations[1].process == name


def test_history_txt_allows_named_clients_and_missing_values(tmp_path: Path) -> None:
    text = "0\t:invoke\t:acquire\n0\t:ok\t:acquire\nclient 0\t:invoke\t:acquire\nclient 0\t:ok\t:acquire\n"
    assert status(tmp_path, text, "mutex") is Status.INVALID
    assert [one.process for one in history_of(text).operations] == ["0", "client 0"]
    assert status(tmp_path, text.replace("\t", "  ").replace("client 0", "c0"), "mutex") is Status.INVALID
    with pytest.raises(ReadError, match="line 2: this looks like an operation"):
        history_of("0\t:invoke\t:read\tnil\n0\t:ok\t\n0\t:ok\t:read\t1\n")


@pytest.mark.parametrize("form", ["json lines", "json", "edn", "table"])
def test_fields_have_the_same_names_in_events_as_in_whole_operations(form: str, tmp_path: Path) -> None:
    day = "2026-03-04T05:06:07."
    for answer, expected in ((7, Status.VALID), (6, Status.INVALID)):
        rows: list[Row] = [
            {"client": "a", "op": "write", "type": "invoke", "input": 7, "timestamp": f"{day}100Z"},
            {"client": "a", "op": "write", "type": "ok", "timestamp": f"{day}200Z"},
            {"client": "b", "op": "read", "type": "invoke", "timestamp": f"{day}300Z"},
            {"client": "b", "op": "read", "type": "ok", "output": answer, "timestamp": f"{day}400Z"},
        ]
        text = ALL[form](rows)
        assert status(tmp_path, text, "register") is expected
        first, *_, last = history_of(text)
        assert last.time - first.time == pytest.approx(0.3)


@pytest.mark.smoke("semaphore-s2-json lines-5")
@pytest.mark.slow
@pytest.mark.parametrize("rows", [5, 3000])
@pytest.mark.parametrize("form", ["json lines", "json", "table"])
@pytest.mark.parametrize(("name", "value"), [("semaphore", "s2"), ("denied", True), ("epoch", 4)])
def test_an_unknown_field_is_found_anywhere_in_the_file(form: str, name: str, value: object, rows: int, tmp_path: Path) -> None:
    once = events(*((0, kind, function, None) for function in ("acquire", "release") for kind in ("invoke", "ok")))
    last = events((1, "invoke", "acquire", None), (1, "ok", "acquire", None))
    text = ALL[form]([*once * rows, last[0], last[1] | {name: value}])
    with pytest.raises(ReadError, match=rf"unknown field {name}: .* --ignore {name}$"):
        history_of(text)
    path = tmp_path / "history"
    path.write_text(text)
    assert len(read_history(path, ignored=[name]).operations) == 2 * rows + 1


def test_edn_rejects_only_significant_unknown_fields(tmp_path: Path) -> None:
    lock = "{:process %d :type %s :f :acquire :value nil %s}\n"
    two = "".join(lock % (process, kind, f':mutex "{name}"') for process, name in ((0, "a"), (1, "b")) for kind in (":invoke", ":ok"))
    with pytest.raises(ReadError, match=r"the field mutex has several values, .* --ignore mutex"):
        history_of(two)
    assert status(tmp_path, two.replace('"b"', '"a"'), "mutex") is Status.INVALID
    assert status(tmp_path, two.replace(":mutex", ":key"), "mutex") is Status.VALID
    for flag in (":refused true", ":granted? false"):
        with pytest.raises(ReadError, match="suggests that an ok operation was rejected"):
            history_of(lock % (0, ":invoke", "") + lock % (0, ":ok", flag))
    assert len(history_of(lock % (0, ":invoke", "") + lock % (0, ":fail", ":refused true :final? true")).operations) == 1


@pytest.mark.parametrize("form", ["json lines", "json"])
def test_input_and_output_may_be_structures(form: str, tmp_path: Path) -> None:
    """Porcupine's Go structs have this shape."""
    for answer, expected in (("v", Status.VALID), ("w", Status.INVALID)):
        rows: list[Row] = [
            {"ClientId": 3, "Input": {"Op": "put", "Key": "k", "Value": "v"}, "Call": 100, "Output": {"Value": ""}, "Return": 120},
            {"ClientId": 4, "Input": {"Op": "get", "Key": "k", "Value": ""}, "Call": 130, "Output": {"Value": answer}, "Return": 140},
        ]
        assert status(tmp_path, FORMS[form](rows), "kv") is expected


# -- tables -----------------------------------------------------------------------------------


@pytest.mark.parametrize("separator", [",", ";", "\t"])
def test_a_table_is_read_however_it_was_saved(separator: str, tmp_path: Path) -> None:
    text = "a,b;c\td"
    rows = events((0, "invoke", "cas", [7, 8]), (0, "fail", "cas", [7, 8]), (0, "invoke", "write", text), (0, "ok", "write", text))
    plain = in_table(rows, separator)
    history = history_of(plain)
    assert [one.argument for one in history.operations] == [(7, 8), "a,b;c\td"]
    for saved in (plain.replace("\n", "\r\n"), "\ufeff" + plain, f"Results of today\n\n{plain}\n\n", plain.replace("invoke", ":invoke")):
        assert history_of(saved).operations == history.operations


def test_cells_that_differ_stay_different() -> None:
    cells = ["7", "007", "1.1", "1.10", '"""7"""', "true", "", "x y", "[7 8]"]
    table = "process,type,f,value\n" + "".join(f"{number},invoke,write,{cell}\n" for number, cell in enumerate(cells))
    assert [one.argument for one in history_of(table).operations] == [7, "007", 1.1, "1.10", "7", True, None, "x y", (7, 8)]
    with pytest.raises(ReadError, match="line 11: value is None, which could be a string or a missing value: leave the cell empty"):
        history_of(f"{table}99,invoke,write,None\n")
    with pytest.raises(ReadError, match="line 11: this row has 5 cells, but the header has 4 columns"):
        history_of(f"{table}99,invoke,write,1,2\n")


@pytest.mark.parametrize(("suffix", "is_refused"), [("", True), ("_ns", False)])
def test_a_property_that_measures_durations_refuses_a_guessed_unit_itself(suffix: str, is_refused: bool, tmp_path: Path) -> None:
    file = tmp_path / "history"
    row: Row = {"client": 1, "op": "write", "value": 7, f"start{suffix}": YEAR_2026 * 10**6, f"end{suffix}": YEAR_2026 * 10**6 + 5}
    file.write_text(ALL["json lines"]([row]))
    history = read_history(file)
    own = graph_property(lambda _graph: True, measures_durations=True)
    checks = [partial(check, history, own), partial(own.check, history), partial(verdict_of, own, history)]
    for prop in (BoundedStaleness(), Lease(), Compose(BoundedStaleness())):
        checks += [partial(verdict_of, prop, history), partial(prop.judge, history.operations)]
    for run_check in checks:
        with pytest.raises(HistoryError, match="needs the unit of the times") if is_refused else nullcontext():
            run_check()
    assert verdict_of(graph_property(lambda _graph: True), history).status is Status.VALID


def test_an_error_says_that_a_cell_was_read_as_a_number(tmp_path: Path) -> None:
    file = tmp_path / "history.csv"
    rows = "start,end,client,op,key,value,status\n1,2,c1,append,k,{0}1{0},ok\n3,4,c1,append,k,{0}2{0},ok\n5,6,c2,get,k,{1}12{1},ok\n"
    file.write_text(rows.format("", ""))
    with pytest.raises(ReadError, match=r"append joins strings[^(]*.*read as a number") as caught:
        check(file, "kv")
    assert "unique" not in str(caught.value)
    file.write_text(rows.format('"""', '"""'))
    assert check(file, "kv").status is Status.VALID
