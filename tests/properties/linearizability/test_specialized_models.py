"""The models of queues, stacks, sets, counters and locks: their refusals, and the search against brute force with repeated values."""

import random

import pytest
from effort import effort
from histories import Answer, Invent, brute_force, operation, random_history

from killpoint.properties import (
    Call,
    Complete,
    Counter,
    FencedMutex,
    FifoQueue,
    GrowSet,
    History,
    Invoke,
    Operation,
    Outcome,
    OwnedMutex,
    PriorityQueue,
    ReentrantMutex,
    Register,
    Set,
    Specification,
    SpecificationError,
    Stack,
    Status,
    UnorderedQueue,
    Value,
    VersionedRegister,
)
from killpoint.properties.linearizability.checker import Linearizable, analyse
from killpoint.properties.linearizability.search import LinearizationSearch
from killpoint.properties.linearizability.specialized import method
from killpoint.properties.models.locks import fill_in_lock_clients
from killpoint.properties.models.queues import Container
from killpoint.properties.specification import Refusal, State

HISTORIES = effort(450, 10_000)
"""The number of histories per model."""


def holding(put: str, take: str) -> tuple[Invent, Answer]:
    def invent(source: random.Random) -> tuple[str, Value]:
        return (put, source.randrange(1, 4)) if source.random() < 0.55 else (take, None)

    def answer(source: random.Random, function: str, argument: Value) -> Value:
        return source.choice([None, 1, 2, 3]) if function == take else None

    return invent, answer


def element_call(source: random.Random) -> tuple[str, Value]:
    return source.choice(["add", "remove", "contains"]), source.randrange(2)


def element_answer(source: random.Random, function: str, argument: Value) -> Value:
    return source.choice([True, False] if function == "contains" else [True, False, argument])


def growth_call(source: random.Random) -> tuple[str, Value]:
    return ("add", source.randrange(3)) if source.random() < 0.6 else ("read", None)


def growth_answer(source: random.Random, function: str, argument: Value) -> Value:
    return tuple(source.sample(range(3), source.randrange(4))) if function == "read" else argument


def counter_call(source: random.Random) -> tuple[str, Value]:
    function = source.choice(["add", "inc", "dec", "read", "read"])
    return function, source.choice([1, 2, -2]) if function == "add" else None


def counter_answer(source: random.Random, function: str, argument: Value) -> Value:
    return source.randrange(-3, 5) if function == "read" else None


def lock_call(source: random.Random) -> tuple[str, Value]:
    return source.choice(["acquire", "acquire", "release"]), source.choice("ab")


def lock_answer(source: random.Random, function: str, argument: Value) -> Value:
    return source.choice([None, 1, 2, 3]) if function == "acquire" else None


def register_call(source: random.Random) -> tuple[str, Value]:
    return ("write", source.randrange(4)) if source.random() < 0.55 else ("read", None)


def register_answer(source: random.Random, function: str, argument: Value) -> Value:
    return source.choice([None, 0, 1, 2, 3]) if function == "read" else None


class First(Register):
    """The first write wins."""

    def step(self, state: State, call: Call) -> State | Refusal:
        return state if call.function == "write" and state is not None else super().step(state, call)


class AtMostTwo:
    """A mixin that caps written values at 2."""

    def step(self, state: State, call: Call) -> State | Refusal:
        call = call._replace(argument=min(call.argument, 2)) if isinstance(call.argument, int) else call
        return super().step(state, call)  # type: ignore[misc, no-any-return]


class Capped(AtMostTwo, Register):
    """A register whose `step` comes only from a mixin."""


class FromZero(Register):
    """Holds 0 at first."""

    initial = 0


class Ring(FifoQueue):
    """Keeps the last two values."""

    def put(self, state: tuple[Value, ...], value: Value) -> tuple[Value, ...]:
        return (*state, value)[-2:]


class Middle(Container):
    """Removes the middle value."""

    puts = ("put",)
    takes = ("take",)

    def put(self, state: tuple[Value, ...], value: Value) -> tuple[Value, ...]:
        return (*state, value)

    def next(self, state: tuple[Value, ...]) -> Value:
        return state[len(state) // 2]

    def rest(self, state: tuple[Value, ...]) -> tuple[Value, ...]:
        return (*state[: len(state) // 2], *state[len(state) // 2 + 1 :])


class Pile(Stack):
    """A stack with other function names."""

    puts = ("lay",)
    takes = ("lift",)


class Basket(UnorderedQueue):
    """An unordered queue with other function names."""

    puts = ("lay",)
    takes = ("lift",)

    def __init__(self, name: str) -> None:
        self.label = name


SPECIFICATIONS: dict[str, tuple[Specification, Invent, Answer]] = {
    "queue": (FifoQueue(), *holding("enqueue", "dequeue")),
    "stack": (Stack(), *holding("push", "pop")),
    "priority queue": (PriorityQueue(), *holding("insert", "poll")),
    "greatest first": (PriorityQueue(greatest_first=True), *holding("enqueue", "dequeue")),
    "set": (Set(), element_call, element_answer),
    "growing set": (GrowSet(), growth_call, growth_answer),
    "counter": (Counter(), counter_call, counter_answer),
    "owned mutex": (OwnedMutex(), lock_call, lock_answer),
    "re-entrant mutex": (ReentrantMutex(), lock_call, lock_answer),
    "twice re-entrant mutex": (ReentrantMutex(limit=2), lock_call, lock_answer),
    "fenced mutex": (FencedMutex(), lock_call, lock_answer),
    "re-entrant fenced mutex": (FencedMutex(limit=2), lock_call, lock_answer),
    "own register, first write": (First(), register_call, register_answer),
    "own register, capped": (Capped(), register_call, register_answer),
    "own register, from zero": (FromZero(), register_call, register_answer),
    "own queue, bounded": (Ring(), *holding("enqueue", "dequeue")),
    "own container": (Middle(), *holding("put", "take")),
    "own stack, renamed": (Pile(), *holding("lay", "lift")),
    "own bag, renamed": (Basket("apples"), *holding("lay", "lift")),
}


@pytest.mark.smoke("queue")
@pytest.mark.slow
@pytest.mark.parametrize("which", SPECIFICATIONS)
def test_search_agrees_with_every_order(which: str) -> None:
    """The hints (`pure`, `may_enable` and `reducer`) never prune a valid order."""
    specification, invent, answer = SPECIFICATIONS[which]
    source = random.Random(f"specification {which}")
    found = {True: 0, False: 0}
    for _ in range(HISTORIES):
        options = {"width": source.choice([2, 3, 5]), "pending": source.choice([0.0, 0.2, 0.5]), "wrong": source.choice([0.0, 0.1, 0.3])}
        history = random_history(source, specification, invent, answer, source.randrange(1, 9), **options)
        judged = [one for one in history if one.outcome is not Outcome.FAIL]
        expected = brute_force(specification, judged)
        parts: dict[object, list[Operation]] = {}
        for one in judged:
            parts.setdefault(specification.partition(one), []).append(one)
        searched = all(LinearizationSearch(specification, part).run(1 << 30) for part in parts.values())
        assert searched is expected, [one.describe() for one in judged]
        assert analyse(specification, history).status is (Status.VALID if expected else Status.INVALID)
        found[expected] += 1
    assert min(found.values()) > HISTORIES // 15, f"too one-sided to show anything: {found}"


def test_hints_are_inherited_unless_step_is_overridden() -> None:
    class Clamped(Register):
        """Declares `pure` itself, so that hint is kept."""

        pure = Register.pure

        def step(self, state: State, call: Call) -> State | Refusal:
            return super().step(state, call)

    read = Call("read", None, 1)
    assert [kind().pure(read) for kind in (FromZero, First, Capped, Clamped)] == [True, False, False, True]
    assert [kind().reducer([read]) is None for kind in (FromZero, First, Capped, Clamped)] == [False, True, True, True]
    assert [method(one) for one in (First(), Capped(), FromZero(), Ring(), Middle())] == [""] * 5
    assert method(Pile()) == method(Stack())


def refusal(specification: Specification, *calls: tuple[str, Value, Value]) -> str:
    """Apply the calls in order, and return the refusal of the last one."""
    state = specification.initial
    for function, argument, result in calls:
        following = specification.step(state, Call(function, argument, result))
        if isinstance(following, Refusal):
            return str(following)
        state = following
    return ""


REFUSED: list[tuple[Specification, list[tuple[str, Value, Value]], str]] = [
    (FifoQueue(), [("enqueue", 1, None), ("enqueue", 2, None), ("dequeue", None, 2)], "1 is next, not 2"),
    (FifoQueue(), [("enqueue", 1, None), ("dequeue", None, None)], "1 is in it, so it is not empty"),
    (FifoQueue(), [("dequeue", None, 1)], "1 is not in it"),
    (Stack(), [("push", 1, None), ("push", 2, None), ("pop", None, 1)], "2 is next, not 1"),
    (PriorityQueue(), [("insert", 2, None), ("insert", 1, None), ("poll", None, 2)], "1 is next, not 2"),
    (PriorityQueue(greatest_first=True), [("insert", 2, None), ("insert", 1, None), ("poll", None, 1)], "2 is next, not 1"),
    (Set(), [("add", 1, True), ("add", 1, True)], "1 is there already"),
    (Set(), [("add", 1, 1), ("contains", 1, False)], "1 is there"),
    (Set(), [("remove", 1, True)], "1 is not there"),
    (Set(), [("add", 1, True), ("contains", 1, (1, True)), ("remove", 1, True), ("contains", 1, True)], "1 is not there"),
    (GrowSet(), [("add", 1, 1), ("read", None, ())], "1 is in the set, and the read does not show it"),
    (GrowSet(), [("read", None, (1,))], "1 is not in the set, and the read shows it"),
    (GrowSet(), [("add", 1, None), ("read", None, (1, 1))], "the read shows 1 twice"),
    (
        Counter(),
        [("inc", None, None), ("add", 3, None), ("dec", None, None), ("read", None, 4)],
        "the counter is 3, while the read returned 4",
    ),
    (OwnedMutex(), [("acquire", "a", None), ("acquire", "a", None)], "'a' holds the lock"),
    (OwnedMutex(), [("acquire", "a", None), ("release", "b", None)], "'a' holds the lock, so 'b' cannot release it"),
    (OwnedMutex(), [("release", "b", None)], "the lock is free, so there is nothing to release"),
    (
        ReentrantMutex(),
        [("acquire", "a", None), ("acquire", "a", None), ("release", "a", None), ("acquire", "b", None)],
        "'a' holds the lock",
    ),
    (ReentrantMutex(limit=1), [("acquire", "a", None), ("acquire", "a", None)], "'a' holds the lock 1 times already, which is the limit"),
    (
        FencedMutex(),
        [("acquire", "a", 7), ("release", "a", None), ("acquire", "b", 7)],
        "token 7 was given out before, and 7 does not exceed it",
    ),
    (
        FencedMutex(limit=2),
        [("acquire", "a", 7), ("acquire", "a", 7), ("release", "a", None), ("acquire", "a", 8)],
        "'a' holds the lock with token 7, and not 8",
    ),
    (VersionedRegister(), [("write", 5, (1, 5)), ("write", 5, (1, 5))], "the register is at version 1, so this cannot make version 1"),
    (VersionedRegister(), [("write", 5, 5), ("cas", (5, 6), (2, (5, 6))), ("read", None, (1, 5))], "the register is at version 2, not 1"),
    (VersionedRegister(), [("write", 5, None), ("read", None, (1, 6))], "version 1 is 5, not 6"),
    (VersionedRegister(), [("write", 5, None), ("read", None, (None, None))], "the register holds 5, version 1, and not nothing"),
    (VersionedRegister(), [("read", None, None), ("cas", (5, 6), (1, (5, 6)))], "the register holds None, and it expects 5"),
    (VersionedRegister(), [("write", 5, (1, 6))], "it wrote 5, and not 6"),
    (
        FencedMutex(),
        [("acquire", (("client", "a"),), (("client", "a"), ("fence", 7))), ("release", "b", None)],
        "'a' holds the lock, so 'b' cannot release it",
    ),
]


@pytest.mark.parametrize(("specification", "calls", "words"), REFUSED)
def test_refusals_have_readable_reasons(specification: Specification, calls: list[tuple[str, Value, Value]], words: str) -> None:
    assert refusal(specification, *calls[:-1]) == ""
    assert refusal(specification, *calls) == words


WRONG: list[tuple[Specification, str, Value, Value, str]] = [
    (FifoQueue(), "push", 1, None, "FifoQueue has no operation 'push'; it has enqueue and dequeue"),
    (FifoQueue(), "enqueue", None, None, "enqueue needs a value other than nil, because dequeue returns nil when it is empty"),
    (Stack(), "drain", None, None, "Stack has no operation 'drain'; it has push and pop"),
    (Set(), "contains", 1, 7, "contains returns true or false, not 7"),
    (GrowSet(), "read", None, 3, "read returns all elements of the set, not 3"),
    (Counter(), "add", None, None, "the argument of add is a number, not None"),
    (Counter(), "inc", True, None, "the argument of inc is a number, not True"),
    (Counter(), "read", None, ((5, 0),), "read returns a number, not ((5, 0),)"),
    (OwnedMutex(), "acquire", None, None, "the argument of acquire must name the client"),
    (VersionedRegister(), "cas", 1, None, "the argument of cas is (expected, new), not 1"),
    (VersionedRegister(), "read", None, 5, "read returns (version, value), not 5"),
    (FencedMutex(), "lock", "a", None, "FencedMutex has no operation 'lock'; it has acquire and release"),
]


@pytest.mark.parametrize(("specification", "function", "argument", "result", "words"), WRONG)
def test_malformed_operations_are_rejected(specification: Specification, function: str, argument: Value, result: Value, words: str) -> None:
    with pytest.raises(SpecificationError) as error:
        Linearizable(specification).judge([operation(0, function, argument, result)])
    assert words in str(error.value)


def test_incomparable_values_are_rejected() -> None:
    history = [operation(0, "insert", 1, None, (0, 1)), operation(1, "insert", "x", None, (2, 3)), operation(2, "poll", None, 1, (4, 5))]
    with pytest.raises(SpecificationError, match="'x' and 1 do not compare, so neither has the higher priority"):
        Linearizable(PriorityQueue()).judge(history)


def test_pairs_compare_by_priority_first() -> None:
    history = [
        operation(0, "insert", (2, "a"), None, (0, 1)),
        operation(1, "insert", (1, "b"), None, (2, 3)),
        operation(2, "poll", None, (1, "b"), (4, 5)),
        operation(3, "poll", None, (2, "a"), (6, 7)),
    ]
    assert Linearizable(PriorityQueue()).judge(history).status is Status.VALID


def test_the_client_defaults_to_the_process() -> None:
    history = [
        operation(0, "acquire", None, None, (0, 1), process="c1"),
        operation(1, "release", None, None, (2, 3), process="c2"),
    ]
    assert Linearizable(OwnedMutex()).judge(fill_in_lock_clients(history)).status is Status.INVALID
    named = [operation(0, "acquire", "x", None, (0, 1), process="c1"), operation(1, "release", "x", None, (2, 3), process="c2")]
    assert Linearizable(OwnedMutex()).judge(fill_in_lock_clients(named)).status is Status.VALID


@pytest.mark.parametrize("again", ["c1/2", "c1.2"])
@pytest.mark.parametrize("specification", [OwnedMutex(), ReentrantMutex(), FencedMutex()], ids=lambda one: one.name)
def test_a_client_keeps_its_lock_after_an_unknown_outcome(specification: Specification, again: str) -> None:
    """After `info`, the client continues under a new process name.  Without `info`, such a name is a different client."""

    def status(outcome: Outcome) -> Status:
        events = [
            *(Invoke(0, 0.0, "c1", 0, "acquire"), Complete(1, 1.0, "c1", 0, Outcome.OK)),
            *(Invoke(2, 2.0, "c1", 1, "release"), Complete(3, 3.0, "c1", 1, outcome)),
            *(Invoke(4, 4.0, again, 2, "release"), Complete(5, 5.0, again, 2, Outcome.OK)),
        ]
        return Linearizable(specification).judge(fill_in_lock_clients(History(events).operations)).status

    assert status(Outcome.INFO) is Status.VALID
    assert status(Outcome.FAIL) is Status.INVALID


def test_the_explanation_blames_the_blocking_value() -> None:
    puts = [operation(0, "enqueue", 1, None, (0, 1), process="c1"), operation(1, "enqueue", 2, None, (2, 3), process="c2")]
    verdict = Linearizable(FifoQueue()).judge([*puts, operation(2, "dequeue", None, 2, (4, 5))])
    assert verdict.evidence is not None
    assert verdict.evidence.lines[-2].endswith("1 is next, not 2; enqueue(1) of c1 had returned before enqueue(2) of c2 began")
    verdict = Linearizable(FifoQueue()).judge([*puts, operation(2, "dequeue", None, None, (4, 5))])
    assert verdict.evidence is not None
    assert any("1 is in it, so it is not empty; enqueue(1) of c1 had returned before it began" in line for line in verdict.evidence.lines)
    again = operation(3, "enqueue", 1, None, (6, 7), process="c3")
    verdict = Linearizable(FifoQueue()).judge([*puts, again, operation(2, "dequeue", None, 2, (8, 9))])
    assert verdict.evidence is not None
    assert any("1 is next, not 2" in line for line in verdict.evidence.lines)
    assert not any("enqueue(1) of c1" in line and "enqueue(2)" in line for line in verdict.evidence.lines), "it may be the other 1"
