"""Alternative spellings of operations are normalized, and omissions get a hint."""

from pathlib import Path

import pytest
from test_recorded_models import by_key, edn

from killpoint.checking import check
from killpoint.properties import Status
from killpoint.properties.readers import ReadError


@pytest.mark.parametrize(
    ("model", "rows", "status"),
    [
        ("kv", [("set", '["x" 1]', '["x" 1]'), ("get", '"x"', "1")], Status.VALID),
        ("kv", [("set", '["x" 1]', '["x" 1]'), ("get", '"x"', "2")], Status.INVALID),
        ("total-queue", [("enqueue", "1", "1"), ("enqueue", "2", "2"), ("dequeue", "nil", "[2 1]")], Status.VALID),
        ("total-queue", [("enqueue", "1", "1"), ("enqueue", "2", "2"), ("dequeue", "nil", "[2]")], Status.INVALID),
        ("total-queue", [("enqueue", "[1 2]", "[1 2]"), ("dequeue", "nil", "[1 2]")], Status.VALID),
        ("list-append", [("txn", "[[:r 1 nil]]", "[[:r 1 nil] [:append 2 5]]"), ("txn", "[[:r 2 nil]]", "[[:r 2 [5]]]")], Status.VALID),
        ("rw-register", [("txn", "[[:r :x nil]]", "[[:r :x nil] [:w :x 1]]"), ("txn", "[[:r :x nil]]", "[[:r :x 1]]")], Status.VALID),
        ("rw-register", [("txn", "[[:r :x nil]]", "[[:r :x nil] [:w :x 1]]"), ("txn", "[[:r :x nil]]", "[[:r :x nil]]")], Status.INVALID),
    ],
)
def test_alternative_spellings_are_normalized(model: str, rows: list[tuple[str, str, str]], status: Status, tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(edn([(0, *row) for row in rows]))
    assert check(path, model).status is status


@pytest.mark.parametrize(
    ("last", "said"),
    [
        ("[[:r :x 1] [:r :y 0]]", "with the option initial=0 the history is valid"),
        ("[[:r :x 0] [:r :y 0]]", "if all registers held 0 at the beginning"),
    ],
)
def test_transactions_get_an_initial_value_hint(last: str, said: str, tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(edn([(0, "txn", "[[:r :x nil] [:w :x 1]]", "[[:r :x 0] [:w :x 1]]"), (0, "txn", "[[:r :x nil] [:r :y nil]]", last)]))
    verdict = check(path, "rw-register")
    assert verdict.reason.startswith("garbage-read")
    assert said in verdict.evidence.lines[-1]


def test_an_unknown_function_is_reported_before_a_missing_key(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(by_key(("write", ":x", "1", "1", "ok")) + edn([(3, "delete", ":x", ":x")]))
    with pytest.raises(ReadError, match="line 3: Register has no operation 'delete'"):
        check(path, "register")


def test_an_unknown_transaction_may_do_more_than_it_invoked(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    ends = ((":invoke", "[[:r :x nil]]"), (":info", "[[:r :x nil] [:append :y 5]]"))
    begun = "".join(f"{{:process 0 :type {kind} :f :txn :value {value}}}\n" for kind, value in ends)
    path.write_text(begun + edn([(1, "txn", "[[:r :y nil]]", "[[:r :y [5]]]")]))
    assert check(path, "list-append").status is Status.VALID
    queue = edn([*((0, "enqueue", one, one) for one in "123"), (0, "dequeue", "nil", "[1]")])
    path.write_text(queue + "{:process 1 :type :invoke :f :dequeue}\n{:process 1 :type :info :f :dequeue}\n")
    assert check(path, "total-queue").status is Status.UNKNOWN


@pytest.mark.parametrize("times", [("0.100", "0.120", "0.131", "0.140"), ("5e-05", "1.0e-4", ".25", "1.250E+01")])
@pytest.mark.parametrize(("read", "status"), [(3, Status.VALID), (4, Status.INVALID)])
def test_the_times_of_a_table_may_have_any_decimals(times: tuple[str, ...], read: int, status: Status, tmp_path: Path) -> None:
    path = tmp_path / "h.csv"
    rows = ["0,invoke,write,3", "0,ok,write,3", "1,invoke,read,", f"1,ok,read,{read}"]
    path.write_text("process,type,f,value,time\n" + "".join(f"{row},{time}\n" for row, time in zip(rows, times, strict=True)))
    assert check(path, "register").status is status


@pytest.mark.parametrize(("time", "cause"), [("0,100", "comma"), ("1.70E+09", "dropped digits")])
def test_an_ambiguous_time_is_refused_with_its_cause(time: str, cause: str, tmp_path: Path) -> None:
    path = tmp_path / "h.csv"
    path.write_text(f"process;type;f;value;time\n0;invoke;write;3;{time}\n")
    with pytest.raises(ReadError, match=cause):
        check(path, "register")


def test_only_the_nemesis_may_name_its_function_with_a_vector(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    write = edn([(0, "write", "1", "1"), (0, "read", "nil", "1")])
    path.write_text(write + "\n{:type :info, :process :nemesis, :f [:storage :kill], :value :one}")
    assert check(path, "register").status is Status.VALID
    path.write_text(write + "\n{:type :invoke, :process 1, :f [:storage :write], :value 2}")
    with pytest.raises(ReadError, match="name of a function"):
        check(path, "register")


@pytest.mark.parametrize(("level", "status"), [("strong-serializable", Status.INVALID), ("PL-SS", Status.INVALID), ("PL-3", Status.VALID)])
def test_a_level_may_have_the_name_that_elle_or_adya_gives_it(level: str, status: Status, tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    rows = [(0, "[[:append :x 1]]", "[[:append :x 1]]"), (1, "[[:r :x nil]]", "[[:r :x []]]"), (2, "[[:r :x nil]]", "[[:r :x [1]]]")]
    path.write_text(edn([(process, "txn", call, result) for process, call, result in rows]))
    assert check(path, "list-append", isolation=level).status is status
