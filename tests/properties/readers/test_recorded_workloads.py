"""Recorded histories of workloads, in Jepsen's shapes.  Each is valid, and becomes invalid when one word is changed."""

import json
import re
from pathlib import Path

import pytest

from killpoint import Recorder
from killpoint.checking import CHECKERS, ReadError, UnknownModelError, check, models
from killpoint.properties import Status

Row = tuple[int, str, str, str]

RECORDED: dict[str, tuple[list[Row], tuple[str, str], str]] = {
    "total-queue": (
        [(0, "enqueue", "1", "1"), (0, "enqueue", "2", "2"), (1, "dequeue", "nil", "1"), (1, "drain", "nil", "[2]")],
        (":drain :value [2]", ":drain :value []"),
        "lost",
    ),
    "set-final": (
        [(0, "add", "1", "1"), (0, "add", "2", "2"), (1, "read", "nil", "#{1 2}")],
        ("#{1 2}", "#{1}"),
        "lost",
    ),
    "set-full": (
        [(0, "add", "1", "1"), (0, "add", "2", "2"), (1, "read", "nil", "[1 2]")],
        ("[1 2]", "[1 2 1]"),
        "duplicate",
    ),
    "unique-ids": (
        [(0, "generate", "nil", '"a-1"'), (0, "generate", "nil", '"a-2"'), (1, "generate", "nil", "[1 2]")],
        ("a-2", "a-1"),
        "duplicate-id",
    ),
    "counter-bounds": (
        [(0, "add", "2", "2"), (1, "read", "nil", "2"), (0, "add", "3", "3"), (1, "read", "nil", "5")],
        (":read :value 5", ":read :value 2"),
        "below-bounds",
    ),
    "counter-final": (
        [(0, "add", "2", "2"), (1, "read", "nil", "0"), (1, "add", "-3", "-3"), (0, "read", "nil", "-1"), (1, "read", "nil", "-1")],
        (":process 1 :type :ok :f :read :value -1", ":process 1 :type :ok :f :read :value 2"),
        "wrong-sum",
    ),
    "bank": (
        [
            *((0, "read", "nil", "{0 10, 1 7}"), (1, "transfer", "{:from 0 :to 1 :amount 3}", "{:from 0 :to 1 :amount 3}")),
            *((0, "read", "nil", "{0 7 1 10}"), (0, "read", "nil", "{:a 17}")),
        ],
        ("{0 7 1 10}", "{0 7 1 7}"),
        "wrong-total",
    ),
    "long-fork": (
        [
            *((0, "txn", "[[:w 1 1]]", "[[:w 1 1]]"), (1, "txn", "[[:w 2 1]]", "[[:w 2 1]]")),
            *((0, "txn", "[[:r 1 nil] [:r 2 nil]]", "[[:r 1 1] [:r 2 nil]]"), (1, "txn", "[[:r 2 nil] [:r 1 nil]]", "[[:r 2 1] [:r 1 1]]")),
        ],
        ("[[:r 2 1] [:r 1 1]]", "[[:r 2 1] [:r 1 nil]]"),
        "long-fork",
    ),
    "monotonic": (
        [
            (0, "add", "0", "{:val 1 :sts 1700000000000000000000001N :node 1 :proc 0 :tb 0}"),
            (1, "read", "nil", "[{:val 1 :sts 1700000000000000000000001N :tb 0} {:val 2 :sts 1700000000000000000000002N :tb 0}]"),
        ],
        ("{:val 2 :sts 1700000000000000000000002N", "{:val 0 :sts 1700000000000000000000002N"),
        "nonmonotonic",
    ),
    "causal-reverse": (
        [(0, "write", "[3 1]", "[3 1]"), (1, "write", "[3 2]", "[3 2]"), (0, "read", "[3 nil]", "[3 #{1 2}]")],
        ("#{1 2}", "#{2}"),
        "causal-reverse",
    ),
    "sequential-inserts": (
        [(0, "write", "7", "7"), (1, "read", "7", '[7 [nil "7_1" "7_0"]]')],
        ('"7_0"', "nil"),
        "insert-missed",
    ),
    "kafka": (
        [
            *((0, "send", "[[:send 5 1]]", "[[:send 5 [0 1]]]"), (0, "send", "[[:send 5 2]]", "[[:send 5 [3 2]]]")),
            *((1, "assign", "[5]", "[5]"), (1, "poll", "[[:poll]]", "[[:poll {5 [[0 1] [3 2]]}]]")),
            (1, "poll", "[[:poll]]", "[[:poll {}]]"),
        ],
        ("[[0 1] [3 2]]", "[[3 2]]"),
        "lost-write",
    ),
    "lease": (
        [
            *((0, "acquire", "{:client 1 :lease :a}", "{:token 3 :expires 2.5}"), (0, "write", "{:token 3 :lease :a}", "nil")),
            (1, "acquire", "{:client 2 :lease :a}", "{:token 4 :expires 9.5}"),
        ],
        ("{:token 4 :expires", "{:token 2 :expires"),
        "token-not-rising",
    ),
    "stats": ([(0, "read", "nil", "1"), (0, "write", "1", "1")], (":ok :f :write", ":fail :f :write"), "never-ok"),
}


def edn(rows: list[Row]) -> str:
    lines = []
    for second, (process, function, argument, result) in enumerate(rows, 1):
        lines.append(f"{{:process {process} :type :invoke :f :{function} :value {argument} :time {second}000000000}}")
        lines.append(f"{{:process {process} :type :ok :f :{function} :value {result} :time {second}500000000}}")
    return "\n".join(lines)


@pytest.mark.parametrize("model", RECORDED)
def test_a_recorded_workload_is_judged(model: str, tmp_path: Path) -> None:
    rows, (word, other), kind = RECORDED[model]
    path = tmp_path / "h.edn"
    path.write_text(edn(rows))
    verdict = check(path, model)
    assert verdict.status is Status.VALID, verdict
    assert word in edn(rows)
    path.write_text(edn(rows).replace(word, other))
    verdict = check(path, model)
    assert verdict.evidence is not None, verdict
    assert verdict.evidence.kind == kind


def under(key: int, text: str) -> list[str]:
    """Return the lines of a history with this key added, and with other process numbers."""
    return re.sub(r":process (\d)(.*):value (.*) (:time.*)}", rf":process {key}\1\2:value [{key} \3] \4}}", text).splitlines()


@pytest.mark.parametrize("model", sorted({*RECORDED} - {"causal-reverse", "sequential-inserts", "kafka", "lease", "stats"}))
def test_workloads_check_keys_separately(model: str, tmp_path: Path) -> None:
    """Two interleaved copies of a history are valid under two keys, but would be invalid for a single object."""
    rows, (word, other), kind = RECORDED[model]
    path = tmp_path / "h.edn"
    for text, expected in ((edn(rows), Status.VALID), (edn(rows).replace(word, other), Status.INVALID)):
        pairs = zip(under(1, edn(rows)), under(2, text), strict=True)
        path.write_text("\n".join(line for pair in pairs for line in pair))
        verdict = check(path, model)
        assert verdict.status is expected, verdict
    assert verdict.reason.startswith("key 2 is invalid: ")
    assert verdict.evidence is not None
    assert (verdict.evidence.kind, verdict.evidence.lines[0]) == (kind, "Of key 2:")


def test_a_refused_lease_has_no_holder(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    row = "{{:process {0} :type {1} :f :acquire :value {2} :time {3}000000000}}\n"
    for answer, expected in (("false", Status.VALID), ("true", Status.INVALID)):
        rows = [(1, ":invoke", "nil", 1), (1, ":ok", "true", 2), (2, ":invoke", "nil", 3), (2, ":ok", answer, 4)]
        path.write_text("".join(row.format(*one) for one in rows))
        assert check(path, "lease", options={"duration": "10"}).status is expected


def test_tokens_of_leases_may_be_numbers_in_texts(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(edn([(0, "write", '{:token "8" :x 1}', "nil"), (1, "write", '{:token "7" :x 2}', "nil")]))
    assert check(path, "lease").reason.startswith("stale-token")


def test_stats_ignores_keys(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    rows = [(0, "write", "[1 0]", "[1 0]"), (0, "cas", "[1 [0 1]]", "[1 [0 1]]"), (0, "read", "[2 nil]", "[2 nil]")]
    failed = "{{:process 0 :type {} :f :cas :value [2 [0 1]]}}\n"
    path.write_text(edn(rows) + "\n" + failed.format(":invoke") + failed.format(":fail"))
    assert check(path, "stats").status is Status.VALID


def test_leases_may_go_by_key(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    row = "{{:process {0} :type {1} :f :acquire :key {2} :time {3}000000000}}\n"
    for other, expected in (("b", Status.VALID), ("a", Status.INVALID)):
        rows = [(1, ":invoke", "a", 1), (1, ":ok", "a", 2), (2, ":invoke", other, 3), (2, ":ok", other, 4)]
        path.write_text("".join(row.format(*one) for one in rows))
        assert check(path, "lease", options={"duration": "10"}).status is expected


def test_transactions_check_keys_separately(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    rows = [(key, "txn", f"[{key} [[:append :x 1] [:r :x nil]]]", f"[{key} [[:append :x 1] [:r :x [1]]]]") for key in (7, 8)]
    path.write_text(edn(rows))
    assert check(path, "list-append").name == "Isolation(strict-serializable, list-append) by key"
    assert check(path, "list-append").status is Status.VALID
    path.write_text(edn(rows).replace("[8 [[:append :x 1] [:r :x [1]]]]", "[8 [[:append :x 1] [:r :x []]]]"))
    assert check(path, "list-append").reason.startswith("key 8 is invalid: internal")


@pytest.mark.parametrize("model", ["long-fork", "rw-register"])
def test_transactions_may_be_labelled_read_or_write(model: str, tmp_path: Path) -> None:
    rows = [
        *(("write", "[[:w 0 1]]", "[[:w 0 1]]"), ("write", "[[:w 1 1]]", "[[:w 1 1]]")),
        *(("read", "[[:r 0 nil] [:r 1 nil]]", "[[:r 0 1] [:r 1 nil]]"), ("read", "[[:r 0 nil] [:r 1 nil]]", "[[:r 0 nil] [:r 1 1]]")),
    ]
    lines = [f"{{:process {number} :type :invoke :f :{function} :value {asked}}}" for number, (function, asked, _told) in enumerate(rows)]
    lines += [f"{{:process {number} :type :ok :f :{function} :value {told}}}" for number, (function, _asked, told) in enumerate(rows)]
    path = tmp_path / "h.edn"
    path.write_text("\n".join(lines))
    assert check(path, model).status is Status.INVALID
    path.write_text("\n".join(lines[:3] + lines[4:7]))
    assert check(path, model).status is Status.VALID


def test_every_workload_has_a_recorded_history() -> None:
    assert {*RECORDED, "unhandled-errors"} == {*CHECKERS}


def test_maelstrom_broadcasts_count_as_adds(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    calls = [("invoke", "broadcast", "3"), ("ok", "broadcast", "3"), ("invoke", "read", "nil"), ("ok", "read", "[3]")]
    path.write_text("".join(f"{{:process 0, :type :{kind}, :f :{function}, :value {value}}}\n" for kind, function, value in calls))
    assert check(path, "set-full").status is Status.VALID


def test_errors_of_a_recorded_history_are_reported(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    lines = [f"{{:process {p} :type :{end} :f :read :value nil{error}}}" for p in range(3) for end, error in (
        ("invoke", ""), ("info", " :error [:timeout \"n1\"]"))]  # fmt: skip
    path.write_text("\n".join(lines))
    verdict = check(path, "unhandled-errors")
    assert (verdict.status, "ended with timeout 3 times, as 0 read() -> unknown" in verdict.reason) == (Status.VALID, True)


def test_an_exception_is_an_error_however_it_is_written(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    for between in (" ", "\n"):
        end = f'{{:process 0 :type :info :f :read{between}:exception "timeout: 3"}}'
        others = "".join(f"{{:process 1 :type :{kind} :f :read}}\n" for kind in ("invoke", "ok"))
        path.write_text(f"{{:process 0 :type :invoke :f :read}}\n{end}\n{others}")
        assert "timeout 1 time" in check(path, "unhandled-errors").reason


@pytest.mark.parametrize("error", ["", ' :error "indeterminate: boom"'])
def test_errors_are_told_apart_by_their_exceptions(error: str, tmp_path: Path) -> None:
    """Jepsen's interpreter gives every uncaught exception the same error text, and adds the exception."""
    path = tmp_path / "h.edn"
    via = '#error {{:cause nil, :via [{{:type java.lang.{}, :message "boom", :at [a b "c" 1]}}], :trace [[a b "c" 1]]}}'
    lines = []
    for process, kind in enumerate(("IllegalStateException", "IllegalStateException", "NullPointerException")):
        lines.append(f"{{:process {process} :type :invoke :f :read :value nil}}")
        lines.append(f"{{:process {process} :type :info :f :read :value nil :exception {via.format(kind)}{error}}}")
    path.write_text("\n".join(lines))
    reason = check(path, "unhandled-errors").reason
    assert "java.lang.IllegalStateException 2 times" in reason
    assert "java.lang.NullPointerException 1 time" in reason
    assert check(path, "unhandled-errors", options={"allowed": "java.lang.IllegalStateException"}).status is Status.INVALID
    as_json = [
        '{"process": 0, "type": "invoke", "f": "read", "value": null}',
        '{"process": 0, "type": "info", "f": "read", "value": null, "exception": {"via": [{"type": "a.B", "message": "boom"}]}}',
    ]
    path.write_text("\n".join(as_json))
    assert "a.B 1 time, as 0 read() -> unknown (a.B: boom)" in check(path, "unhandled-errors").reason


def test_the_native_format_gives_the_same_verdict(tmp_path: Path) -> None:
    path = tmp_path / "h.jsonl"
    balances = [[[0, 10], [1, 7]], [[0, 7], [1, 10]]]
    lines = ['{"format":"killpoint-history","version":1}']
    for number, result in enumerate(balances):
        where = f'"process":"c1","operation":{number},"time":{number}'
        lines.append(f'{{"type":"invoke","index":{2 * number},{where},"function":"read"}}')
        lines.append(f'{{"type":"complete","index":{2 * number + 1},{where},"outcome":"ok","result":{result}}}')
    path.write_text("\n".join(lines) + "\n")
    assert check(path, "bank").status is Status.VALID
    assert check(path, "bank", options={"total": "18"}).status is Status.INVALID


def test_several_models_of_one_history(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(edn([*RECORDED["set-full"][0], *RECORDED["bank"][0][1:2], *RECORDED["total-queue"][0]]))
    verdict = check(path, "set-full, total-queue,stats,set")
    assert verdict.name == "Compose(SetFull, TotalQueue, Stats, Linearizable(GrowSet))"
    assert verdict.status is Status.VALID
    path.write_text(path.read_text().replace("[1 2]", "[2]"))
    verdict = check(path, "total-queue,set-full,set")
    assert verdict.reason.startswith("SetFull: lost: element 1 was added by process 0's add")
    assert verdict.reason.endswith("(Linearizable(GrowSet) fails too)")
    with pytest.raises(ReadError, match="there is no operation generate here, only add, read, transfer, enqueue, dequeue, drain: no mo"):
        check(path, "set-full,unique-ids")


def test_parameters_of_a_workload(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(edn([(0, "read", "nil", "{0 10 1 -3}")]))
    assert check(path, "bank").status is Status.INVALID
    assert check(path, "bank,stats", options={"negative": "true", "total": "7"}).status is Status.VALID
    for options, complaint in (
        ({"totals": "7"}, "there is no option 'totals': bank has total, negative"),
        ({"total": "x"}, "bank cannot have the option total=x: it must be a whole number"),
        ({"negative": "yes"}, "bank cannot have the option negative=yes: it must be true or false"),
    ):
        with pytest.raises(UnknownModelError, match=complaint):
            check(path, "bank", options=options)
    with pytest.raises(UnknownModelError, match="there is no option 'total': register has initial; mutex has none"):
        check(path, "register,mutex", options={"total": "7"})
    with pytest.raises(UnknownModelError, match=r"lease cannot have the option duration=-1: .* duration must be more than 0 seconds"):
        check(path, "lease", options={"duration": "-1"})
    path.write_text(edn([(0, "read", "nil", "1"), (0, "write", "nil", "1")]).replace(":ok :f :write", ":info :f :write :error :timeout"))
    assert check(path, "unhandled-errors", options={"allowed": "timeout,other"}).status is Status.VALID
    assert check(path, "unhandled-errors", options={"allowed": "other"}).status is Status.INVALID
    assert check(path, "stats", options={"hopeless": "write"}).status is Status.VALID


@pytest.mark.parametrize(("word", "value"), [("5", "5"), ("five", '"five"'), ('"five"', ":five"), ("true", "true"), ("-1.5", "-1.5")])
def test_registers_accept_an_initial_value(word: str, value: str, tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(edn([(0, "read", "nil", value)]))
    for model in ("register", "cas-register"):
        assert check(path, model).status is Status.INVALID
        assert check(path, model, options={"initial": word}).status is Status.VALID


def test_parameters_of_specifications_are_checked(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(edn([(0, "read", "nil", "nil")]))
    assert check(path, "register", options={"initial": "nil"}).status is Status.VALID
    with pytest.raises(UnknownModelError, match="it must be a number, a string, true, false or nil"):
        check(path, "register", options={"initial": "[1]"})
    with pytest.raises(UnknownModelError, match=r"reentrant-mutex cannot have the option limit=0: .*the limit must be at least 1"):
        check(path, "reentrant-mutex", options={"limit": "0"})


def test_assumptions_about_registers_of_transactions_may_be_made(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    rows = [(0, ":w :x 1"), (1, ":w :x 2"), (2, ":r :x 1"), (2, ":r :x 2"), (3, ":r :x 2"), (3, ":r :x 1")]
    asked = [(process, f"[[{part[:-1]}{'nil' if ':r' in part else part[-1]}]]", f"[[{part}]]") for process, part in rows]
    path.write_text(edn([(process, "txn", argument, result) for process, argument, result in asked]))
    level = {"isolation": "serializable"}
    assert check(path, "rw-register", **level).status is Status.VALID
    assert "cyclic-versions" in check(path, "rw-register", **level, options={"sequential-keys": "true"}).reason
    with pytest.raises(UnknownModelError, match="list-append has none"):
        check(path, "list-append", options={"sequential-keys": "true"})


def test_the_list_shows_functions_and_options() -> None:
    told = models()
    assert told["bank"].endswith("[read, transfer] [options: total, negative, accounts]")
    assert "[any function]" in told["stats"]
    assert len({text.split("[")[0] for text in told.values()}) == len(told)


@pytest.mark.parametrize(
    ("slip", "model", "meant"),
    [
        ("aquire", "lease", "acquire"),
        ("raed", "register,stats", "read"),
        ("genrate", "unique-ids", "generate"),
        ("Ad", "set-final", "add"),
    ],
)
def test_a_misspelled_function_is_rejected(slip: str, model: str, meant: str, tmp_path: Path) -> None:
    """A workload checks only its own functions, so it would otherwise pass."""
    path = tmp_path / "h.jsonl"
    rows = [{"process": 0, "type": kind, "f": function, "value": 1} for function in (meant, slip) for kind in ("invoke", "ok")]
    path.write_text("\n".join(map(json.dumps, rows)))
    with pytest.raises(ReadError, match=rf"line 3: {slip} is not an operation of .*: did you mean {meant}\?$"):
        check(path, model)
    assert check(path, "stats").status is Status.VALID


@pytest.mark.parametrize("value", [1, "line one"])
def test_evidence_includes_line_numbers(tmp_path: Path, value: object) -> None:
    path = tmp_path / "h.jsonl"
    path.write_text("\n".join(json.dumps({"process": 0, "type": kind, "f": "generate", "value": value}) for kind in ("invoke", "ok") * 2))
    assert str(check(path, "unique-ids")).endswith("(lines 1 and 3 of the file)")


def test_reads_of_registers_may_name_the_key_alone() -> None:
    log = Recorder()
    for function, argument, result in (("write", ("x", 1), None), ("write", ("y", 2), None), ("read", "x", 1), ("read", "z", None)):
        with log.call("a", function, argument) as attempt:
            attempt.result = result
    assert check(log.history(), "register").status is Status.VALID
    with log.call("a", "read", "x") as attempt:
        attempt.result = 2
    assert check(log.history(), "register").status is Status.INVALID


def test_keys_that_reads_name_may_be_made_by_a_swap_or_be_there_from_the_beginning() -> None:
    log = Recorder()
    for function, argument, result in (("cas", ("x", 0, 1), True), ("read", "x", 1), ("read", "y", 0)):
        with log.call("a", function, argument) as attempt:
            attempt.result = result
    assert check(log.history(), "cas-register", options={"initial": 0}).status is Status.VALID


def test_reads_of_one_register_may_name_the_replica_that_is_asked() -> None:
    log = Recorder()
    for function, argument, result in (("write", ("c1", 1), None), ("read", "n1", ("c1", 1)), ("read", "n2", ("c1", 1))):
        with log.call("a", function, argument) as attempt:
            attempt.result = result
    assert check(log.history(), "register").status is Status.VALID


def test_a_drain_may_record_its_dequeues_separately(tmp_path: Path) -> None:
    """Jepsen's Disque test records them during the drain."""
    path = tmp_path / "history.edn"
    drain = edn([(1, "drain", "nil", ":exhausted")]).splitlines(keepends=True)
    taken = edn([(1, "dequeue", "nil", "7")])
    path.write_text(edn([(0, "enqueue", "7", "7")]) + drain[0] + taken + drain[1])
    assert check(path, "total-queue").status is Status.VALID
    path.write_text(edn([(0, "enqueue", "8", "8")]) + drain[0] + taken + drain[1])
    assert check(path, "total-queue").status is Status.INVALID


def test_bank_handles_unknown_accounts(tmp_path: Path) -> None:
    path = tmp_path / "history.edn"
    path.write_text(edn([(0, "read", "nil", "[10 10 10]"), (0, "read", "nil", "[10 20]")]))
    assert "missing-account" in check(path, "bank").reason
    path.write_text(edn([(0, "read", "nil", "{0 10, 1 10}"), (0, "read", "nil", "{0 10, 7 10}")]))
    assert check(path, "bank").status is Status.VALID
    assert "unexpected-account" in check(path, "bank", options={"accounts": "0,1"}).reason


@pytest.mark.parametrize(("model", "function"), [("set-full", "del"), ("set-final", "rem"), ("counter-bounds", "add-and-get")])
def test_unknown_mutating_functions_are_not_ignored(tmp_path: Path, model: str, function: str) -> None:
    path = tmp_path / "history.edn"
    path.write_text(edn([(0, "add", "1", "1"), (0, function, "1", "1"), (0, "read", "nil", "2")]))
    with pytest.raises(ReadError, match=f"{function} also changes the state"):
        check(path, model)


@pytest.mark.parametrize("value", ["{}", "[:x {}]"])
@pytest.mark.parametrize("model", ["counter", "counter-bounds"])
def test_the_verdict_notes_that_increment_results_are_unchecked(tmp_path: Path, model: str, value: str) -> None:
    path = tmp_path / "history.edn"
    rows = [(0, "inc", "nil", "1"), (1, "inc", "nil", "1"), (0, "read", "nil", "2")]
    path.write_text(edn([(process, function, value.format(given), value.format(answer)) for process, function, given, answer in rows]))
    assert "not the results of inc" in check(path, model).reason
