"""For each built-in check, the simplest broken system that it could overlook."""

import random
from functools import partial
from itertools import permutations

import pytest

from killpoint import Scenario, check
from killpoint import properties as p
from killpoint.properties import Complete, History, Incident, Invoke, Observe, verdict_of
from killpoint.properties.consistency import BoundedStaleness, Regular, SequentiallyConsistent
from killpoint.properties.models.independent import Independent
from killpoint.properties.readers import read_history
from killpoint.properties.writers import write_as
from killpoint.sim.scenario.models import bind_models

FAILED, LOST = object(), object()


def record(*calls):
    """Return the history of (function, argument, result) in sequence."""
    events = []
    for number, (function, argument, result) in enumerate(calls):
        ending = ("fail",) if result is FAILED else ("info",) if result is LOST else ("ok", result)
        events.append(Invoke(2 * number, number, f"p{number}", number, function, argument))
        events.append(Complete(2 * number + 1, number, f"p{number}", number, *ending))
    return History(events)


def judge(model, *calls):
    """Return the status on which the monitor, the batch check and `check` agree."""
    history, prop = record(*calls), p.Linearizable(model)
    [status] = {verdict_of(prop, history).status, prop.judge(history.operations).status, check(history, model).status}
    return status


@pytest.mark.parametrize("model", [p.Mutex(), p.OwnedMutex(), p.ReentrantMutex(), p.FencedMutex()], ids=repr)
def test_a_lock_rejects_only_what_it_cannot_grant(model):
    take, give = ("acquire", "a", True), ("release", "a", True)
    assert judge(model, take, ("acquire", "b", False), give, ("release", "a", False)) == "valid"
    assert judge(model, take, give, ("acquire", "b", False)) == "invalid"
    assert judge(model, take, ("release", "a", False)) == "invalid"
    assert judge(model, take, give, ("acquire", "b", FAILED)) == "valid"
    assert judge(model, ("acquire", "a", LOST), ("acquire", "b", False)) == "valid"


@pytest.mark.parametrize(("model", "written"), [(p.CasRegister(), None), (p.VersionedRegister(), (1, 1))], ids=repr)
def test_a_matching_cas_cannot_return_false(model, written):
    write, read = ("write", 1, written), ("read", None, written or 1)
    assert [judge(model, write, ("cas", (old, 5), result), read) for old, result in ((1, False), (2, False), (1, FAILED))] == [
        "invalid",
        "valid",
        "valid",
    ]


def test_a_rejection_counts_for_each_key_and_for_weaker_models():
    keyed = [("write", ("k", 1), None), ("cas", ("k", (1, 2)), ("k", False)), ("read", ("k", None), ("k", 1))]
    assert judge(Independent(p.CasRegister()), *keyed) == "invalid"
    operations = record(("cas", (0, 1), False), ("read", None, 0)).operations
    assert SequentiallyConsistent(p.CasRegister(0)).judge(operations).status == "invalid"


def draw_lock_call(draw):
    return draw.choice(["acquire", "release"]), draw.choice("ab"), draw.random() < 0.5


def draw_register_call(draw):
    old, new = draw.randrange(2), draw.randrange(3)
    return draw.choice([("write", new, None), ("read", None, old), ("cas", (old, new), True), ("cas", (old, new), False)])


def draw_store_call(draw):
    text = draw.choice("ab")
    return draw.choice([("put", ("k", text), None), ("append", ("k", text), None), ("get", "k", text), *[("delete", "k", text == "a")] * 2])


def is_legal(model, order):
    """Return True if the order respects real time, and each false result comes where true would be wrong."""
    state = model.initial
    for place, one in enumerate(order):
        following = model.step(state, p.Call(one.function, one.argument, None if one.result is False else one.result))
        if any(later.completed < one.invoked for later in order[place:]):
            return False
        is_possible = following != state if one.function == "delete" and one.result is False else not isinstance(following, p.Refusal)
        if is_possible == (one.result is False):
            return False
        state = state if one.result is False else following
    return True


@pytest.mark.medium
@pytest.mark.parametrize(
    ("model", "draw_call"),
    [
        *((lock, draw_lock_call) for lock in (p.Mutex(), p.OwnedMutex(), p.ReentrantMutex(2), p.FencedMutex())),
        (p.CasRegister(0), draw_register_call),
        (p.KeyValue(), draw_store_call),
        (p.KeyValue(missing=None), draw_store_call),
    ],
)
def test_the_search_places_false_results_as_brute_force_does(model, draw_call):
    draw, statuses = random.Random(1), set()
    for _ in range(200):
        calls, begun, events = [draw_call(draw) for _ in range(5)], set(), []
        for index, number in enumerate(draw.sample([*range(5)] * 2, 10)):
            function, argument, result = calls[number]
            kind, rest = (Complete, ("ok", result)) if number in begun else (Invoke, (function, argument))
            events.append(kind(index, 0, f"p{number}", number, *rest))
            begun.add(number)
        history, prop = History(events), p.Linearizable(model)
        status = "valid" if any(is_legal(model, order) for order in permutations(history.operations)) else "invalid"
        assert prop.judge(history.operations).status == verdict_of(prop, history).status == status, history.operations
        statuses.add(status)
    assert statuses == {"valid", "invalid"}


def test_the_report_shows_the_result_of_a_rejected_call():
    verdict = check(record(("acquire", None, True), ("release", None, True), ("acquire", None, False)), "mutex")
    assert verdict.reason.startswith("an acquire was rejected (False)")
    assert any("-> False" in line for line in verdict.evidence.lines)


def test_a_lease_that_returned_false_was_not_granted():
    assert [verdict_of(p.Lease(9), record(("acquire", "a", 1), ("acquire", "b", second))).status for second in (False, 2)] == [
        "valid",
        "invalid",
    ]


def test_a_users_model_gets_a_false_result_as_it_is():
    class Latch:
        def acquire(self):
            return True

    assert check(record(("acquire", None, True), ("acquire", None, False)), Latch).status == "invalid"


@pytest.mark.parametrize("model", [p.KeyValue(), p.KeyValue(missing=None)], ids=repr)
def test_a_delete_cannot_miss_an_existing_key(model):
    put = ("put", ("k", "a"), None)
    assert judge(model, put, ("delete", "k", False), ("get", "k", "a")) == "invalid"
    assert judge(model, put, ("get", "k", "a"), ("delete", "k", True), ("delete", "k", False)) == "valid"
    assert judge(model, put, ("delete", "k", False), ("get", "other", None)) == "invalid"


@pytest.mark.parametrize(
    ("calls", "status"),
    [
        ([("get", "k", None), ("put", ("k", "red"), LOST), ("get", "k", "")], "invalid"),
        ([("get", "other", ""), ("put", ("k", "red"), LOST), ("get", "k", None)], "invalid"),
        ([("put", ("k", ""), None), ("get", "k", None)], "invalid"),
        ([("get", "k", ""), ("put", ("k", "red"), LOST), ("get", "k", "")], "valid"),
        ([("get", "k", None), ("put", ("k", ""), None), ("get", "k", "")], "valid"),
        ([("get", "k", None), ("append", ("k", ""), None), ("get", "k", ""), ("append", ("k", "a"), None), ("get", "k", "a")], "valid"),
        ([("get", "k", ""), ("put", ("k", None), None), ("get", "k", None)], "valid"),
    ],
)
def test_a_history_shows_absence_in_one_way(calls, status):
    assert judge(p.KeyValue(), *calls) == status


@pytest.mark.parametrize("prop", [Regular, SequentiallyConsistent, BoundedStaleness])
def test_weaker_models_take_no_empty_value_for_an_absent_key(prop):
    history = record(("get", "k", None), ("put", ("k", "red"), LOST), ("get", "k", ""))
    assert prop(p.KeyValue()).judge(history.operations).status == "invalid"


READ, MOVE = ("read", None, (("a", 4), ("b", 5))), ("transfer", ("a", "b", 1), None)


@pytest.mark.parametrize(
    ("calls", "is_tested"),
    [
        ([MOVE, READ], False),
        ([MOVE, READ, READ], False),
        ([READ, (*MOVE[:2], FAILED), READ], False),
        ([("read", None, ()), MOVE, ("read", None, ())], False),
        ([READ, MOVE, READ], True),
    ],
)
def test_a_bank_without_a_total_needs_two_reads_around_a_transfer(calls, is_tested):
    history = record(*calls)
    assert check(history, "bank").status == ("valid" if is_tested else "unknown")
    monitor = p.Bank().start()
    for event in [*history, Incident(len(history), 9, "calm")]:
        monitor.feed(event)
    assert monitor.finish().status == "valid"  # another run of the search may compare two reads
    assert all(need.met for need in monitor.count_judged().needs) == is_tested


def test_a_bank_with_a_total_needs_one_read():
    assert check(record(MOVE, READ), "bank", options={"total": 9}).status == "valid"


def test_a_store_that_keeps_nothing_needs_an_acknowledged_element_to_pass():
    assert check(record(("read", None, ()), ("add", 1, None)), "set-final").status == "unknown"
    assert check(record(("enqueue", 1, LOST), ("drain", None, ())), "total-queue").status == "unknown"


def write_counter(tmp_path, *operations):
    line = "{:process %d, :type :%s, :f :%s, :value %s%s}\n"
    lines = [
        line % (process, kind, function, value if kind != "invoke" or function == "add" else "nil", ", :final? true" * is_final)
        for process, outcome, function, value, is_final in operations
        for kind in ("invoke", outcome)
    ]
    (path := tmp_path / "history.edn").write_text("".join(lines))
    return path


@pytest.mark.parametrize(
    ("last", "status"),
    [((0, "ok", "read", 2, True), "valid"), ((0, "ok", "read", 0, True), "invalid"), ((0, "fail", "read", 0, True), "unknown")],
)
def test_only_the_reads_that_maelstrom_marks_are_final(tmp_path, last, status):
    path = write_counter(tmp_path, (0, "ok", "add", 2, False), (1, "ok", "read", 0, False), last, (0, "ok", "read", 2, False))
    assert check(path, "counter-final").status == status
    assert verdict_of(p.CounterFinal(), read_history(path)).status == status
    for form in ("jsonl", "edn"):
        write_as(read_history(path), tmp_path / "converted", form)
        assert check(tmp_path / "converted", "counter-final").status == status


def test_a_read_before_a_failed_one_is_not_final(tmp_path):
    reads = (1, "ok", "read", 0, False), (1, "fail", "read", 0, False), (0, "ok", "read", 2, False)
    assert check(write_counter(tmp_path, (0, "ok", "add", 2, False), *reads), "counter-final").status == "valid"


async def replica(host, number=0): ...


async def gateway(host): ...


def wrap(program, number):
    return lambda host: program(host, number)


def converge(hosts, *incidents, spares=None):
    scenario = type("Replicas", (Scenario,), {"hosts": hosts, "spares": spares or {}})
    [prop] = bind_models([p.Converges("value")], scenario)
    events = [Observe(place, 0, host, 1, {"value": 1}) for place, host in enumerate(["n1", "n2"])]
    events += [Incident(place, 0, *incident) for place, incident in enumerate([*incidents, ("calm",)], 2)]
    return verdict_of(prop, events)


@pytest.mark.parametrize("make", [lambda program, number: program, lambda program, number: partial(program, number=number), wrap])
def test_a_replica_that_never_reported_disagrees_and_another_program_does_not(make):
    hosts = {"n1": make(replica, 1), "n2": make(replica, 2)}
    verdict = converge(hosts | {"n3": make(replica, 3)})
    assert (verdict.status, verdict.evidence.hosts) == ("invalid", ("n3",))
    assert "n3: never reported" in verdict.evidence.lines[-1]
    assert converge(hosts | {"n3": make(gateway, 3)}).status == "valid"


def test_a_silent_replica_counts_only_while_it_runs():
    two, third = dict.fromkeys(["n1", "n2"], replica), {"n3": replica}
    assert converge(two | third, ("kill", "n3")).status == "valid"
    assert converge(two | third, ("kill", "n3"), ("restart", "n3")).status == "invalid"
    assert converge(two, spares=third).status == "valid"
    assert converge(two, ("add", "n3"), spares=third).status == "invalid"
    assert converge(two | third, ("remove", "n3")).status == "valid"
