"""Recorded histories of queues, stacks, sets, counters and locks, with the names and shapes that Jepsen gives them."""

import re
from pathlib import Path

import pytest

from killpoint.checking import MODELS, check, functions_of
from killpoint.properties import Status
from killpoint.properties.readers import read_history

Row = tuple[int, str, str, str]

RECORDED: dict[str, tuple[list[Row], tuple[str, str]]] = {
    "fifo-queue": (
        [
            *((0, "enqueue", "1", "1"), (1, "enqueue", "2", "2")),
            *((0, "dequeue", "nil", "1"), (1, "dequeue", "nil", "2"), (0, "dequeue", "nil", "nil")),
        ],
        (":dequeue :value 1", ":dequeue :value 2"),
    ),
    "unordered-queue": (
        [*((0, "enqueue", "1", "1"), (1, "enqueue", "2", "2")), *((0, "dequeue", "nil", "2"), (1, "dequeue", "nil", "1"))],
        (":dequeue :value 1", ":dequeue :value 2"),
    ),
    "priority-queue": (
        [(0, "insert", "[2 :low]", "[2 :low]"), (1, "insert", "[1 :high]", "[1 :high]"), (0, "poll", "nil", "[1 :high]")],
        (":poll :value [1 :high]", ":poll :value [2 :low]"),
    ),
    "stack": (
        [(0, "push", "1", "1"), (1, "push", "2", "2"), (0, "pop", "nil", "2")],
        (":pop :value 2", ":pop :value 1"),
    ),
    "set": (
        [(0, "add", "5", "5"), (1, "contains", "5", "true"), (0, "remove", "5", "true"), (1, "contains", "5", "[5 false]")],
        (":contains :value true", ":contains :value false"),
    ),
    "grow-set": (
        [(0, "add", "1", "1"), (1, "add", "2", "2"), (0, "read", "nil", "#{2 1}")],
        (":read :value #{2 1}", ":read :value #{2}"),
    ),
    "counter": (
        [(0, "add", "3", "3"), (1, "inc", "nil", "nil"), (0, "read", "nil", "4")],
        (":read :value 4", ":read :value 3"),
    ),
    "owned-mutex": (
        [(0, "acquire", "nil", "nil"), (0, "release", "nil", "nil"), (1, "acquire", "nil", "nil")],
        (":process 0 :type :ok :f :release", ":process 1 :type :ok :f :release"),
    ),
    "reentrant-mutex": (
        [(0, "acquire", "nil", "nil"), (0, "acquire", "nil", "nil"), (0, "release", "nil", "nil"), (0, "release", "nil", "nil")],
        (":process 0 :type :ok :f :release", ":process 1 :type :ok :f :release"),
    ),
    "fenced-mutex": (
        [(0, "acquire", "nil", "{:client 0 :fence 3}"), (0, "release", "nil", "nil"), (1, "acquire", "nil", "{:client 1 :fence 4}")],
        (":fence 4", ":fence 3"),
    ),
    "versioned-register": (
        [(0, "write", "5", "[1 5]"), (1, "write", "5", "[2 5]"), (0, "cas", "[5 6]", "[3 [5 6]]"), (1, "read", "nil", "[3 6]")],
        (":read :value [3 6]", ":read :value [2 6]"),
    ),
}


def edn(rows: list[Row]) -> str:
    lines = []
    for process, function, argument, result in rows:
        lines.append(f"{{:process {process} :type :invoke :f :{function} :value {argument}}}")
        lines.append(f"{{:process {process} :type :ok :f :{function} :value {result}}}")
    return "\n".join(lines)


@pytest.mark.parametrize("model", RECORDED)
def test_recorded_histories_of_every_model(model: str, tmp_path: Path) -> None:
    """The history is valid, and becomes invalid when one result or process is changed."""
    path = tmp_path / "h.edn"
    rows, (right, wrong) = RECORDED[model]
    path.write_text(edn(rows))
    assert check(path, model).status is Status.VALID
    text = edn(rows)
    if "process" in right:
        broken = text.replace(right.replace(":ok", ":invoke"), wrong.replace(":ok", ":invoke"), 1).replace(right, wrong, 1)
    else:
        broken = text.replace(right, wrong, 1)
    assert broken != text
    path.write_text(broken)
    verdict = check(path, model)
    assert verdict.status is Status.INVALID
    assert verdict.evidence is not None
    assert any("cannot be placed" in line for line in verdict.evidence.lines)


def under(key: int, text: str) -> list[str]:
    """Return the lines of a history with this key added, and with other process numbers."""
    return re.sub(r":process (\d)(.*):value (.*)}", rf":process {key}\1\2:value [{key} \3]}}", text).splitlines()


@pytest.mark.parametrize("model", [*(model for model in RECORDED if model != "set"), "mutex"])
def test_every_model_checks_keys_separately(model: str, tmp_path: Path) -> None:
    """Two interleaved copies of a history under two keys are valid, until the second copy is changed."""
    path = tmp_path / "h.edn"
    rows, (right, wrong) = RECORDED["owned-mutex" if model == "mutex" else model]

    text = edn(rows)
    broken = text.replace(right, wrong, 1)
    if "process" in right:
        broken = text.replace(right.replace(":ok", ":invoke"), wrong.replace(":ok", ":invoke"), 1).replace(right, wrong, 1)
    if model == "mutex":
        broken = text.replace("release", "acquire")
    for other, expected in ((text, Status.VALID), (broken, Status.INVALID)):
        lines = zip(under(1, text), under(2, other), strict=True)
        path.write_text("\n".join(line for pair in lines for line in pair))
        verdict = check(path, model)
        assert (verdict.status, verdict.name.endswith(" by key)")) == (expected, True)


def test_a_set_that_is_only_read_as_a_whole_is_a_growing_one(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    rows, _change = RECORDED["grow-set"]
    path.write_text(edn(rows))
    verdict = check(path, "set")
    assert (verdict.status, verdict.name) == (Status.VALID, "Linearizable(GrowSet)")
    assert verdict.reason.endswith("(decided by the chain of reads)")


def test_a_user_set_is_not_replaced_by_grow_set(tmp_path: Path) -> None:
    (tmp_path / "own.py").write_text(
        "from killpoint.properties import Set\n\n\nclass Counted(Set):\n"
        "    def partition(self, operation): return None\n\n"
        "    def step(self, state, call): return state if call.function == 'read' else True\n"
    )
    path = tmp_path / "h.edn"
    path.write_text(edn([(0, "add", "1", "1"), (1, "read", "nil", "7")]))
    assert check(path, f"{tmp_path}/own.py:Counted").status is Status.VALID


def test_a_client_that_crashed_holds_the_lock_for_ever(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    lines = ["{:process 0 :type :invoke :f :acquire :value nil}", "{:process 0 :type :ok :f :acquire :value nil}"]
    lines += ["{:process 0 :type :invoke :f :release :value nil}", "{:process 0 :type :info :f :release :value nil}"]
    lines += ["{:process 1 :type :invoke :f :acquire :value nil}", "{:process 1 :type :ok :f :acquire :value nil}"]
    path.write_text("\n".join(lines))
    assert check(path, "owned-mutex").status is Status.VALID, "it may have let go of it"
    path.write_text("\n".join(lines[:2] + lines[4:]))
    assert check(path, "owned-mutex").status is Status.INVALID


@pytest.mark.parametrize("model", ["owned-mutex", "reentrant-mutex", "fenced-mutex"])
def test_two_processes_that_call_as_one_client_may_mean_the_lock(model: str, tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    doubt = "process 0 and process 1 both call as the client 'A'; if that is the name of a lock, it belongs in the field `key`"
    text = edn([(0, "acquire", '"A"', '"A"'), (1, "acquire", '"A"', '"A"')])
    path.write_text(text)
    verdict = check(path, model)
    assert verdict.status is (Status.VALID if model == "reentrant-mutex" else Status.INVALID)
    assert doubt in (verdict.reason if verdict.evidence is None else verdict.evidence.lines[-1])
    path.write_text(text.replace(":value", ":key"))
    verdict = check(path, model)
    assert (verdict.status, doubt in str(verdict)) == (Status.INVALID, False)
    path.write_text(text.replace(":ok", ":info"))
    assert doubt not in str(check(path, model)), "a crashed client continues as another process"


def test_every_model_names_its_functions() -> None:
    assert functions_of(MODELS["fifo-queue"]) == ("enqueue", "dequeue")
    assert all(functions_of(model) for model in MODELS.values())


@pytest.mark.parametrize("value", ["{}", "[:x {}]"])
@pytest.mark.parametrize("model", ["register", "cas-register", "versioned-register"])
def test_registers_whose_calls_leave_room_for_a_version_have_versions(tmp_path: Path, value: str, model: str) -> None:
    """Values repeat, as in Jepsen's etcd test, and a stale read is still found."""
    rows = [(0, "write", "[nil 3]", "[1 3]"), (1, "write", "[nil 3]", "[2 3]"), (0, "read", "[nil nil]", "[2 3]")]
    path = tmp_path / "history.edn"
    text = edn([(process, function, value.format(given), value.format(answer)) for process, function, given, answer in rows])
    path.write_text(text)
    verdict = check(path, model)
    assert (verdict.status, "VersionedRegister" in verdict.name) == (Status.VALID, True)
    path.write_text(text.replace(f":read :value {value.format('[2 3]')}", f":read :value {value.format('[1 3]')}"))
    assert "the register is at version 2, not 1" in str(check(path, model))


@pytest.mark.parametrize("model", ["owned-mutex", "reentrant-mutex", "fenced-mutex"])
def test_a_lock_owner_is_taken_from_the_results(tmp_path: Path, model: str) -> None:
    """As in Jepsen's Hazelcast test, each call has its own name.  The thread identifies the owner of a crashed call."""
    path = tmp_path / "history.edn"

    def answer(client: str, fence: int) -> str:
        return f'{{:client "{client}" :fence {fence} :uid "?"}}'

    taken = [(1, "acquire", '"a"', answer("c1", 1)), (1, "release", '"b"', answer("c1", 0)), (0, "acquire", '"c"', '"c"')]
    crashed = edn(taken).replace(':ok :f :acquire :value "c"', ':info :f :acquire :value "c"')
    path.write_text(crashed + edn([(2, "release", '"d"', answer("c0", 0)), (1, "acquire", '"e"', answer("c1", 3))]))
    assert check(path, model).status is Status.VALID
    path.write_text(crashed + edn([(2, "release", '"d"', answer("c2", 0)), (1, "release", '"e"', answer("c1", 0))]))
    assert "the lock is free, so there is nothing to release" in str(check(path, model))


def test_a_lock_may_be_locked_and_unlocked(tmp_path: Path) -> None:
    path = tmp_path / "history.edn"
    path.write_text(edn([(0, "lock", "nil", "nil"), (0, "unlock", "nil", "nil"), (1, "lock", "nil", "nil")]))
    assert check(path, "mutex").status is Status.VALID
    path.write_text(edn([(0, "lock", "nil", "nil"), (1, "lock", "nil", "nil")]))
    assert check(path, "mutex").status is Status.INVALID


def test_unknown_jepsen_times_are_ignored(tmp_path: Path) -> None:
    text = edn([(0, "write", "1", "1"), (1, "read", "nil", "1")])
    (tmp_path / "history.edn").write_text(text.replace("{", "{:time -1 "))
    (tmp_path / "other.edn").write_text(text)
    assert read_history(tmp_path / "history.edn").operations == read_history(tmp_path / "other.edn").operations


def test_an_attempt_that_returned_false_was_refused(tmp_path: Path) -> None:
    path = tmp_path / "history.edn"
    path.write_text(edn([(0, "acquire", "nil", "true"), (1, "acquire", "nil", "false")]))
    assert check(path, "mutex").status is Status.VALID
    path.write_text(edn([(0, "write", "1", "1"), (1, "cas", "[2 3]", "false"), (0, "read", "nil", "1")]))
    assert check(path, "cas-register").status is Status.VALID


def test_the_first_invalid_read_is_reported_with_its_line(tmp_path: Path) -> None:
    """Every later event is invalid too."""
    rows = [(0, "write", "1", "1"), (0, "write", "2", "2"), *((1, "read", "nil", value) for value in "2211111")]
    path = tmp_path / "history.edn"
    path.write_text(edn(rows))
    verdict = check(path, "register")
    assert verdict.evidence is not None
    assert "1 read()     #8 .. #9   line 9   -> 1   cannot be placed" in verdict.evidence.lines[-1]


def test_operations_open_at_the_first_violation_show_their_outcome(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    rows = [
        *(":process 0 :type :invoke :f :write :value 200", ":process 1 :type :invoke :f :read", ":process 1 :type :ok :f :read :value 200"),
        *(":process 1 :type :invoke :f :read", ":process 1 :type :ok :f :read :value nil", ":process 0 :type :ok :f :write :value 200"),
    ]
    path.write_text("\n".join(f"{{{row}}}" for row in rows))
    evidence = check(path, "register").evidence
    assert evidence is not None
    assert re.search(r"write\(200\) +#0 \.\. #5 +line 1 +ok", evidence.lines[0])


def test_compare_and_sets_of_one_key_may_be_triples(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    rows = [(0, "read", '["k" nil]', '["k" nil]'), (0, "cas", '["k" nil "v"]', '["k" nil "v"]'), (0, "read", '["k" nil]', '["k" "v"]')]
    path.write_text(edn(rows))
    assert check(path, "cas-register").status is Status.VALID
    path.write_text(edn([*rows, (0, "read", '["k" nil]', '["k" nil]')]))
    assert check(path, "cas-register").status is Status.INVALID


def test_a_swap_to_false_that_is_echoed_was_not_refused(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    swap = (0, "cas", "[true false]", "[true false]")
    path.write_text(edn([(0, "write", "true", "true"), swap, (0, "read", "nil", "false")]))
    assert check(path, "cas-register").status is Status.VALID
    path.write_text(edn([(0, "write", "true", "true"), swap, (0, "read", "nil", "true")]))
    assert check(path, "cas-register").status is Status.INVALID


def test_a_store_may_have_one_implicit_key(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(edn([(0, "put", '"a"', '"a"'), (0, "append", '"b"', '"b"'), (0, "get", "nil", '"ab"')]))
    assert check(path, "kv").status is Status.VALID


HEAP = """
from killpoint.properties import Refusal, Specification

class Heap(Specification):
    initial = ()

    def step(self, state, call):
        if call.function == "put":
            following = tuple(sorted((*state, call.argument)))
            return following if not call.known or call.result == len(following) else Refusal("there are {}", len(following))
        least = state[0] if state else None
        return Refusal("the least is {}", least) if call.known and call.result != least else state[1:]
"""


def test_a_user_specification_gets_operations_unnormalized(tmp_path: Path) -> None:
    (tmp_path / "heap.py").write_text(HEAP)
    path = tmp_path / "h.edn"
    rows = [(0, "put", "7", "1"), (0, "put", "3", "2"), (0, "take", "nil", "3")]
    path.write_text(edn(rows))
    assert check(path, f"{tmp_path / 'heap.py'}:Heap").status is Status.VALID
    path.write_text(edn([*rows, (0, "take", "nil", "3")]))
    assert check(path, f"{tmp_path / 'heap.py'}:Heap").status is Status.INVALID


LATE = ("acquire", "1", ":b", "4", "ok")
"""An acquire with an old token."""


def by_key(*rows: tuple[str, str, str, str, str]) -> str:
    """Build sequential operations from (function, key, argument, result, outcome) rows.  The key has its own field."""
    text = "{{:process {process} :type :{type} :f :{function} :key {key} :value {value}}}\n"
    lines = []
    for process, (function, key, argument, result, ending) in enumerate(rows):
        for kind, value in (("invoke", argument), (ending, result)):
            lines.append(text.format(process=process, type=kind, function=function, key=key, value=value))
    return "".join(lines)


@pytest.mark.parametrize(
    ("model", "rows", "status"),
    [
        ("owned-mutex", [("acquire", "1", ":a", ":a", "ok"), ("acquire", "2", ":b", ":b", "ok")], Status.VALID),
        ("owned-mutex", [("acquire", "1", ":a", ":a", "ok"), ("acquire", "1", ":b", ":b", "ok")], Status.INVALID),
        ("mutex", [("acquire", "1", ":a", ":a", "ok"), ("release", "2", ":a", ":a", "ok")], Status.INVALID),
        ("fenced-mutex", [("acquire", "1", ":a", "5", "ok"), ("release", "1", ":a", "nil", "ok"), LATE], Status.INVALID),
        ("register", [("write", ":x", "1", "1", "ok"), ("write", ":y", "2", "2", "ok"), ("read", ":x", '""', "1", "ok")], Status.VALID),
        ("cas-register", [("write", ":x", "1", "1", "ok"), ("cas", ":x", "[1 2]", "true", "ok")], Status.VALID),
        ("cas-register", [("write", ":x", "1", "1", "ok"), ("cas", ":x", "[3 2]", "true", "ok")], Status.INVALID),
        ("set", [("add", ":x", "1", "true", "ok"), ("add", ":y", "1", "true", "ok")], Status.VALID),
        ("set", [("add", ":x", "1", "true", "ok"), ("add", ":x", "1", "true", "ok")], Status.INVALID),
        ("counter", [("add", ":x", "5", "5", "ok"), ("read", ":x", "nil", "5", "ok")], Status.VALID),
    ],
)
def test_a_key_field_selects_the_object(model: str, rows: list[tuple[str, str, str, str, str]], status: Status, tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(by_key(*rows))
    assert check(path, model).status is status


def test_compare_and_sets_of_many_registers_may_answer_without_their_key(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    rows = [(0, "write", '["x" 1]', '["x" 1]'), (0, "cas", '["x" [1 2]]', "true"), (0, "cas", '["x" [1 3]]', "false")]
    path.write_text(edn(rows))
    assert check(path, "cas-register").status is Status.VALID
    path.write_text(edn([*rows, (0, "cas", '["x" [1 3]]', "true")]))
    assert check(path, "cas-register").status is Status.INVALID


def test_reads_and_writes_of_several_registers_count_beside_other_models(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(edn([(0, "txn", "[[:w :x 1]]", "[[:w :x 1]]"), (0, "read", "[[:r :x nil]]", "[[:r :x 7]]")]))
    assert check(path, "multi-register").status is Status.INVALID
    assert check(path, "multi-register,unhandled-errors").status is Status.INVALID


@pytest.mark.medium
def test_a_weaker_model_that_takes_too_long_is_undecided(tmp_path: Path) -> None:
    path = tmp_path / "h.edn"
    path.write_text(edn([(0, "write", str(number), str(number)) for number in range(30_000)]))
    assert check(path, "register", 0.01, consistency="regular").status is Status.UNKNOWN
