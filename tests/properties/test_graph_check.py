"""The graph check agrees with brute force, shows real cycles, and confirms nothing that it does not cover."""

import random
from dataclasses import dataclass

import networkx as nx
import pytest
from histories import brute_force, operation

from killpoint.properties import (
    CasRegister,
    Complete,
    Evidence,
    FifoQueue,
    History,
    Invoke,
    KeyValue,
    Linearizable,
    NoDuplicates,
    Observe,
    Operation,
    Outcome,
    Property,
    Register,
    Specification,
    Status,
    Value,
    Verdict,
    find_cycle,
    verdict_of,
)
from killpoint.properties.graph import history_graph
from killpoint.properties.graph_check import GraphCheck, check_on_graph
from killpoint.properties.graph_cycles import Counterexample, NotCoveredError
from killpoint.properties.models.independent import Independent


def random_operations(source: random.Random, specification: Specification, *, unique: bool) -> list[Operation]:
    """Return overlapping reads and writes.  A read returns a recent value of its key, or rarely one that was never written."""
    size = source.randint(2, 8)
    moments = sorted(range(2 * size), key=lambda moment: moment + source.uniform(0, 4))
    written: dict[str, list[Value]] = {"a": [None], "b": [None]}
    operations = []
    for number in range(size):
        key = "a" if isinstance(specification, Register) else source.choice("aab")
        invoked, completed = sorted(moments[2 * number : 2 * number + 2])
        outcome = source.choices([Outcome.OK, Outcome.INFO, Outcome.FAIL], [8, 2, 1])[0]
        writes = source.random() < 0.5
        if writes:
            written[key].append(value := number if unique else source.randrange(2))
        else:
            value = source.choice(written[key][-2:]) if source.random() < 0.9 else number + 1
        call: tuple[str, Value, Value]
        if isinstance(specification, KeyValue):
            call = ("put", (key, value), None) if writes else ("get", key, value)
            call = ("delete", key, source.choice([None, False])) if writes and not unique and source.random() < 0.3 else call
        elif isinstance(specification, Independent):
            call = ("write", (key, value), None) if writes else ("read", (key, None), (key, value))
        else:
            call = ("write", value, None) if writes else ("read", None, value)
        result = call[2] if outcome is Outcome.OK else None
        operations.append(operation(number, *call[:2], result, (invoked, None if outcome is Outcome.INFO else completed), outcome))
    return operations


def assert_is_a_proof(found: Counterexample) -> None:
    graph = found.graph
    for source, target, kind in graph.edges(data="kind"):
        if kind == "real-time":
            assert graph.nodes[source]["operation"].completed < graph.nodes[target]["operation"].invoked
    cycle = nx.DiGraph((source, target) for source, target, marked in graph.edges(data="violation") if marked)
    assert len(nx.find_cycle(cycle)) == len(cycle.edges) == len(found.lines)
    assert len(graph) <= 6


@pytest.mark.medium
@pytest.mark.parametrize("specification", [Register(), KeyValue(), Independent(Register())], ids=lambda each: each.name)
@pytest.mark.parametrize("unique", [True, False], ids=["unique", "repeated"])
def test_the_graph_agrees_with_brute_force(specification: Specification, unique: bool) -> None:
    source, seen = random.Random(specification.name), set()
    for _ in range(400):
        operations = random_operations(source, specification, unique=unique)
        try:
            found = find_cycle(history_graph(operations), specification)
        except NotCoveredError:
            seen.add("not covered")
            continue
        assert (found is None) == brute_force(specification, operations), [each.describe() for each in operations]
        seen.add(found and found.kind)
        if found is not None and found.kind == "cycle":
            assert_is_a_proof(found)
    assert seen == {None, "cycle", "unwritten-value", *([] if unique else ["not covered"])}


def in_sequence(*calls: tuple[str, Value, Value]) -> History:
    events: list[Invoke | Complete] = []
    for number, (function, argument, result) in enumerate(calls):
        events += [Invoke(2 * number, number, "c1", number, function, argument)]
        events += [Complete(2 * number + 1, number + 0.5, "c1", number, Outcome.OK, result)]
    return History(events)


def checked(prop: Property, history: History) -> GraphCheck:
    return check_on_graph(verdict_of(prop, history), [prop], history)


STALE = (("write", 1, None), ("write", 2, None), ("read", None, 1))


@pytest.mark.parametrize("specification", [Register(), CasRegister()])
def test_a_stale_read_is_a_cycle_with_the_write_that_it_missed(specification: Specification) -> None:
    check = checked(Linearizable(specification), in_sequence(*STALE))
    assert check
    assert check.message == "confirmed as the cycle c1 write(2) -> c1 read()=1 -> c1 write(2)"
    assert "because c1 write(1) returned before c1 write(2) began" in str(check)


def test_the_cycle_is_found_through_the_edges_of_the_graph() -> None:
    graph = history_graph(in_sequence(*STALE).operations)
    graph.remove_edge(("operation", 1), ("operation", 2), "real-time")
    assert find_cycle(graph, Register()) is None


def test_other_keys_and_functions_do_not_prevent_a_confirmation() -> None:
    history = in_sequence(("append", ("b", "x"), None), ("put", ("a", "1"), None), ("ping", None, None), ("get", "a", None))
    check = checked(Linearizable(KeyValue(), functions=frozenset({"put", "get", "append"})), history)
    assert check.message == "confirmed as the cycle c1 put('a', '1') -> c1 get('a')=None -> c1 put('a', '1')"


@dataclass(frozen=True)
class Doubling(Register):
    def step(self, state, call):
        return 2 * call.argument if call.function == "write" else super().step(state, call)


@pytest.mark.parametrize(
    ("specification", "calls", "status", "why"),
    [
        (Register(), (("write", 1, None), *STALE), "not-covered", "writes are not unique"),
        (CasRegister(), (("write", 1, None), ("cas", (1, 2), None), ("read", None, 1)), "not-covered", "cas"),
        (KeyValue(), (("append", ("a", "x"), None), ("get", "a", "")), "not-covered", "append"),
        (Doubling(), (("write", 1, None), ("read", None, 1)), "unsupported", "no graph check"),
        (Independent(Doubling()), (("write", ("a", 1), None), ("read", ("a", None), 1)), "unsupported", "no graph check"),
        (FifoQueue(), (("enqueue", 1, None), ("dequeue", None, 2)), "unsupported", "no graph check"),
    ],
)
def test_what_is_not_covered_is_not_confirmed(specification: Specification, calls: tuple, status: str, why: str) -> None:
    check = checked(Linearizable(specification), in_sequence(*calls))
    assert (bool(check), check.status, check.counterexample) == (False, status, None)
    assert why in check.message
    assert "confirmed" not in check.message


@pytest.mark.parametrize("prop", [Linearizable(Register()), NoDuplicates("read")], ids=lambda prop: prop.name)
def test_a_wrong_verdict_is_an_internal_error(prop: Property) -> None:
    wrong = Verdict(prop.name, Status.INVALID, "made up", Evidence("made-up", operations=(1,)))
    check = check_on_graph(wrong, [prop], in_sequence(("write", (1, 2), None), ("read", None, (1, 2))))
    assert (bool(check), check.status) == (False, "disagreement")
    assert check.message.startswith("INTERNAL ERROR")


def test_a_cycle_on_another_key_does_not_confirm_a_verdict() -> None:
    prop = Linearizable(KeyValue())
    history = in_sequence(("put", ("a", 1), None), ("get", "a", None), ("get", "b", None))
    wrong = Verdict(prop.name, Status.INVALID, "made up", Evidence("cannot-be-placed", operations=(2,)))
    assert check_on_graph(wrong, [prop], history).status == "disagreement"


@pytest.mark.parametrize(
    ("prop", "history", "edge"),
    [
        (NoDuplicates("audit"), in_sequence(("audit", None, (7,)), ("audit", None, (7, 8, 7))), (("operation", 1), ("operation", 1))),
        (NoDuplicates("ids", across=True), in_sequence(("ids", None, (7,)), ("ids", None, (8, 7))), (("operation", 0), ("operation", 1))),
        (NoDuplicates(observed="log"), History([Observe(3, 0.1, "n1", 1, {"log": (7, 7)})]), (("event", 3), ("event", 3))),
    ],
    ids=["within", "across", "observed"],
)
def test_a_duplicate_is_an_edge(prop: NoDuplicates, history: History, edge: tuple) -> None:
    check = checked(prop, history)
    assert check.counterexample is not None
    assert [*check.counterexample.graph.edges(data="item")] == [(*edge, "7")]
    assert check.message.startswith("confirmed as the duplicate 7 in ")


def test_an_item_in_two_answers_does_not_confirm_a_duplicate_within_one() -> None:
    prop = NoDuplicates("audit")
    wrong = Verdict(prop.name, Status.INVALID, "made up", Evidence("duplicate", operations=(0, 1)))
    assert check_on_graph(wrong, [prop], in_sequence(("audit", None, (7,)), ("audit", None, (7,)))).status == "disagreement"


def test_an_empty_value_beside_an_absent_key_is_confirmed() -> None:
    assert checked(Linearizable(KeyValue()), in_sequence(("get", "a", None), ("get", "a", ""))).status == "confirmed"


def test_a_delete_that_missed_a_written_key_is_confirmed() -> None:
    assert checked(Linearizable(KeyValue()), in_sequence(("put", ("a", 1), None), ("delete", "a", False))).status == "confirmed"
