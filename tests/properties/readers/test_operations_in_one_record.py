"""One record per operation gives the same history as separate events sorted by time."""

import json
import random
from pathlib import Path

import pytest
from effort import effort

from killpoint.checking import check
from killpoint.properties import History, Outcome, Status
from killpoint.properties.consistency.staleness import BoundedStaleness
from killpoint.properties.readers import ReadError, lines_of, read_history
from killpoint.properties.verdict import verdict_of

WRITE = {"process": 1, "f": "write", "value": 3, "call": 10, "return": 20}
READ = {"process": 2, "f": "read", "result": 3, "call": 15, "return": 25}
OLD = {"process": 2, "f": "read", "result": 3, "call": 50, "return": 60}
AGAIN = {"process": 1, "f": "write", "value": 4, "call": 30, "return": 40}
BALANCES = {"f": "read", "value": {"a": 3, "b": 7}, "call": 50, "return": 60}
DAY = "2026-01-01T00:00:00.0000"
LATE = {"f": "read", "result": None, "call": f"{DAY}00300Z", "return": f"{DAY}00400Z"}


def read(folder: Path, rows: list[dict[str, object]], *, array: bool = False) -> History:
    path = folder / "h.json"
    path.write_text(json.dumps(rows, indent=1) if array else "\n".join(map(json.dumps, rows)))
    return read_history(path)


@pytest.mark.parametrize("array", [False, True])
def test_records_are_ordered_by_their_times(array: bool, tmp_path: Path) -> None:
    one, other = read(tmp_path, [READ, WRITE], array=array).operations
    assert (one.process, one.argument, one.result, one.invoked, one.completed) == ("1", 3, None, 0, 2)
    assert (other.process, other.argument, other.result, other.invoked, other.completed) == ("2", None, 3, 1, 3)
    assert lines_of(tmp_path / "h.json", [0, 1], 2) == ({0: 9, 1: 2} if array else {0: 2, 1: 1})


@pytest.mark.parametrize("start", [100.5, 1_700_000_000.25])
def test_operations_keep_the_times_of_the_file(start: float, tmp_path: Path) -> None:
    (write,) = read(tmp_path, [WRITE | {"call": start, "return": start + 0.5}]).operations
    assert (write.invoked_at, write.completed_at) == pytest.approx((start, start + 0.5), abs=1e-6)


@pytest.mark.parametrize(("late", "status"), [(100, Status.VALID), (101, Status.INVALID)])
def test_the_rounding_of_unix_times_does_not_move_a_bound(late: int, status: Status, tmp_path: Path) -> None:
    for start in range(1_700_000_000_000, 1_700_000_000_010):
        rows = [(1, "write", 1, 0, 1), (1, "write", 2, 2, 3), (2, "read", 1, 3 + late, 200)]
        history = read(
            tmp_path, [{"process": p, "f": f, "value": v, "call_ms": start + a, "return_ms": start + b} for p, f, v, a, b in rows]
        )
        assert verdict_of(BoundedStaleness(seconds=0.1), history).status is status


@pytest.mark.parametrize(
    "names",
    [
        {"process": "client", "f": "op", "value": "input", "result": "output", "call": "start", "return": "end"},
        {"process": "workerId", "f": "operation", "value": "arg", "result": "ret", "call": "call_us", "return": "return_us"},
        {"f": "op", "result": "value", "call": "t_start", "return": "t_end"},
    ],
)
def test_fields_may_have_the_names_that_people_give_them(names: dict[str, str], tmp_path: Path) -> None:
    rows = [{names.get(name, name): one for name, one in row.items()} for row in (WRITE, READ, AGAIN)]
    path = tmp_path / "h.json"
    assert len(read(tmp_path, rows)) == 6
    assert check(path, "register").status is Status.VALID
    read(tmp_path, [*rows, {names.get(name, name): one for name, one in OLD.items()}])
    verdict = check(path, "register")
    assert verdict.status is Status.INVALID
    assert "line 4" in "\n".join(verdict.evidence.lines)


def test_a_missing_return_or_an_error_is_an_unknown_outcome(tmp_path: Path) -> None:
    ends: list[dict[str, object]] = [{"return": None}, {"error": "timeout"}, {"type": "info"}, {"type": "fail"}]
    rows = [WRITE | {"call": 10 * number, "return": 10 * number + 5} | end for number, end in enumerate(ends)]
    operations = read(tmp_path, rows).operations
    assert [one.outcome for one in operations] == [Outcome.INFO, Outcome.INFO, Outcome.INFO, Outcome.FAIL]
    assert [one.process for one in operations] == ["1", "1/2", "1/3", "1/4"], "a process gets a new name after an unknown outcome"


def possible(rows: list[dict[str, int]], *, processes: bool) -> bool:
    """Return whether some order that respects real time and the order within `processes` explains every read."""

    def extends(rest: list[dict[str, int]], held: int) -> bool:
        first = min((row["return"] for row in rest), default=0)
        due = {row["process"]: row for row in sorted(rest, key=lambda row: -row["number"])}
        able = [row for row in rest if row["call"] <= first and (row["f"] == "write" or row["value"] == held)]
        able = [row for row in able if not processes or due[row["process"]] is row]
        return not rest or any(extends([one for one in rest if one is not row], row["value"]) for row in able)

    return extends(rows, 0)


@pytest.mark.smoke
@pytest.mark.slow
def test_verdicts_are_those_of_closed_intervals_however_coarse_the_clock(tmp_path: Path) -> None:
    source = random.Random(3)
    found, missed = {True: 0, False: 0}, 0
    cases = effort(400, 4000)
    for number in range(cases):
        rows: list[dict[str, int]] = []
        for process in range(source.randrange(2, 4)):
            now = 0
            for _ in range(source.randrange(1, 4)):
                end = now + source.randrange(3)
                write = source.random() < 0.5
                value = 1 + len(rows) if write else source.randrange(4)
                row = {"process": process, "f": "write" if write else "read", "value": value, "call": now, "return": end}
                rows.append(row | {"number": len(rows)})  # type: ignore[arg-type]
                now = max(end, now + 1) + source.randrange(2) * source.randrange(2)
        source.shuffle(rows)
        path = tmp_path / f"{number}.json"  # overwriting one file can make the file system flush it every time
        path.write_text("\n".join(map(json.dumps, rows)))
        valid = check(read_history(path), "register", options={"initial": 0}).status is not Status.INVALID  # unknown if there are no reads
        assert possible(rows, processes=True) <= valid <= possible(rows, processes=False), (number, rows)
        found[valid] += 1
        missed += valid > possible(rows, processes=True)
    assert min(found.values()) > cases / 5, found
    assert missed < 0.03 * cases, "too many violations of process order were missed"


@pytest.mark.parametrize(
    ("model", "rows", "status"),
    [
        ("register", [WRITE | {"result": "OK"}, {"f": "read", "value": 3, "call": 30, "return": 40}], Status.VALID),
        ("register", [{"op": op, "data": 1, "call_s": at, "return_s": at + 1} for op, at in (("write", 1), ("read", 3))], Status.VALID),
        ("register", [WRITE | {"ok": False}, READ | {"result": None, "error": ""}], Status.VALID),
        ("register", [WRITE | {"error": ""}, READ | {"result": 7, "error": ""}], Status.INVALID),
        ("register", [WRITE | {"type": "fail", "return": None}, READ], Status.INVALID),
        ("register", [WRITE | {"call": 0.5, "return": 1.5}, AGAIN | {"call": 2, "return": 3}, OLD], Status.INVALID),
        ("register", [WRITE, READ | {"call": "2026-01-01T00:00:00Z", "return": "2026-01-01T00:00:01.5Z"}][1:], Status.INVALID),
        ("kv", [WRITE | {"f": "put", "k": "x"}, {"op": "get", "k": "x", "value": 3, "found": True, "start": 30, "end": 40}], Status.VALID),
        ("kv", [WRITE | {"f": "set", "value": {"key": "x", "value": 3}}, READ | {"f": "get", "value": {"key": "x"}}], Status.VALID),
        ("mutex", [{"f": "acquire", "client": client, "start": client, "end": 9, "ok": client == 1} for client in (1, 2)], Status.VALID),
        ("register", [WRITE | {"error": "none"}, READ | {"result": 7, "error": "<nil>"}], Status.INVALID),
        ("register", [WRITE | {"call": f"{DAY}00100Z", "return": f"{DAY}00200Z"}, LATE], Status.INVALID),
        ("kv", [{"f": "put", "args": ["x", 3], "start": 1, "end": 2}, READ | {"f": "get", "args": ["x"]}], Status.VALID),
        ("cas-register", [WRITE, {"op": "cas", "key": None, "expected": 3, "value": 4, "start": 25, "end": 26}, OLD], Status.INVALID),
        ("cas-register", [WRITE, {"op": "cas", "old": 1, "new": 4, "result": 0, "start": 25, "end": 26}, READ], Status.VALID),
        ("cas-register", [WRITE, {"op": "cas", "old": 3, "new": None, "start": 25, "end": 26}, OLD], Status.INVALID),
        ("bank", [{"op": "transfer", "from": "a", "to": "b", "amount": 1, "start": 1, "end": 2}, BALANCES], Status.UNKNOWN),
        ("list-append", [{"value": [["append", "x", 1], ["r", "x", [1]]], "start": 1, "end": 2}], Status.VALID),
        ("list-append", [{"value": [["append", "x", 1], ["r", "x", [2]]], "start": 1, "end": 2}], Status.INVALID),
    ],
)
def test_common_record_layouts_are_read_correctly(model: str, rows: list[dict[str, object]], status: Status, tmp_path: Path) -> None:
    read(tmp_path, rows)
    assert check(tmp_path / "h.json", model).status is status


@pytest.mark.parametrize(
    ("row", "words"),
    [
        ({"return": 5}, "returned before it was called"),
        ({"call": "now"}, "call must be a number or an ISO 8601 date"),
        ({"call": 5, "start": 3}, "call and start may both be the time of the call"),
        ({"return": None, "end_ms": 50}, "end_ms has a different unit"),
        ({"f": None}, "needs an f"),
        ({"expected": 2}, "write does not take a field expected"),
        ({"f": "read", "result": {"type": "value"}}, "the result of read is a JSON object"),
        ({"value": 1, "type": 200}, "ok, fail, info or absent, not 200"),
        ({"call": 12, "return": 14}, "while its write (line 1) is still open"),
    ],
)
def test_errors_name_the_line(row: dict[str, object], words: str, tmp_path: Path) -> None:
    with pytest.raises(ReadError) as raised:
        read(tmp_path, [WRITE, WRITE | {"call": 30, "return": 40} | row])
    assert words in raised.value.what
    assert raised.value.line == 2


@pytest.mark.parametrize(
    ("rows", "field"),
    [
        ([WRITE | {"written": 3}], "written"),
        ([WRITE | {"lock": "a"}], "lock"),
        ([WRITE | {"ttl": 5}], "ttl"),
        ([WRITE | {"id": "x"}, READ | {"id": "x"}], "id"),
        ([WRITE | {"id": "x", "type": "ok"}, READ | {"id": "x", "type": "ok"}], "id"),
        ([{"f": "acquire", "call": at, "return": at + 1, "granted": at == 1} for at in (1, 3)], "granted"),
        ([{"process": 1, "type": "invoke", "f": "write", "value": 1, "lock": "x"}], "lock"),
        ([{"process": 1, "type": kind, "f": "read", "value": 1, "result": 2} for kind in ("invoke", "ok")], "result"),
    ],
)
def test_significant_unknown_fields_are_rejected(rows: list[dict[str, object]], field: str, tmp_path: Path) -> None:
    with pytest.raises(ReadError, match=rf"unknown field {field}: .* --ignore {field}$"):
        read(tmp_path, rows)
    assert len(read_history(tmp_path / "h.json", ignored=[field]).operations) == len({row.get("call") for row in rows})


def test_metadata_fields_are_ignored(tmp_path: Path) -> None:
    telling = {"node": "n1", "latency_ms": 3.5, "retries": 2, "lock": None, "found": True}
    assert len(read(tmp_path, [WRITE | telling | {"id": 1}, READ | telling | {"id": 2}]).operations) == 2


def test_a_history_without_return_times_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(ReadError, match="no operation has a return time"):
        read(tmp_path, [{"op": "read", "value": 7, "start": 1, "latency": 5}])


def test_two_fields_that_may_mean_the_same_are_an_error(tmp_path: Path) -> None:
    with pytest.raises(ReadError, match="client and worker could both mean process"):
        read(tmp_path, [{"client": 1, "worker": 2, "op": "write", "value": 1, "start": 1, "end": 2}])


def test_an_acquire_that_returned_zero_gets_a_hint(tmp_path: Path) -> None:
    answers = [{"f": "acquire", "client": at, "result": result, "start": at, "end": at + 0.5} for at, result in ((1, 1), (2, 0))]
    read(tmp_path, answers)
    assert check(tmp_path / "h.json", "mutex").evidence.lines[-1].startswith("(an acquire returned 0; if that means it was rejected")
    read(tmp_path, [answers[0], answers[1] | {"type": "fail"}])
    assert check(tmp_path / "h.json", "mutex").status is Status.VALID


def test_the_verdict_mentions_that_all_outcomes_are_unknown(tmp_path: Path) -> None:
    read(tmp_path, [WRITE | {"error": "timeout"}, READ | {"result": 7, "error": "timeout"}])
    verdict = check(tmp_path / "h.json", "register")
    assert (verdict.status, verdict.reason) == (Status.UNKNOWN, "no operation ended ok, so nothing was tested")
