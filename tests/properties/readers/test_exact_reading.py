"""A reader refuses a damaged table, reads long values, and gives equal values one form."""

import csv
import json

import pytest

from killpoint import check
from killpoint.properties.readers import ReadError, read_history
from killpoint.properties.readers.edn import parse_values
from killpoint.properties.writers import ExportError, export

TABLE = "start,end,client,op,key,value,status\n1,2,c1,put,size,1500,ok\n"


def save(tmp_path, text):
    (path := tmp_path / "history").write_bytes(text.encode())
    return path


@pytest.mark.parametrize(
    ("rows", "problem"),
    [
        ('3,4,c1,put,note,"27 inch,ok\n5,6,c2,get,size,9,ok\n', "quote in this row is not closed"),
        ('3,4,c1,put,note,"27 inch,ok\n5,6,c2,get,"size",9,ok\n', "quote in this row is not closed"),
        ('3,4,c2,get,size,"15', "quote in this row is not closed"),
        ("3,4,c2,get,size,15", "ends after 6 of the 7 cells"),
    ],
)
def test_a_damaged_row_is_refused_with_its_line(tmp_path, rows, problem):
    with pytest.raises(ReadError, match=f"line 3: .*{problem}"):
        read_history(save(tmp_path, TABLE + rows))


@pytest.mark.parametrize("row", ["3,4,c2,get,size,1500,ok", "3,4,c2,get,size,1500\n", '3,4,c2,get,size,1500,"ok"\r\n'])
def test_a_whole_last_row_needs_either_all_cells_or_a_line_end(tmp_path, row):
    assert check(save(tmp_path, TABLE + row), "kv").status == "valid"


LONG = "x" * 300_000
SPANS = [{"value": LONG, "start": 2 * n, "end": 2 * n + 1, "client": 1, "op": op} for n, op in enumerate(["write", "read"])]
EVENTS = [{"value": LONG, "process": 1, "type": kind, "f": f} for f in ("write", "read") for kind in ("invoke", "ok")]
WRITERS = {
    "lines": lambda rows: "".join(json.dumps(row) + "\n" for row in rows),
    "array": lambda rows: json.dumps(rows, indent=1),
    "table": lambda rows: "".join(",".join(map(str, cells)) + "\n" for cells in [rows[0], *(row.values() for row in rows)]),
}


@pytest.mark.parametrize("form", WRITERS)
@pytest.mark.parametrize("rows", [SPANS, EVENTS], ids=["spans", "events"])
def test_a_long_value_is_read(tmp_path, rows, form):
    limit = csv.field_size_limit()
    write, read = read_history(save(tmp_path, WRITERS[form](rows))).operations
    assert write.argument == read.result == LONG
    assert csv.field_size_limit() == limit


@pytest.mark.parametrize("form", WRITERS)
@pytest.mark.parametrize(("rows", "name"), [(SPANS, "client"), (EVENTS, "process")], ids=["spans", "events"])
def test_a_process_may_be_a_whole_float(tmp_path, rows, name, form):
    rows = [row | {"value": 1, name: 0 if place == 1 else 0.0} for place, row in enumerate(rows)]
    assert [one.process for one in read_history(save(tmp_path, WRITERS[form](rows))).operations] == ["0", "0"]


@pytest.mark.parametrize(
    ("text", "equal", "other"),
    [
        (r'"\ud83d\ude00"', '"\U0001f600"', r'"\ud83d"'),
        (
            '#uuid "F81D4FAE-7DEC-11D0-A765-00A0C91E6BF6"',
            '#uuid "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"',
            '"F81D4FAE-7DEC-11D0-A765-00A0C91E6BF6"',
        ),
        ('#inst "1985-04-12T23:20:50.52Z"', '#inst "1985-04-13T01:20:50.520+02:00"', '#inst "1985-04-12T23:20:50.520000001Z"'),
        ('#inst "1985"', '#inst "1984-12-31T23:30:00.000-00:30"', '#inst "1985-13"'),
        ("#:bank{:id 1, :_/n 2}", "{:n 2, :bank/id 1}", "#:shop{:id 1, :_/n 2}"),
        (r'#"n\d \""', r'"n\\d \\\""', '#"n"'),
    ],
)
def test_equal_edn_values_compare_equal(text, equal, other):
    assert parse_values(text) == parse_values(equal) != parse_values(other)


@pytest.mark.parametrize("text", ["[1 \0 2]", "1 ; \0\0\n", ":a\u200b", '#"open'])
def test_damage_outside_an_edn_string_is_refused(text):
    with pytest.raises(ValueError, match=r"NUL byte|is not EDN|ends inside a string"):
        parse_values(text)


@pytest.mark.parametrize("form", ["jsonl", "edn", "elle", "porcupine"])
@pytest.mark.parametrize("control", ["\x1b", "\x7f", "\x9b", "\x9d"])
def test_an_export_has_no_raw_control_character(tmp_path, form, control):
    rows = [{"process": 0, "type": kind, "f": "put", "value": ["k", f"{control}2J"]} for kind in ("invoke", "ok")]
    history = read_history(save(tmp_path, WRITERS["lines"](rows)))
    if form == "porcupine":
        with pytest.raises(ExportError, match="control characters"):
            export(history, form)
        return
    text = b"".join(export(history, form).parts).decode()
    assert control not in text
    assert read_history(save(tmp_path, text)).operations[0].argument == ("k", f"{control}2J")
