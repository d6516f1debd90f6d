"""Reading a table in blocks gives the history or the error that reading it row by row gives."""

from random import Random

import pytest

from killpoint.properties.readers import ReadError, csv_records, read_history
from killpoint.properties.readers.records import Recording

VALUES = ["", "1", "2", "007", "1.5", "nil", "a", "true", '"[1,2]"', "[3 4]", '"{""a"": [1]}"', '"""3"""', "\u00e9"]
ODD_CELLS = [" x ", '" x "', '"a\nb"', "NaN", '"open', "", "nemesis", "1.0", "-1", "1,2", ":ok", "9" * 40, "\udcff", "txn"]
FIELDS = ["value", "key", "error", "time", "index", ""]


def draw_table(random):
    """Return a table of well-formed events, in which a few cells or lines may be unusual."""
    names = ["process", "type", "f", *random.sample(FIELDS, random.randint(1, len(FIELDS)))]
    random.shuffle(names)
    lines, busy = [",".join(names)], {}
    for index in range(random.randint(2, 40)):
        process = str(random.randrange(3))
        if process in busy:
            kind, (function, key) = random.choice(["ok", "ok", "fail", "info"]), busy.pop(process)
        else:
            kind, (function, key) = (
                "invoke",
                busy.setdefault(process, (random.choice(["read", "write", "get", "put"]), random.choice("xy"))),
            )
        row = {"process": process, "type": kind, "f": function, "value": random.choice(VALUES), "key": key, "": "any"}
        row |= {"error": random.choice(["", "timeout"]), "time": str(index * 10), "index": str(index)}
        if random.random() < 0.03:
            row[random.choice(names)] = random.choice(ODD_CELLS)
        lines.append(",".join(row[name] for name in names))
        if random.random() < 0.01:
            lines.append("")
    ending = random.choice(["\n", "\r\n", "\r"])
    return ending.join(lines) + random.choice([ending, ""])


def read(path):
    try:
        history = read_history(path)
    except ReadError as error:
        return str(error)
    return repr(list(history)), history.keyed


@pytest.mark.medium
@pytest.mark.parametrize("block", [1, 50, 333, 1 << 18])
def test_blocks_and_single_rows_agree(block, tmp_path, monkeypatch):
    random, path = Random(block), tmp_path / "history.csv"
    histories = 0
    for _ in range(200):
        path.write_bytes(draw_table(random).encode(errors="surrogateescape"))
        with monkeypatch.context() as patch:
            patch.setattr(csv_records, "are_plain_columns", lambda _names: False)
            expected = read(path)
        with monkeypatch.context() as patch:
            patch.setattr(csv_records, "BLOCK", block)
            assert read(path) == expected, path.read_bytes()
        histories += not isinstance(expected, str)
    assert 50 < histories < 200


def test_plain_rows_are_added_in_bulk(tmp_path, monkeypatch):
    rows = (
        f'0,{kind},cas,"[{number},{number + 1}]",{2 * number + end}\n' for number in range(50) for end, kind in enumerate(["invoke", "ok"])
    )
    (path := tmp_path / "history.csv").write_text("process,type,f,value,time\n" + "".join(rows))
    single, add = [], Recording.add
    monkeypatch.setattr(Recording, "add", lambda *arguments: single.append(add(*arguments)))
    assert [operation.argument for operation in read_history(path).operations] == [(number, number + 1) for number in range(50)]
    assert len(single) == 1
