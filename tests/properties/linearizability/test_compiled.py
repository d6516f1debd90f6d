"""The compiled search takes the same steps and gives the same results as the Python search.

Set `MORE_CASES=1` to test many more histories.
"""

import random
from collections.abc import Iterator
from itertools import count

import pytest
from effort import effort
from histories import brute_force, operation, random_history
from test_search_against_oracle import SPECIFICATIONS, cas_answer, cas_call, wrong_once
from unambiguous import KINDS, history_of

from killpoint.properties import CasRegister, Counter, FencedMutex, MultiRegister, Mutex, Register, Specification, Status
from killpoint.properties.history import Operation, Outcome
from killpoint.properties.linearizability import checker as linearizability
from killpoint.properties.linearizability import search as searching
from killpoint.properties.linearizability import specialized as monitors
from killpoint.properties.linearizability.checker import Linearizable, analyse
from killpoint.properties.linearizability.compiled import loader as compiling
from killpoint.properties.linearizability.explanation import explain
from killpoint.properties.linearizability.longest_prefix import find_longest_prefix
from killpoint.properties.linearizability.search import CacheLimit, LinearizationSearch

pytestmark = pytest.mark.slow  # numba compiles for the first test

pytest.importorskip("numba", reason="the extra `fast` is not installed")

HISTORIES = effort(5_000, 100_000)
"""The total number of histories.  Half of them have pending operations."""

CLOSED = ["register", "cas", "observed cas", "mutex", "known transactions"]
"""The models with few states."""


@pytest.fixture
def at_once(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Make every eligible search use compiled code from its first step, with tables so small that they must grow."""
    monkeypatch.setattr(searching, "LONG", 0)
    monkeypatch.setattr(compiling, "ROWS", 4)
    return


@pytest.fixture
def unaided(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable segment checks, so that searches are long."""
    monkeypatch.setattr(linearizability, "FIRST_LOOK", 1 << 60)


def judged(specification: Specification, history: list[Operation]) -> list[Operation]:
    return [one for one in history if one.outcome is not Outcome.FAIL or specification.evidence_of_failure(one)]


def everything(search: LinearizationSearch) -> tuple[object, ...]:
    """Return all observable results of a search."""
    deepest = search.longest_partial_linearization()
    stopped = None if deepest is None else (deepest.placed, deepest.state, deepest.stuck, deepest.candidates)
    return search.outcome, search.steps, search.passed_returns, search.return_count, stopped, search.linearization()


def finished(search: LinearizationSearch, turn: int) -> tuple[object, ...]:
    while search.run(turn) is None:
        pass
    return everything(search)


@pytest.mark.smoke("register-False")
@pytest.mark.usefixtures("at_once")
@pytest.mark.parametrize("crashes", [False, True])
@pytest.mark.parametrize("which", CLOSED)
def test_compiled_search_is_the_same_search(which: str, crashes: bool) -> None:
    specification, invent, answer, _size = SPECIFICATIONS[which]
    source = random.Random(f"compiled {which} {crashes}")
    found = {True: 0, False: 0}
    for _ in range(HISTORIES // (2 * len(CLOSED))):
        options = {"width": source.choice([2, 4, 7]), "pending": source.choice([0.1, 0.4]) if crashes else 0.0}
        history = random_history(source, specification, invent, answer, source.randrange(1, 14), wrong=wrong_once(source), **options)
        operations = judged(specification, history)
        turn = source.choice([1, 7, 1 << 30])
        fast = LinearizationSearch(specification, operations, fast=True)
        assert finished(fast, turn) == finished(LinearizationSearch(specification, operations), turn)
        completed = any(one.completed is not None for one in operations)
        assert (fast.continued is not None) is completed, "nothing was compiled, so nothing was compared"
        found[bool(fast.outcome)] += 1
    assert min(found.values()) > HISTORIES // 100, f"too one-sided to show anything: {found}"


@pytest.mark.usefixtures("at_once")
@pytest.mark.parametrize("which", ["register", "cas", "mutex"])
def test_compiled_search_agrees_with_every_order(which: str) -> None:
    """Compare with brute force, because the Python search could have the same bug."""
    specification, invent, answer, size = SPECIFICATIONS[which]
    source = random.Random(f"orders {which}")
    for _ in range(200):
        options = {"width": source.choice([3, 5]), "pending": source.choice([0.0, 0.3]), "wrong": wrong_once(source)}
        operations = judged(specification, random_history(source, specification, invent, answer, size, **options))
        assert LinearizationSearch(specification, operations, fast=True).run(1 << 30) is brute_force(specification, operations)


def crowded(seed: int, clients: int, size: int, *, crashed: float = 0.0) -> list[Operation]:
    """Generate a cas register history with five values, in which one late read returns a random value."""
    source = random.Random(seed)
    options = {"width": clients, "pending": crashed, "wrong": 0.0}
    history = random_history(source, CasRegister(), cas_call, cas_answer, size, **options)
    operations = [one for one in history if one.outcome is not Outcome.FAIL]
    reads = [place for place, one in enumerate(operations) if one.function == "read" and one.ok]
    late = operations[reads[-len(reads) // 10]]
    wrong = {0: 1, 1: 2}.get(late.result if isinstance(late.result, int) else 0, 0)
    operations[reads[-len(reads) // 10]] = operation(late.id, "read", None, wrong, (late.invoked, late.completed))
    return operations


def test_a_long_search_continues_in_compiled_code() -> None:
    """The search starts in Python and finishes in compiled code, with the same result."""
    operations = crowded(17, 20, 1500)
    slow, fast = LinearizationSearch(CasRegister(), operations), LinearizationSearch(CasRegister(), operations, fast=True)
    for search in (slow, fast):
        while search.run(50_000) is None:
            pass
    assert slow.steps > 400_000, "too short to show anything"
    assert fast.continued is not None
    assert everything(fast) == everything(slow)
    assert everything(fast)[0] is False
    words = [explain(CasRegister(), find_longest_prefix(CasRegister(), operations, search, 200_000)) for search in (slow, fast)]
    assert words[0] == words[1]


@pytest.mark.usefixtures("unaided")
def test_verdict_does_not_depend_on_compilation(monkeypatch: pytest.MonkeyPatch) -> None:
    operations = crowded(17, 20, 1500)
    checker = Linearizable(CasRegister(), budget=None)
    fast = checker.judge(operations, fast=True)
    assert fast.status is Status.INVALID
    assert fast == checker.judge(operations)
    monkeypatch.setattr(compiling, "load", lambda _name: None)
    assert fast == checker.judge(operations, fast=True), "without numba"


@pytest.mark.usefixtures("unaided")
def test_budget_is_spent_at_the_same_moment() -> None:
    operations = crowded(3, 20, 1500)
    for budget in (199_999, 250_000):
        slow, fast = (analyse(CasRegister(), operations, budget, fast=wanted) for wanted in (False, True))
        assert slow.status is fast.status is Status.UNKNOWN
        assert (fast.steps, fast.reason) == (slow.steps, slow.reason)
        assert fast.deepest is not None
        assert slow.deepest is not None
        assert (fast.deepest.placed, fast.deepest.stuck) == (slow.deepest.placed, slow.deepest.stuck)


@pytest.mark.usefixtures("unaided")
def test_deadline_stops_the_compiled_search() -> None:
    """The deadline is checked every few thousand steps, which take a few milliseconds."""
    operations = crowded(3, 20, 1500)
    asked = count()
    analysis = analyse(CasRegister(), operations, None, lambda: next(asked) == 25, fast=True)
    assert (analysis.status, next(asked)) == (Status.UNKNOWN, 26)
    assert analysis.steps > 250_000, "it ended before anything was compiled"
    assert "deadline" in analysis.reason
    assert analysis.steps < 26 * 17_000


def test_a_full_cache_stops_storing_failures(monkeypatch: pytest.MonkeyPatch) -> None:
    """The cache stops growing at its limit, and the search continues as it does in Python."""
    monkeypatch.setattr(searching, "LONG", 0)
    operations = crowded(5, 10, 1500)
    for memory in (0, 100, 1000):
        slow, fast = (LinearizationSearch(CasRegister(), operations, CacheLimit(memory), fast=wanted) for wanted in (False, True))
        for search in (slow, fast):
            search.run(100_000)
        assert everything(fast) == everything(slow)
        assert fast.steps > 20_000


# -- searches that stay in Python


def overlapping(clients: int) -> list[Operation]:
    """Return concurrent writes, followed by a read of an unwritten value."""
    writes = [operation(number, "write", number % 5, None, (number, 100 + number)) for number in range(clients)]
    return [*writes, operation(clients, "read", None, 7, (1000, 1001))]


@pytest.mark.usefixtures("at_once")
@pytest.mark.parametrize(("clients", "compiles"), [(61, True), (62, True), (63, False), (64, False), (100, False)])
def test_no_more_operations_may_be_open_than_a_word_has_bits(clients: int, compiles: bool) -> None:
    operations = overlapping(clients)
    fast, slow = LinearizationSearch(CasRegister(), operations, fast=True), LinearizationSearch(CasRegister(), operations)
    for search in (fast, slow):
        search.run(3_000)
    assert (fast.continued is not None) is compiles
    assert everything(fast) == everything(slow)


@pytest.mark.usefixtures("at_once")
def test_more_pending_operations_than_a_word_has_bits() -> None:
    """Sets of pending operations can span several words."""
    source = random.Random("many pending")
    for size in (61, 62, 63, 130):
        crashed = [operation(number, "write", source.randrange(40), None, (number, None)) for number in range(size)]
        reads = [operation(size + place, "read", None, source.randrange(40), (1000 + 2 * place, 1001 + 2 * place)) for place in range(12)]
        fast, slow = (LinearizationSearch(Register(), [*crashed, *reads], fast=wanted) for wanted in (True, False))
        assert finished(fast, 5) == finished(slow, 1 << 30)
        assert fast.continued is not None


@pytest.mark.usefixtures("at_once")
@pytest.mark.parametrize("which", ["store", "transactions", "ledger"])
def test_fast_mode_gives_the_same_result_for_every_model(which: str) -> None:
    """Some parts can be compiled.  Multi-registers with unknown initial values cannot, because their reads change the state."""
    specification, invent, answer, size = SPECIFICATIONS[which]
    source = random.Random(which)
    for _ in range(150):
        options = {"pending": source.choice([0.0, 0.3]), "wrong": wrong_once(source)}
        history = random_history(source, specification, invent, answer, size, **options)
        fast, slow = (analyse(specification, history, orders=True, fast=wanted) for wanted in (True, False))
        assert (fast.status, fast.steps, fast.method, fast.linearizations) == (slow.status, slow.steps, slow.method, slow.linearizations)
    learning = operation(0, "txn", (("read", "x", None),), (("read", "x", 1),), (0, 1))
    search = LinearizationSearch(MultiRegister(), [learning], fast=True)
    assert search.run(100) is True
    assert search.continued is None


@pytest.mark.usefixtures("at_once")
def test_enumerating_an_unbounded_model_stops_early() -> None:
    steps = [operation(number, "inc", None, None, (number, 100 + number)) for number in range(8)]
    search = LinearizationSearch(Counter(), [*steps, operation(9, "read", None, 9, (1000, 1001))], fast=True)
    search.run(2_000)
    assert search.continued is None


@pytest.mark.usefixtures("at_once")
@pytest.mark.parametrize("specification", [Mutex(), FencedMutex()])
def test_nothing_to_search_needs_no_compiled_code(specification: Specification) -> None:
    search = LinearizationSearch(specification, [], fast=True)
    assert search.run(10) is True
    assert search.continued is None


# -- the sweeps of stacks and priority queues


@pytest.mark.parametrize("crashes", [False, True])
@pytest.mark.parametrize("which", ["stack", "priority queue"])
def test_compiled_sweep_is_the_same_sweep(which: str, crashes: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Both versions return the same conflict with the same reason, or none."""
    monkeypatch.setattr(monitors, "MANY", 0)
    kind = KINDS[which]
    source = random.Random(f"sweeps {which} {crashes}")
    found = {True: 0, False: 0}
    for _ in range(HISTORIES // 10):
        options = {"width": source.choice([2, 4, 8]), "lies": source.choice([0.0, 0.1]), "swaps": source.choice([0, 1, 2])}
        history = history_of(kind, source, source.randrange(2, 30), pending=0.2 if crashes else 0.0, **options)
        slow = monitors.conflict(kind.specification, history)
        assert monitors.conflict(kind.specification, history, fast=True) == slow
        if slow is not None:
            found[bool(slow.operations)] += 1
    assert min(found.values()) > HISTORIES // 100, f"too one-sided to show anything: {found}"


def test_python_is_used_if_compiled_code_cannot_be_loaded(monkeypatch: pytest.MonkeyPatch) -> None:
    """numba may be missing, incompatible with numpy, or without a cache folder."""
    failures = [ModuleNotFoundError("numba"), ImportError("numpy"), RuntimeError("no locator available")]

    def fails(*_names: object) -> None:
        raise failures.pop()

    operations = crowded(5, 10, 1500)
    monkeypatch.setattr(searching, "LONG", 0)
    monkeypatch.setattr(compiling, "import_module", fails)
    while failures:
        search = LinearizationSearch(CasRegister(), operations, fast=True)
        assert search.run(1 << 30) is False
        assert search.continued is None
