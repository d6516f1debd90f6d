"""A user's specification that raises, has unhashable states or is impure gives an error with its source line, never a verdict."""

import gc
import random
import sys
from collections.abc import Callable, Sequence

import msgspec
import pytest
from histories import operation

from killpoint.properties import (
    Call,
    Isolation,
    Linearizable,
    Operation,
    Refusal,
    Register,
    Specification,
    SpecificationError,
    Stats,
    Status,
    Value,
)
from killpoint.properties._support.interruption import Interrupted
from killpoint.properties.linearizability.checker import analyse
from killpoint.properties.specification import Impossible, State

HISTORY = [operation(7, "write", 1, None, (3, 8), process="c1"), operation(8, "read", None, 1, (5, 6), process="c2")]
ASKED = "asked for c1 write(1) -> None (invoked at event 3) in the state None"


class Own(Specification):
    """A register."""

    initial: State = None

    def step(self, state: State, call: Call) -> State | Refusal:
        if call.function == "write":
            return call.argument
        return state if state == call.result else Refusal("it holds {}", state)


class Raises(Own):
    def step(self, state: State, call: Call) -> State | Refusal:
        return {}[call.result]  # type: ignore[var-annotated]


class Asserts(Own):
    def step(self, state: State, call: Call) -> State | Refusal:
        assert call.function != "read", "nothing is read"
        return super().step(state, call)


class Endless(Own):
    def step(self, state: State, call: Call) -> State | Refusal:
        return self.step(state, call)


class Forgets(Own):
    """A `return` is missing."""

    initial: State = 0

    def step(self, state: State, call: Call) -> State | Refusal:
        if call.function == "read" and call.result != state:
            Refusal("it holds {}", state)
            return None
        return super().step(state, call)


class Unsaid(Own):
    """Returns the `Refusal` class instead of an instance."""

    kind = Refusal

    def step(self, state: State, call: Call) -> State | Refusal:
        return self.kind if call.function == "read" else super().step(state, call)


class NeverSaid(Unsaid):
    kind = Impossible


class Exits(Own):
    def step(self, state: State, call: Call) -> State | Refusal:
        sys.exit(7)


class Unhashable(Own):
    def step(self, state: State, call: Call) -> State | Refusal:
        return [state]  # type: ignore[return-value]


class Random(Own):
    def step(self, state: State, call: Call) -> State | Refusal:
        return random.random()


class Remembers(Own):
    def __init__(self) -> None:
        self.calls = 0

    def step(self, state: State, call: Call) -> State | Refusal:
        self.calls += 1
        return self.calls


class Changes(Own):
    """Returns a refusal whose template cannot be formatted."""

    def step(self, state: State, call: Call) -> State | Refusal:
        return Refusal("{} and {}", state)


class ListAtFirst(Own):
    def __init__(self) -> None:
        self.initial = []  # type: ignore[assignment]


class NoFirst(Own):
    @property
    def initial(self) -> State:  # type: ignore[override]
        raise OSError("gone")


class NoPart(Own):
    def partition(self, operation: Operation) -> str:
        return operation.argument["key"]  # type: ignore[index, no-any-return]


class ListPart(Own):
    def partition(self, operation: Operation) -> list[int]:  # type: ignore[override]
        return [1]


class BadHint(Own):
    def pure(self, call: Call) -> bool:
        return call.function == "read"

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        raise LookupError("no idea")


class BadReducer(Own):
    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State]:
        return lambda state: [state]  # type: ignore[return-value]


class BadPure(Own):
    def pure(self, call: Call) -> bool:
        raise AttributeError("pure")


class OfOurs(Register):
    """Overrides only `step` of a built-in model, which must disable the specialized checker."""

    def step(self, state: State, call: Call) -> State | Refusal:
        raise ZeroDivisionError


def line(function: Callable[..., object], offset: int = 1) -> str:
    code = function.__code__
    return f"{code.co_filename}:{code.co_firstlineno + offset} in {code.co_name}"


@pytest.mark.parametrize(
    ("specification", "words", "where"),
    [
        (Raises(), f"Raises.step failed, {ASKED}: KeyError: None", Raises.step),
        (Asserts(), "Asserts.step failed, asked for c2 read() -> 1 (invoked at event 5) in the state None: AssertionError", Asserts.step),
        (Endless(), "in the state None: RecursionError: maximum recursion depth exceeded", Endless.step),
        (Forgets(), "Forgets.step returned None, asked for c2 read() -> 1 (invoked at event 5) in the state 0", Forgets.step),
        (Unsaid(), "Unsaid.step returned Refusal, the class, asked for c2 read() -> 1 (invoked at event 5) in the state None", Unsaid.step),
        (NeverSaid(), 'it must return one that says why, Impossible("...")', Unsaid.step),
        (Exits(), f"Exits.step failed, {ASKED}: SystemExit: 7", Exits.step),
        (Changes(), f"Changes.step failed, {ASKED}: IndexError: Replacement index 1 out of range", Changes.step),
        (OfOurs(), f"OfOurs.step failed, {ASKED}: ZeroDivisionError", OfOurs.step),
        (NoFirst(), "NoFirst.initial failed: OSError: gone", NoFirst.initial.fget),  # type: ignore[attr-defined]
        (NoPart(), "NoPart.partition(c1 write(1) -> None) failed: TypeError", NoPart.partition),
        (BadHint(), "BadHint.may_enable failed, asked for c2 read() -> 1 (invoked at event 5) in", BadHint.may_enable),
        (BadPure(), "BadPure.pure(write(1) -> None) failed: AttributeError: pure", BadPure.pure),
    ],
)
def test_an_exception_is_reported_with_the_operation_state_and_line(
    specification: Specification, words: str, where: Callable[..., object]
) -> None:
    if isinstance(specification, Endless):
        gc.collect()  # the finalizers of other tests' garbage would fail at the bottom of the recursion
    with pytest.raises(SpecificationError) as error:
        Linearizable(specification).judge(HISTORY)
    assert words in str(error.value)
    assert line(where)[:-20] in str(error.value)
    assert f" in {where.__name__})" in str(error.value)
    assert where.__code__.co_filename in str(error.value)


def test_an_error_writes_a_call_with_several_arguments_as_evidence_does() -> None:
    history = [operation(7, "write", ("x", 4), None, (3, 8), process="c1")]
    with pytest.raises(SpecificationError, match=r"BadPure.pure\(write\('x', 4\) -> None\) failed"):
        Linearizable(BadPure()).judge(history)
    with pytest.raises(SpecificationError, match=r"Raises.step failed, asked for c1 write\('x', 4\) -> None"):
        analyse(Raises(), history)


@pytest.mark.parametrize(
    ("specification", "words"),
    [
        (Unhashable(), f"step returned, {ASKED}, a list ([None])"),
        (ListAtFirst(), "ListAtFirst: initial is a list ([])"),
        (ListPart(), "ListPart: partition(c1 write(1) -> None) is a list ([1])"),
        (BadReducer(), "BadReducer: its reducer gave a list ([None])"),
    ],
)
def test_an_unhashable_state_is_an_error(specification: Specification, words: str) -> None:
    with pytest.raises(SpecificationError) as error:
        Linearizable(specification).judge(HISTORY)
    assert words in str(error.value)
    assert "it has to be hashable: make it a tuple" in str(error.value)


@pytest.mark.parametrize(("specification", "words"), [(Random(), "Random.step gave different"), (Remembers(), "None and 1")])
def test_an_impure_step_is_an_error(specification: Specification, words: str) -> None:
    with pytest.raises(SpecificationError, match=r"gave different results for the same input: .* it must be a pure function") as error:
        Linearizable(specification).judge(HISTORY)
    assert words.replace("None and 1", "1 and 2") in str(error.value)
    assert __file__ in str(error.value)


def test_a_malformed_refusal_is_an_error() -> None:
    with pytest.raises(SpecificationError, match="IndexError"):
        Linearizable(Changes()).judge(HISTORY)


def test_the_guard_does_not_affect_a_correct_specification() -> None:
    assert Linearizable(Own()).judge(HISTORY).status is Status.VALID
    wrong = Linearizable(Own()).judge([*HISTORY, operation(9, "read", None, 2, (9, 10))])
    assert wrong.status is Status.INVALID
    assert wrong.name == "Linearizable(Own)"
    assert wrong.evidence is not None
    assert any("it holds 1" in line for line in wrong.evidence.lines)


def test_two_methods_are_enough() -> None:
    class Plain:
        initial = None
        step = Own.step

    verdict = Linearizable(Plain()).judge(HISTORY)  # type: ignore[arg-type]
    assert (verdict.status, verdict.name) == (Status.VALID, "Linearizable(Plain)")


def nested(levels: int) -> Value:
    value: Value = ()
    for _ in range(levels):
        value = (value,)
    return value


@pytest.mark.parametrize("specification", [Register(), Own()])
@pytest.mark.parametrize(
    ("value", "words"),
    [
        ([1], "the argument of c1 write (operation 7, event 3) is [1], and a list is not hashable: make it a tuple"),
        ((1, {2: 3}), "and a tuple is not hashable"),
        (float("nan"), "the argument of c1 write (operation 7, event 3) is nan, which equals nothing, not even itself"),
    ],
)
def test_an_unusable_value_is_an_error(specification: Specification, value: Value, words: str) -> None:
    history = [operation(7, "write", value, None, (3, 4), process="c1"), operation(8, "read", None, value, (5, 6))]
    with pytest.raises(SpecificationError) as error:
        Linearizable(specification).judge(history)
    assert words in str(error.value)


@pytest.fixture
def without_collections():
    """Keep the finalizers of other tests' garbage from running at the recursion limit."""
    gc.disable()
    yield
    gc.enable()


@pytest.mark.usefixtures("without_collections")
@pytest.mark.parametrize("levels", [100, 1_000, 10_000])
@pytest.mark.parametrize("specification", [Register(), Own()])
def test_deeply_nested_values_give_a_verdict_or_a_clear_error(specification: Specification, levels: int) -> None:
    """The values are equal but not identical, which forces a recursive comparison."""
    for result, status in ((nested(levels), Status.VALID), (nested(levels + 1), Status.INVALID)):
        history = [operation(0, "write", nested(levels), None, (0, 1)), operation(1, "read", None, result, (2, 3))]
        refused = []
        try:
            found = Linearizable(specification).judge(history).status
        except SpecificationError as error:
            refused.append(str(error))
        if refused:
            assert levels > 200
            assert "has more than 200 levels of nesting" in refused[0]
        else:
            assert found is status


def ring() -> None:
    raise Interrupted("the bell rang")


class Interrupting(Own):
    """Is interrupted during its third step, and catches every `Exception`."""

    def __init__(self) -> None:
        self.asked = 0

    def step(self, state: State, call: Call) -> State | Refusal:
        self.asked += 1
        if self.asked == 12:
            try:
                ring()
            except Exception:
                return None
        return super().step(state, call)


def test_an_interruption_gives_unknown_and_reports_progress() -> None:
    verdict = Linearizable(Interrupting()).judge(
        [operation(number, "write", number, None, (2 * number, 2 * number + 1)) for number in range(20)]
    )
    assert verdict.status is Status.UNKNOWN
    assert verdict.reason.startswith("the bell rang: no operation was placed yet")


class Patient(Own):
    """Is interrupted in the middle of the search, after the tenth write."""

    def step(self, state: State, call: Call) -> State | Refusal:
        if state == 9 and call.argument == 10:
            raise Interrupted("the bell rang")
        return super().step(state, call)


def test_progress_names_the_longest_prefix_and_the_next_operation() -> None:
    writes = [operation(number, "write", number, None, (2 * number, 2 * number + 1)) for number in range(20)]
    verdict = Linearizable(Patient()).judge(writes)
    assert verdict.status is Status.UNKNOWN
    assert "10 of 20 completed operations were placed in order; the next to return is p10 write(10)" in verdict.reason
    assert verdict.reason.endswith(" steps taken)")


class Late(Own):
    """Is interrupted while a refuted history is being explained."""

    def __init__(self) -> None:
        self.asked = 0

    def step(self, state: State, call: Call) -> State | Refusal:
        self.asked += 1
        if self.asked > 12:
            raise Interrupted("the bell rang")
        return super().step(state, call)


def test_a_violation_found_before_an_interruption_stays_invalid() -> None:
    wrong = [operation(0, "write", 1, None, (0, 1)), operation(1, "read", None, 2, (2, 3), process="c9")]
    statuses: set[Status] = set()
    unexplained = 0
    for most in range(1, 40):
        specification = Late()
        specification.asked = 12 - most
        verdict = Linearizable(specification).judge(wrong)
        statuses.add(verdict.status)
        if verdict.status is Status.INVALID:
            assert verdict.evidence is not None
            assert any("c9 read()" in line for line in verdict.evidence.lines)
            unexplained += "the bell rang" in verdict.evidence.lines[-1]
            assert verdict.evidence.kind == "cannot-be-placed"
    assert statuses == {Status.UNKNOWN, Status.INVALID}
    assert unexplained > 0


def test_an_exhausted_budget_reports_the_decided_parts() -> None:
    writes = [operation(number, "write", number % 3, None, (number, 100 + number)) for number in range(12)]
    reads = [operation(50 + number, "read", None, 7, (number, 90 + number)) for number in range(2)]
    analysis = analyse(Own(), [*writes, *reads], 20)
    assert analysis.status is Status.UNKNOWN
    assert analysis.reason.startswith("not decided within 20 steps: 0 of 14 completed operations were placed in order; the next to")


@pytest.mark.parametrize("judge", [Linearizable(Register()).judge, Isolation("serializable", "rw-register").judge, Stats().judge])
def test_string_outcomes_are_rejected(judge: Callable[[list[Operation]], object]) -> None:
    """Outcomes are compared by identity, so a string would be neither `ok` nor `fail`."""
    with pytest.raises(SpecificationError, match=r"such as Outcome.OK, and not 'fail': make them with History"):
        judge([msgspec.structs.replace(operation(0, "write", 1), outcome="fail")])


def test_nan_is_an_error_and_not_a_violation() -> None:
    """This also applies inside a tuple, where Python treats a NaN as equal to itself only if it is the same object."""
    history = [operation(0, "write", (float("nan"),), None, (0, 1)), operation(1, "read", None, (float("nan"),), (2, 3))]
    with pytest.raises(SpecificationError, match="which equals nothing, not even itself"):
        Linearizable(Register()).judge(history)
