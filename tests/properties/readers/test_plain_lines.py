"""The learned regular expressions give exactly the same values as the full parser.

The 10,000 lines are plain and irregular, and most of them are operations.  Set `MORE_CASES=1` to test many more.
"""

import io
import random
import time

import pytest
from effort import effort

from killpoint.properties import History
from killpoint.properties.readers import ReadError, jepsen
from killpoint.properties.readers.edn import EdnReader, as_value
from killpoint.properties.readers.edn_fast import MOST_SHAPES, UNKNOWN, Shapes, plain_value
from killpoint.properties.readers.files import decode

LINES = effort(10_000, 100_000)
ATOMS = ["nil", "true", "false", "0", "7", "-3", "12345678901234567890123", "1.5", "1/2", "2.50M", "3N"]
ATOMS += ["0x1f", ":x", ":a/b", "sym", "1e5"]
ODD = ["##NaN", r"\a", '"é"', '"a\\nb"', "#{1 2}", "{:a 1}", "(1 2)", '#inst "2020"', "#_ 3 4", "^:m 5", "[1 ; x", "]", ":"]
ODD += ["9" * 30, "'x", "1abc", "017"]

NEXT_LINE, BESIDE = "}\n", "} "


def value(source: random.Random, depth: int = 3) -> str:
    choice = source.random()
    if choice < 0.05:
        return source.choice(ODD)
    if choice < 0.55 or not depth:
        return source.choice(ATOMS)
    if choice < 0.65:
        return '"' + "".join(source.choice("abc [](){};,:#'") for _ in range(source.randrange(6))) + '"'
    return "[" + source.choice([" ", ", ", "  "]).join(value(source, depth - 1) for _ in range(source.randrange(4))) + "]"


def line(source: random.Random) -> str:
    fields = {
        "process": source.choice(["0", "1", "17", ":nemesis", '"c1"', "007"]) if source.random() < 0.3 else str(source.randrange(9)),
        "type": source.choice([":invoke", ":ok", ":fail", ":info", ":ok", ":other" if source.random() < 0.1 else ":ok"]),
        "f": source.choice([":read", ":write", ":txn", ":a/b", '"f"' if source.random() < 0.2 else ":cas"]),
        "value": value(source),
    }
    for name in ("time", "index", "key", "error", "extra"):
        if source.random() < 0.3:
            fields[name] = str(source.randrange(10**10)) if name in ("time", "index") and source.random() < 0.9 else value(source, 1)
    if "extra" in fields:
        fields["extra"] = source.choice(ATOMS)  # the reader skips this field
    names = list(fields)
    if source.random() < 0.1:
        source.shuffle(names)
    if source.random() < 0.03:
        names.append(names[0])
    between = source.choice([", ", " ", ",", " , "])
    record = source.choice(["", "", "#jepsen.history.Op", "  "])
    inside = between.join(f":{name} {fields[name]}" for name in names)
    return record + "{" + inside + source.choice(["}\n", "} \n", "}\r\n", "}", "} ; x\n"])


def complaint(text: str) -> str:
    """Return the full parser's error message."""
    with pytest.raises(ReadError) as caught:
        list(EdnReader(io.BytesIO(text.encode()), "h"))
    return caught.value.what


@pytest.mark.slow
def test_plain_lines_are_read_as_the_full_reader_reads_them() -> None:
    source = random.Random("plain lines")
    plain = 0
    for number in range(LINES):
        if number % 250 == 0:
            shapes = Shapes()
        text = line(source)
        try:
            taken = shapes.parse_line(text.encode())
        except ValueError as error:
            assert complaint(text) == str(error)  # noqa: PT017  # the test compares the two errors
            continue
        if taken is None:
            continue
        plain += 1
        (form,) = EdnReader(io.BytesIO(text.encode()), "h")
        assert isinstance(form, dict)
        fields = ("process", "type", "f", "value", "key", "error", "time", "index")
        expected = tuple(form.get(name) for name in fields)
        assert taken == (str(expected[0]), *expected[1:]), text
        assert repr(taken[3:]) == repr(expected[3:]), "1, 1.0 and true are equal in Python"
    assert plain > LINES // 5, plain


def history_of(data: str, *, gaps: bool) -> History | str:
    try:
        return decode(io.BytesIO(data.encode()), "h", gaps=gaps)
    except ReadError as error:
        return str(error)


@pytest.mark.slow
def test_files_are_read_the_same_with_and_without_a_shortcut(monkeypatch: pytest.MonkeyPatch) -> None:
    """The files mix plain and irregular lines, with or without a vector around them.  Errors must agree too, including their line."""
    source = random.Random("plain files")
    found = {"histories": 0, "errors": 0}
    for _ in range(LINES // 20):
        rows, open_calls = [], {}
        functions = source.choice([["read", "write"], ["get", "put", "append"], ["txn", "poll"]])
        fields = source.sample(["time", "index", "key", "error"], source.randrange(4))
        strange, usual = source.choice([0.0, 0.1]), source.choice([1, 4, 40])
        for number in range(source.randrange(1, 60)):
            process = source.randrange(3)
            kind = source.choice(["ok", "ok", "ok", "fail", "info"]) if process in open_calls else "invoke"
            function = open_calls.pop(process) if process in open_calls else source.choice(functions)
            if kind == "invoke":
                open_calls[process] = function
            one = value(source) if source.random() < strange else source.choice([*ATOMS[:5], "[x 1]", "[:send 1 2]", "[[:send 1 nil]]"])
            row = f"{{:process {process}, :type :{kind}, :f :{function}, :value {one}"
            for field in fields:
                if field != "error" or kind in ("fail", "info"):
                    told = {"time": number * 5 - source.randrange(9) * 4, "index": number + (source.random() < 0.01)}
                    row += f", :{field} {told.get(field, value(source, 1) if source.random() < strange else ':x')}"
            row += "}"
            other = [row.replace(",", "\n"), f"; {row}\n{row}", f"{row} {{:process 9 :type :invoke :f :read}}", f"#_ {row} {row}"]
            rows.append(source.choice([row] * usual + other[: 4 if strange else 1]))
        text = "\n".join(rows)
        text = source.choice([text, f"[{text}]", f"({text}\n) ; the end", f"\n\n{text}\n", f"[{text.replace(NEXT_LINE, BESIDE)}]"])
        monkeypatch.setattr(jepsen, "BLOCK", source.choice([100, 1000, jepsen.BLOCK]))
        monkeypatch.setattr(jepsen, "LONG", source.choice([80, jepsen.LONG]))
        gaps = source.random() < 0.3
        fast = history_of(text, gaps=gaps)
        monkeypatch.setattr(Shapes, "parse_line", lambda _self, _line: None)
        slow = history_of(text, gaps=gaps)
        monkeypatch.undo()
        assert fast == slow, text
        assert repr([*fast]) == repr([*slow]), "1, 1.0 and true are equal in Python"
        found["histories" if isinstance(fast, History) else "errors"] += 1
    assert min(found.values()) > LINES // 200, found


def test_a_line_costs_time_in_proportion_to_its_length() -> None:
    """Long, almost valid lines provoke backtracking."""
    shapes = Shapes()
    assert shapes.parse_line(b"{:process 1, :type :ok, :f :read, :value [1]}\n") is not None
    before = time.process_time()
    for middle in (b"[" * 50_000, b"1 " * 30_000, b"[[] " * 15_000, b'"" ' * 20_000, b":a 1 " * 12_000, b" " * 60_000, b"[1] " * 15_000):
        for head in (b"{", b"{:process 1, :type :ok, :f :read, :value ", b"{:process 1, :type :ok, :f :read, :value [", b"{:x "):
            assert shapes.parse_line(head + middle + b"!") is None
    assert time.process_time() - before < 10  # it takes under a second; with quadratic backtracking, minutes


def test_few_shapes_are_learnt() -> None:
    shapes = Shapes()
    for number in range(3 * MOST_SHAPES):
        taken = shapes.parse_line(b"{:process 1, :type :ok, :f :read, :x%d nil}\n" % number)
        assert (taken is None) == (number >= MOST_SHAPES)


def test_values_of_vectors_are_those_of_the_full_reader() -> None:
    (form,) = EdnReader(io.BytesIO(b'[[:r 1 [2 "x"]]]'), "h", spread=False)
    taken = Shapes().parse_line(b'{:process 1, :type :ok, :f :txn, :value [[:r 1 [2 "x"]]]}')
    assert taken is not None
    assert taken[3] == as_value(form)


@pytest.mark.parametrize("text", [b'["]', b'[["]]', b'[1 "a]', b'["a" "]', b'"'])
def test_an_unterminated_string_is_not_a_plain_value(text: bytes) -> None:
    assert plain_value(text) is UNKNOWN
