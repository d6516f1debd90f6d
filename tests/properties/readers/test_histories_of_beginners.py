"""Hand-written histories are either read correctly or rejected with advice."""

import io
import json
import random
from pathlib import Path

import pytest

from killpoint.checking import check
from killpoint.properties import History
from killpoint.properties.readers import ReadError
from killpoint.properties.readers.files import decode

Row = dict[str, object]


def calls(*rows: tuple[str, str, object]) -> list[Row]:
    """Build the records of one process from (type, function, value) rows."""
    return [{"process": 0, "type": kind, "f": function, "value": value} for kind, function, value in rows]


def edn(value: object) -> str:
    if isinstance(value, list):
        return "[" + " ".join(map(edn, value)) + "]"
    return "nil" if value is None else json.dumps(value)


def in_edn(rows: list[Row]) -> str:
    names = ("type", "f")
    return "\n".join("{" + ", ".join(f":{key} {f':{one}' if key in names else edn(one)}" for key, one in row.items()) + "}" for row in rows)


def in_log(rows: list[Row]) -> str:
    return "\n".join(f"INFO  jepsen.util - {row['process']}\t:{row['type']}\t:{row['f']}\t{edn(row['value'])}" for row in rows)


FORMS = {"json lines": lambda rows: "\n".join(map(json.dumps, rows)), "json": json.dumps, "edn": in_edn, "log": in_log}


def history_of(text: str) -> History:
    return decode(io.BytesIO(text.encode()), "h")


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("answer", [1, ["x", 1]])
@pytest.mark.parametrize("asked", ["x", ["x", None]])
def test_a_get_may_have_its_key_as_its_value(form: str, asked: object, answer: object, tmp_path: Path) -> None:
    rows = calls(("invoke", "put", ["x", 1]), ("ok", "put", ["x", 1]), ("invoke", "get", asked), ("ok", "get", answer))
    path = tmp_path / "history"
    # The non-ASCII character forces record-by-record parsing, so both paths are tested.
    for text in (FORMS[form](rows), FORMS[form](rows).replace("x", "é").replace('"typé"', '"type"').replace("indéx", "index")):
        path.write_text(text)
        get = history_of(text).operations[1]
        assert get.argument in ("x", "é")
        assert get.result == 1
        assert check(path, "kv", 10.0).status.value == "valid"


@pytest.mark.parametrize("form", FORMS)
def test_a_pair_result_is_kept_unless_it_starts_with_the_key(form: str) -> None:
    text = FORMS[form](calls(("invoke", "get", "x"), ("ok", "get", [1, 2]), ("invoke", "delete", "x"), ("ok", "delete", "x")))
    get, delete = history_of(text).operations
    assert (get.argument, get.result) == ("x", (1, 2))
    assert (delete.argument, delete.result) == ("x", None)


def test_a_key_field_matches_a_result_that_names_the_key() -> None:
    text = """{:process 0, :type :invoke, :f :get, :key "x"}\n{:process 0, :type :ok, :f :get, :value ["x" 1]}"""
    (get,) = history_of(text).operations
    assert (get.argument, get.result) == ("x", 1)


def renamed(rows: list[Row], invoke: str, ok: str) -> list[Row]:
    """Move the values of these record types to fields with other names."""
    names = {"invoke": invoke, "ok": ok}
    return [{names[str(row["type"])] if name == "value" else name: one for name, one in row.items()} for row in rows]


WRITE_AND_READ = calls(("invoke", "write", 1), ("ok", "write", 1), ("invoke", "read", None), ("ok", "read", 2))


@pytest.mark.parametrize("form", ["json lines", "json", "edn"])
@pytest.mark.parametrize("names", [("arg", "result"), ("Input", "Input"), ("value", "ret"), ("args", "value"), ("v", "v")])
def test_values_may_be_in_fields_of_other_names(form: str, names: tuple[str, str], tmp_path: Path) -> None:
    write, read = history_of(FORMS[form](renamed(WRITE_AND_READ, *names))).operations
    assert (write.argument, read.argument, read.result) == (1, None, 2)


@pytest.mark.parametrize("form", ["json lines", "json", "edn"])
def test_values_in_ambiguous_fields_are_not_ignored(form: str) -> None:
    with pytest.raises(ReadError, match="no operation has a value; is it in the fields body and found"):
        history_of(FORMS[form](renamed(WRITE_AND_READ, "body", "found")))


@pytest.mark.parametrize("form", ["json lines", "json", "edn"])
@pytest.mark.parametrize("function", ["read", "txn"])
def test_a_result_may_have_its_own_field(form: str, function: str) -> None:
    asked, told = (None, 1) if function == "read" else ([["r", "x", None]], [["r", "x", 1]])
    rows = [*calls(("invoke", function, asked)), {**calls(("ok", function, asked))[0], "result": told}]
    (one,) = history_of(FORMS[form](rows)).operations
    assert one.result == (1 if function == "read" else (("r", "x", 1),))


@pytest.mark.parametrize("form", ["json lines", "json", "edn"])
def test_concatenated_logs_are_rejected_under_any_time_field_name(form: str) -> None:
    read = [row | {"process": 1} for row in calls(("invoke", "read", None), ("ok", "read", 1))]
    rows = [row | {"ts": time} for row, time in zip([*WRITE_AND_READ, *read], (10, 20, 50, 60, 30, 40), strict=True)]
    with pytest.raises(ReadError, match="both cannot be right"):
        history_of(FORMS[form](rows))
    assert len(history_of(FORMS[form](sorted(rows, key=lambda row: int(str(row["ts"]))))).operations) == 3


@pytest.mark.parametrize("form", ["json lines", "json", "edn"])
def test_operations_without_values_may_have_other_fields(form: str) -> None:
    rows = calls(("invoke", "acquire", None), ("ok", "acquire", None))
    extra: Row = {"node": "n1", "latency": 3, "result": None, "args": []}
    assert len(history_of(FORMS[form]([row | extra for row in rows])).operations) == 1
    named = calls(("invoke", "write", 1), ("ok", "write", 1))
    assert len(history_of(FORMS[form]([row | {"result": True} for row in named])).operations) == 1


@pytest.mark.parametrize("form", ["json lines", "json", "edn"])
def test_times_with_a_fraction_are_seconds_and_a_file_has_one_kind_of_times(form: str) -> None:
    rows = [row | {"time": time} for row, time in zip(WRITE_AND_READ, (0, 0.25, 1, 1.5), strict=True)]
    assert [event.time for event in history_of(FORMS[form](rows))] == [0.0, 0.25, 1.0, 1.5]
    with pytest.raises(ReadError) as caught:
        history_of(FORMS[form]([rows[0] | {"time": 5}, *rows[1:]]))
    assert caught.value.line == (1 if form == "json" else 2)
    assert "a whole number of nanoseconds, and not 0.25; in Python time.time_ns() is one" in str(caught.value)


@pytest.mark.parametrize("form", ["json lines", "json", "edn"])
def test_a_misnamed_process_field_is_suggested(form: str) -> None:
    rows = [{"p" if field == "process" else field: one for field, one in row.items()} for row in WRITE_AND_READ]
    with pytest.raises(ReadError, match="has no process; is it in the field p"):
        history_of(FORMS[form](rows))


def test_sets_have_their_numbers_in_order_however_they_were_written() -> None:
    source = random.Random("sets")
    items = ["1", "10", "100", "11", "2", "-3", "20", '"a"', "nil", "1.5", "true", "[10]", "[9]"]
    found = set()
    for _ in range(50):
        source.shuffle(items)
        text = f"{{:process 0 :type :invoke :f :read}}\n{{:process 0 :type :ok :f :read :value #{{{' '.join(items)}}}}}"
        found.add(repr(history_of(text).operations[0].result))
    assert found == {"(-3, 1, 2, 10, 11, 20, 100, 'a', (10,), (9,), 1.5, None, True)"}


def judged(model: str, *rows: tuple[str, object, object], path: Path) -> str:
    """Return the status of a sequential history of (function, argument, result) rows."""
    lines = [row for function, given, got in rows for row in calls(("invoke", function, given), ("ok", function, got))]
    path.write_text(FORMS["json lines"](lines))
    return check(path, model, 10.0).status.value


def test_the_parts_of_an_argument_may_have_names(tmp_path: Path) -> None:
    path = tmp_path / "h.json"
    for key, value in (("key", "value"), ("k", "v"), ("key", "val")):
        put = ("put", {key: "x", value: 1}, {key: "x", value: 1})
        assert judged("kv", put, ("get", "x", 1), path=path) == "valid"
        assert judged("kv", put, ("get", {key: "x"}, None), path=path) == "invalid"
    for old, new in (("old", "new"), ("expected", "value"), ("from", "to")):
        swap = ("cas", {old: 1, new: 2}, True)
        assert judged("cas-register", ("write", 1, 1), swap, ("read", None, 2), path=path) == "valid"
        assert judged("cas-register", ("write", 3, 3), swap, path=path) == "invalid"


def test_registers_are_keyed_only_if_every_operation_names_a_key(tmp_path: Path) -> None:
    path, record = tmp_path / "h.json", {"key": "x", "value": 1}
    assert judged("register", ("write", record, record), ("read", None, record), path=path) == "valid"
    assert judged("register", ("write", record, None), ("read", {"key": "x"}, 1), path=path) == "valid"
    assert judged("register", ("write", record, None), ("read", {"key": "x"}, 2), path=path) == "invalid"
    swap = ("cas", {"key": "x", "old": 1, "new": 2}, None)
    assert judged("cas-register", ("write", record, None), swap, ("read", {"key": "x"}, 2), path=path) == "valid"
    assert judged("cas-register", ("write", ["x", 1], None), ("cas", ["x", {"old": 1, "new": 2}], None), path=path) == "valid"


def test_keys_may_be_pairs(tmp_path: Path) -> None:
    put = ("put", [["eu", 1], "a"], [["eu", 1], "a"])
    assert judged("kv", put, ("get", ["eu", 1], "a"), path=tmp_path / "h.json") == "valid"
    assert judged("kv", put, ("get", ["eu", 1], None), path=tmp_path / "h.json") == "invalid"


@pytest.mark.parametrize("form", ["json lines", "json", "edn"])
def test_a_misnamed_result_is_reported_even_if_other_records_have_values(form: str) -> None:
    rows = WRITE_AND_READ[:3] + renamed(WRITE_AND_READ[3:], "value", "content")
    with pytest.raises(ReadError, match="no read that ended ok has a value; is it in the field content"):
        history_of(FORMS[form](rows))


def test_a_counter_has_the_functions_of_redis(tmp_path: Path) -> None:
    for model in ("counter", "counter-bounds"):
        assert judged(model, ("incr", None, 1), ("incr", None, 2), ("decr", None, 1), ("read", None, 1), path=tmp_path / "h") == "valid"
        assert judged(model, ("incr", None, 1), ("incr", None, 2), ("read", None, 0), path=tmp_path / "h") == "invalid"


@pytest.mark.parametrize(
    ("model", "function", "argument"),
    [("set-full", "remove", 1), ("set-final", "delete", 1), ("bank", "deposit", ["x", 50]), ("counter-bounds", "reset", None)],
)
def test_a_workload_rejects_functions_that_it_cannot_ignore(model: str, function: str, argument: object, tmp_path: Path) -> None:
    with pytest.raises(ReadError, match=f"{function} also changes the state"):
        judged(model, ("read", None, []), (function, argument, None), path=tmp_path / "h")
    with pytest.raises(ReadError, match=f"{function} also changes the state"):
        judged(model, ("read", ["k", None], ["k", []]), (function, ["k", argument], None), path=tmp_path / "h")


def test_the_verdict_mentions_unchecked_data(tmp_path: Path) -> None:
    path = tmp_path / "h"
    path.write_text(FORMS["json lines"](calls(("invoke", "inc", None), ("ok", "inc", 1), ("invoke", "inc", None), ("ok", "inc", 1))))
    assert "only reads are checked, not the results of inc" in check(path, "counter").reason
    path.write_text(FORMS["json lines"](calls(("invoke", "generate", None), ("ok", "generate", 1), ("invoke", "ping", None))))
    assert "it does not check ping" in check(path, "unique-ids").reason


def test_the_initial_value_may_be_a_pair(tmp_path: Path) -> None:
    """The rendered pair ends with a bracket, as does the hint around it."""
    path = tmp_path / "h"
    assert judged("register", ("read", None, [1, 2]), ("write", [1, 2], None), path=path) == "invalid"
    evidence = check(path, "register", 10.0).evidence
    assert evidence is not None
    assert "(write(1, 2) of process 0 began only later)" in evidence.lines
