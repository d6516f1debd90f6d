"""Read Jepsen's operations as JSON: one map per line, an array, or multi-line maps, in the shapes of elle-cli's examples."""

import io
import json
import random

import pytest
from test_recorded_histories import EDN

from killpoint.properties import History, Outcome
from killpoint.properties.readers import ReadError
from killpoint.properties.readers import json_records as maps
from killpoint.properties.readers.files import decode
from killpoint.properties.readers.rows import NO_ROWS

ROWS: list[dict[str, object]] = [
    {"process": 0, "type": "invoke", "f": "write", "value": 3, "time": 1_000_000_000, "index": 0},
    {"process": 1, "type": "invoke", "f": "cas", "value": [3, 4], "debug": {"x": 1}, "time": 1_500_000_000, "index": 1},
    {"process": "nemesis", "type": "info", "f": "start", "value": None, "time": 1_500_000_000, "index": 2},
    {"process": 0, "type": "ok", "f": "write", "value": 3, "time": 2_000_000_000, "index": 3},
    {"process": 1, "type": "fail", "f": "cas", "value": [3, 4], "time": 1_900_000_000, "index": 4},
    {"process": 0, "type": "invoke", "f": "read", "value": None, "time": 2_000_000_000, "index": 5},
    {"process": 0, "type": "ok", "f": "read", "value": 3, "time": 2_500_000_000, "index": 6},
    {"process": 1, "type": "invoke", "f": "write", "value": 5, "time": 2_600_000_000, "index": 7},
    {"process": 1, "type": "info", "f": "write", "value": 5, "error": "timed-out", "time": 2_700_000_000, "index": 8},
]
"""The history that `EDN` encodes."""


def history_of(text: str | bytes) -> History:
    return decode(io.BytesIO(text.encode() if isinstance(text, str) else text), "h")


FORMS = {
    "lines": "\n".join(map(json.dumps, ROWS)),
    "lines with an end": "\n\n".join(map(json.dumps, ROWS)) + "\n",
    "carriage returns": "\r\n".join(map(json.dumps, ROWS)),
    "an array": json.dumps(ROWS),
    "an array of lines": "[" + ",\n".join(map(json.dumps, ROWS)) + "]\n",
    "an indented array": json.dumps(ROWS, indent=2),
    "maps over several lines": "\n".join(json.dumps(row, indent=1) for row in ROWS),
    "maps on one line": " ".join(map(json.dumps, ROWS)),
}


@pytest.mark.parametrize("form", FORMS)
def test_the_same_history_as_in_edn(form: str) -> None:
    assert history_of(FORMS[form]) == history_of(EDN)


def test_a_missing_function_defaults_to_txn() -> None:
    rows = [
        {"index": 0, "process": 1, "type": "invoke", "value": [["append", 253, 1], ["r", 5, None]]},
        {"index": 1, "process": 1, "type": "ok", "value": [["append", 253, 1], ["r", 5, [1, 2]]]},
    ]
    for text in ("\n".join(map(json.dumps, rows)), json.dumps(rows)):
        (operation,) = history_of(text).operations
        assert operation.function == "txn"
        assert operation.result == (("append", 253, 1), ("r", 5, (1, 2)))


def test_values_that_json_has_and_edn_spells_otherwise() -> None:
    value = [1.5, True, None, "é\n", 2**70, {"b": [1], "a": {}}, {"$bytes": "00ff"}, {"$ratio": "1/3"}]
    row = {"process": "c", "type": "invoke", "f": "write", "value": value}
    for text in (json.dumps(row), json.dumps([row])):
        (operation,) = history_of(text).operations
        assert (operation.process, operation.outcome) == ("c", Outcome.INFO)
        assert isinstance(operation.argument, tuple)
        assert operation.argument[:5] == (1.5, True, None, "é\n", 2**70)
        assert operation.argument[5:7] == ({"a": {}, "b": (1,)}, b"\x00\xff")


INVOKE = '{"process":0,"type":"invoke","f":"read","value":null}'
BAD = {
    '{"process":true,"type":"invoke","f":"read"}': "Expected `int | str | null`, got `bool`|a :process, a number or a name",
    '{"type":"invoke","f":"read"}': "needs a :?process",
    '{"process":1,"f":"read"}': "needs a :?type",
    '{"process":1,"type":"invoke","value":7}': "needs an :f",
    '{"process":1,"type":"begin","f":"read"}': "invoke, ok, fail or info, not 'begin'",
    '{"process":1,"type":"invoke","f":"read","time":"soon"}': "an ISO 8601 date, not 'soon'",
    '{"process":1,"type":"invoke","f":"read","time":-2}': "nanoseconds since the start of the test, not -2",
    '{"process":1,"type":"invoke","f":"read","time":1e999}': "out of range|whole number of nanoseconds, and not inf",
    '{"process":1,"type":"invoke","f":"read","value":NaN}': "malformed|NaN is not valid JSON",
    '{"process":1,"type":"invoke","f":"read","value":' + "9" * 10**6 + "}": "out of range|too many digits",
    '{"process":1,"type":"invoke","f":"read","value":' + "[" * 100_000: "brackets are nested",
    '{"process":1,"type":"invoke","f":"read","value":"\xff': "UTF-8",
    '{"process":1,"type":"invoke","f":"read","value":{"$bytes":"0"}}': "hexadecimal",
    '{"process":1,"type":"invoke","f":"re\\nad"}': "name of a function cannot be",
    '{"process":0,"type":"invoke","f":"read"}': "still open",
    '{"process":3,"type":"ok","f":"read"}': "never invoked, or has already ended",
    "7": "no operation|a map with process",
    '{"process":1,"type"': "truncated",
}


@pytest.mark.parametrize("bad", BAD)
@pytest.mark.parametrize("form", ["lines", "array"])
def test_errors_name_the_line(bad: str, form: str) -> None:
    text = f"{INVOKE}\n{bad}\n" if form == "lines" else f"[{INVOKE},\n{bad}]"
    if "truncated" in BAD[bad]:
        text = text.rstrip("]\n")
    with pytest.raises(ReadError, match=BAD[bad]) as caught:
        history_of(text.encode("latin-1"))
    assert caught.value.line == 2
    assert len(str(caught.value)) < 200


def test_an_array_must_end_and_be_the_only_one() -> None:
    with pytest.raises(ReadError, match="the array has no end: the file seems to be truncated"):
        history_of(f"[{INVOKE},\n")
    with pytest.raises(ReadError, match="line 2: there is something after the end"):
        history_of(f"[{INVOKE}]\n[{INVOKE}]")
    with pytest.raises(ReadError, match="no operation of a client"):
        history_of('[{"process":"nemesis","type":"info","f":"start"}]')


def test_an_element_may_be_longer_than_a_block() -> None:
    texts = ["x" * 300_000, '"[{' * 200_000]
    rows = [{"process": n, "type": "invoke", "f": "write", "value": text} for n, text in enumerate(texts)]
    for text in (json.dumps(rows), json.dumps(rows, indent=1)):
        assert [operation.argument for operation in history_of(text).operations] == texts


def test_two_operations_in_a_line_are_an_error_whatever_the_number_of_lines() -> None:
    lines = [json.dumps(row) for row in ROWS]
    text = "\n".join([lines[0], f"{lines[1]} {lines[2]}", "", *lines[3:]])
    with pytest.raises(ReadError, match=r"line 2: .*trailing"):
        history_of(text)


def test_killpoint_fields_are_recognized_when_escaped() -> None:
    given = '{"process":1,"type":"invoke","f":"read"}\n{"process":1,"type":"ok","f":"read","value":1,"killpoint\\/result":7}\n'
    (operation,) = history_of(given).operations
    assert operation.result == 7


@pytest.mark.slow
def test_lines_are_read_the_same_many_at_once_and_one_by_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """Half of the 1,000 files contain an irregularity.  Errors must agree too, including their line."""
    source = random.Random("lines of JSON")
    values = [None, 0, 7, -3, 2**70, 1.5, True, "x", "é\n", [1, 2], ["a", None], [["append", 1, 2], ["r", 3, [1, 2]]]]
    strange = [{"a": 1}, {"$bytes": "00ff"}, [[[[[1]]]]], -1, None, "nemesis", 1.0, "null"]
    found = {"histories": 0, "errors": 0}
    for _ in range(1000):
        wrong = source.choice([0.0, 0.02])
        fields = source.sample(["time", "index", "key", "error", "debug", "exception"], source.randrange(4))
        busy: dict[int, str] = {}
        lines = []
        for number in range(source.randrange(1, 60)):
            process = source.randrange(4)
            kind = source.choice(["ok", "ok", "fail", "info"]) if process in busy else "invoke"
            function = busy.pop(process) if process in busy else source.choice(["read", "write", "get", "put"])
            if kind == "invoke":
                busy[process] = function
            row: dict[str, object] = {"process": process, "type": kind, "f": function, "value": source.choice(values)}
            row |= {field: {"time": number * 3, "index": number}.get(field, source.choice(values[:8])) for field in fields}
            if source.random() < wrong:
                row[source.choice([*row])] = source.choice(strange)
            lines.append(json.dumps(row) + source.choice(["\n"] * 40 + ["\n\n"] * (wrong > 0)))
        text = "".join(lines)
        monkeypatch.setattr(maps, "BLOCK", source.choice([100, 1000, maps.BLOCK]))
        together = read(text)
        monkeypatch.setattr(maps.Lines, "parse_block", lambda _self, _block, _lines: NO_ROWS)
        one_by_one = read(text)
        monkeypatch.undo()
        assert together == one_by_one, text
        assert repr([*together]) == repr([*one_by_one]), "1, 1.0 and true are equal in Python"
        found["histories" if isinstance(together, History) else "errors"] += 1
    assert min(found.values()) > 100, found


def read(text: str) -> History | str:
    try:
        return history_of(text)
    except ReadError as error:
        return str(error)


def test_a_key_field_is_kept_for_a_function_of_any_name() -> None:
    rows = [{"process": 0, "type": kind, "f": "write", "key": key, "value": 3} for key in "xy" for kind in ("invoke", "ok")]
    history = history_of("\n".join(map(json.dumps, rows)))
    assert [call.argument for call in history.operations] == [("x", 3), ("y", 3)]


def test_an_array_after_an_operation_is_refused() -> None:
    with pytest.raises(ReadError, match=r"starts with '\['"):
        history_of(json.dumps(ROWS[0], indent=1) + json.dumps(ROWS[1:], indent=1))
