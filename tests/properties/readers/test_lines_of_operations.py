"""`lines_of` finds the line of an operation in every format, and reports nothing if it is unsure."""

import gzip
import io
import json
from pathlib import Path

import pytest

from killpoint.properties.readers import line_of, lines_of, read_history, write_history

ROWS = [
    {"index": 2 * number + end, "process": number % 3, "type": ("invoke", "ok")[end], "f": "txn", "value": [["append", "x", number]]}
    for number in range(40)
    for end in (0, 1)
]


def edn(row: dict[str, object]) -> str:
    return f"{{:index {row['index']}, :type :{row['type']}, :process {row['process']}, :f :txn, :value [[:append :x {row['process']}]]}}"


FORMS = {
    "EDN": "\n".join(map(edn, ROWS)),
    "EDN after a comment, in a vector": "; a history\n[" + "\n".join(map(edn, ROWS)) + "]\n",
    "EDN in pieces": "\n".join(map(edn, ROWS)).replace(", :f", "\n  :f"),
    "JSON": "\n".join(map(json.dumps, ROWS)),
    "JSON over several lines": "[" + ",\n".join(json.dumps(row, indent=1) for row in ROWS) + "]",
    "a log with other lines": "\n".join(f"INFO  jepsen.util - {row['process']}\t:{row['type']}\t:txn\t[]\nnoise" for row in ROWS),
}


@pytest.mark.parametrize("form", FORMS)
def test_lines_are_those_at_which_a_reader_finds_the_operations(form: str, tmp_path: Path) -> None:
    path = tmp_path / "h"
    path.write_text(FORMS[form])
    found = lines_of(path, [0, 17, 39], len(read_history(path).operations))
    text = FORMS[form].splitlines()
    assert [*found] == [0, 17, 39]
    assert all("invoke" in text[line - 1] for line in found.values())
    if "lines" not in form and "pieces" not in form:
        assert found == {number: line_of(path, number) for number in found}


def test_compressed_and_native_files_have_line_numbers(tmp_path: Path) -> None:
    path = tmp_path / "h.gz"
    path.write_bytes(gzip.compress(FORMS["EDN"].encode()))
    assert lines_of(path, [17], 40) == {17: 35}
    write_history(read_history(path), tmp_path / "h.jsonl")
    assert lines_of(tmp_path / "h.jsonl", [17], 40) == {17: 36}


def test_a_long_file_is_counted_block_by_block(tmp_path: Path) -> None:
    path, text = tmp_path / "h", io.StringIO()
    for number in range(30_000):
        text.write(f"{{:process 0, :type :invoke, :f :txn, :value [[:append :x {number}]]}}\n")
        text.write("{:process 0, :type :ok, :f :txn, :value []}\n")
    path.write_text(text.getvalue())
    assert path.stat().st_size > 2 << 20
    assert lines_of(path, [29_999, 3], 30_000) == {3: 7, 29_999: 59_999}


def test_no_lines_are_reported_if_they_are_unreliable(tmp_path: Path) -> None:
    path = tmp_path / "h"
    path.write_text("[" + " ".join(map(edn, ROWS)) + "]")
    assert lines_of(path, [3], 40) == {}, "all in one line"
    path.write_text(FORMS["EDN"].replace(":append :x 2", ":append :x :invoke"))
    assert lines_of(path, [3], 40) == {}, "a value that looks like the beginning of an operation"
    assert lines_of(tmp_path / "absent", [3], 40) == {}
