"""Operations return the shapes that checkers document, as ordinary lists, sets and dicts.  Saved histories keep their verdicts."""

from dataclasses import make_dataclass
from enum import Enum
from types import MappingProxyType
from typing import NamedTuple

import pytest

from killpoint import Call, Scenario, Schedule, operation
from killpoint import properties as p
from killpoint.properties.readers import read_history
from killpoint.properties.writers import write_as
from killpoint.sim.recording import PropertyError, check_events
from killpoint.sim.recording.payload import UnfitValueError, capture_result
from killpoint.sim.session import run


class Row(NamedTuple):
    key: str
    value: object


Id = make_dataclass("Id", ["number"], frozen=True)
Colour = Enum("Colour", "RED BLUE")
ADDS = [("add", 1, None), ("add", 2, None)]
SEND = [("send", ("k", "a"), 0)]
WRITE = [("txn", (("w", "x", 1),), [["w", "x", 1]])]
READ_X, READ_BOTH = (("r", "x", None),), (("r", "x", None), ("r", "y", None))

# A checker, earlier calls with their results, the last call, its right result, and a wrong one.
SHAPES = {
    "kafka": (p.KafkaLog(), SEND, ("poll", None), {"k": [[0, "a"]]}, {"k": [[0, "b"]]}),
    "kafka-txn": (p.KafkaLog(), SEND, ("txn", (("poll",),)), [["poll", {"k": [(0, "a")]}]], [["poll", {"k": [(0, "b")]}]]),
    "bank": (p.Bank(total=3), [("transfer", ("a", "b", 1), None)], ("read", None), {"a": 1, "b": 2}, {"a": 1, "b": 1}),
    "bank-rows": (p.Bank(total=3), [("transfer", ("a", "b", 1), None)], ("read", None), [Row("a", 1), Row("b", 2)], [2, 2]),
    "monotonic": (p.Monotonic(), [("add", None, {"val": 1, "sts": 5})], ("read", None), [{"val": 1, "sts": 5}], [{"val": 2, "sts": 5}]),
    "set-final": (p.SetFinal(), ADDS, ("read", None), {1, 2}, {1}),
    "set-full": (p.SetFull(), [*ADDS, ("read", None, [1, 2])], ("read", None), {1, 2}, [1]),
    "grow-set": (p.Linearizable(p.GrowSet()), ADDS, ("read", None), {1, 2}, {1}),
    "total-queue": (p.TotalQueue(), [("enqueue", 1, None)], ("drain", None), [1], [1, 7]),
    "causal-reverse": (p.CausalReverse(), [("write", 1, None), ("write", 2, None)], ("read", None), {1, 2}, {2}),
    "sequential-inserts": (p.SequentialInserts(), [], ("read", "g"), ["g", [2, 1]], ["g", [2, None]]),
    "unique-ids": (p.UniqueIds(), [("generate", None, {"a": 1, "b": 2})], ("generate", None), {"a": 2}, {"b": 2, "a": 1}),
    "objects": (p.UniqueIds(), [("generate", None, Id(Colour.RED))], ("generate", None), Id(Colour.BLUE), Id(Colour.RED)),
    "lease": (p.Lease(duration=9), [("acquire", "a", {"token": 5}), ("release", "a", None)], ("acquire", "b"), {"token": 6}, {"token": 4}),
    "fenced-mutex": (
        *(p.Linearizable(p.FencedMutex()), [("acquire", "a", {"fence": 5}), ("release", "a", None)]),
        *(("acquire", "b"), {"fence": 6}, {"fence": 4}),
    ),
    "versioned-register": (p.Linearizable(p.VersionedRegister()), [("write", "v", [1, "v"])], ("read", None), [1, "v"], [2, "v"]),
    "multi-register": (p.Linearizable(p.MultiRegister()), WRITE, ("txn", READ_X), [["r", "x", 1]], [["r", "x", 2]]),
    "ledger": (p.Linearizable(p.IssuanceLedger()), [("issue", ("r", "d"), 1)], ("audit", None), ["r"], []),
    "list-append": (
        *(p.Isolation(), [("txn", (("append", "x", 1),), [["append", "x", 1]])]),
        *(("txn", READ_X), [["r", "x", [1]]], [["r", "x", [1, 1]]]),
    ),
    "long-fork": (
        *(p.LongFork(), [*WRITE, ("txn", (("w", "y", 1),), [["w", "y", 1]]), ("txn", READ_BOTH, [["r", "x", 1], ["r", "y", None]])]),
        *(("txn", READ_BOTH), [["r", "x", 1], ["r", "y", 1]], [["r", "x", None], ["r", "y", 1]]),
    ),
    "no-duplicates": (p.NoDuplicates("read"), [], ("read", None), [{"id": 1}, {"id": 2}], [{"id": 1}, {"id": 1}]),
}


def run_calls(calls, properties=()):
    """Run operations that return the given results."""
    results = [result for _, _, result in calls]

    def declare():
        async def answer(self, client, value):
            return results.pop(0)

        return operation(value=())(answer)

    async def idle(host):
        await host.receive()

    members = {"hosts": {"n1": idle}, "properties": properties, **{name: declare() for name, _, _ in calls}}
    actions = tuple(Call(0.1 * at, "c1", name, {"value": value}) for at, (name, value, _) in enumerate(calls, 1))
    return run(Schedule("Shapes", seed=1, actions=actions), type("Shapes", (Scenario,), members))


@pytest.mark.medium
@pytest.mark.parametrize("shape", SHAPES)
def test_a_documented_result_is_judged_alike_in_a_run_and_in_its_saved_history(shape, tmp_path):
    checker, earlier, last, right, wrong = SHAPES[shape]
    for result, status in ((right, "valid"), (wrong, "invalid")):
        record = run_calls([*earlier, (*last, result)])
        assert record.failure is None
        histories = [record.history]
        for form in ("jsonl", "edn", "elle"):
            write_as(record.history, tmp_path / form, form)
            histories.append(read_history(tmp_path / form))
        for history in histories:
            verdict = check_events(checker, history)
            assert verdict.status == status, str(verdict)


def test_a_result_is_copied_and_a_named_tuple_keeps_its_fields():
    items = [1]
    frozen, _ = capture_result(Row("k", items))
    items.append(2)
    assert frozen.value == (1,)


def test_a_dict_as_an_argument_has_the_digest_of_its_pairs_which_earlier_passed_in_stored_runs():
    one, other = (run_calls([("read", argument, None)]).digest for argument in ({"b": [1], "a": 2}, (("a", 2), ("b", (1,)))))
    assert one == other


def test_a_numeric_key_that_json_has_turned_into_a_string_is_not_a_violation():
    history = run_calls([("send", (7, "a"), 0), ("poll", None, {"7": [[0, "a"]]})]).history
    assert check_events(p.KafkaLog(), history).status == "valid"


def test_a_result_that_contains_itself_is_refused():
    items = []
    items.append(items)
    with pytest.raises(UnfitValueError, match="contains itself"):
        run_calls([("read", None, items)])


@pytest.mark.parametrize("checker", [p.NoDuplicates("read"), p.Compose(p.NoDuplicates("read"))])
def test_a_dict_is_not_taken_for_its_pairs_by_a_property_that_needs_items(checker):
    with pytest.raises(PropertyError, match="needs the items of this result, but it is not a list"):
        run_calls([("read", None, {"orders": [1, 1]})], [checker])


@pytest.mark.parametrize(
    ("result", "stored"),
    [
        ({"b": [1], "a": {3, 2}}, (("a", frozenset({2, 3})), ("b", (1,)))),
        ([{10: 2**70, 9: None}], (((10, 2**70), (9, None)),)),
        (MappingProxyType({"k": Row("k", [])}), (("k", Row("k", ())),)),
    ],
)
def test_the_digest_of_a_result_is_that_of_the_tuples_in_stored_runs(result, stored):
    assert capture_result(result)[1] == capture_result(stored)[1]
