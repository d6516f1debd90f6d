"""The evidence names a failed operation that would explain the violation if it had taken effect."""

from histories import operation

from killpoint.properties import CasRegister, Counter, Linearizable, Outcome, Register, Status
from killpoint.properties.history import Operation

HAPPENED = "(an order would explain everything if this had happened after all: "


def lines(prop: Linearizable, *operations: Operation) -> tuple[str, ...]:
    verdict = prop.judge(operations)
    assert verdict.status is Status.INVALID
    assert verdict.evidence is not None
    return verdict.evidence.lines


def failed(number: int, function: str, argument: int | tuple[int, int] | None, *, invoked: int) -> Operation:
    return operation(number, function, argument, span=(invoked, invoked + 1), outcome=Outcome.FAIL, process="c1")


def read(number: int, result: int, *, invoked: int) -> Operation:
    return operation(number, "read", result=result, span=(invoked, invoked + 1), process="c2")


def test_the_failure_that_explains_a_read_is_named() -> None:
    wrong = failed(1, "write", 5, invoked=0)
    other = failed(2, "write", 6, invoked=2)
    assert lines(Linearizable(Register()), wrong, other, read(3, 5, invoked=4))[-1] == f"{HAPPENED}c1 write(5) -> fail)"


def test_several_failures_that_explain_a_sum_together_are_counted() -> None:
    increments = [failed(number, "inc", None, invoked=2 * number) for number in range(3)]
    told = lines(Linearizable(Counter()), *increments, read(3, 2, invoked=6))[-1]
    assert told == "(an order would explain everything if some of the 3 operations that ended fail had happened after all)"


def test_a_failure_that_explains_nothing_is_not_mentioned() -> None:
    assert "fail" not in "".join(lines(Linearizable(Register()), failed(1, "write", 5, invoked=0), read(2, 7, invoked=2)))


def test_a_failure_that_came_after_the_read_is_not_mentioned() -> None:
    assert "fail" not in "".join(lines(Linearizable(Register()), read(1, 5, invoked=0), failed(2, "write", 5, invoked=2)))


def test_a_failed_cas_that_counts_as_an_observation_is_not_retried() -> None:
    prop = Linearizable(CasRegister(failed_cas_observes=True))
    told = lines(prop, operation(0, "write", 0), failed(1, "cas", (0, 5), invoked=2), read(2, 5, invoked=4))
    assert HAPPENED not in "".join(told)
