"""Every built-in property fails on a planted violation, holds on the corrected history, and reports when it saw nothing."""

import inspect
from dataclasses import dataclass, replace
from functools import reduce

import pytest
from tales import FAIL, INFO, OK, Tale

from killpoint import properties as p
from killpoint.properties import Incident, Judged, Observe, Status, consistency, isolation, raft, verdict_of, workloads
from killpoint.properties.judged import FAILURE_LIMIT, EventCounts, collect_judged
from killpoint.properties.models.independent import Independent


@dataclass(frozen=True)
class Call:
    function: str
    argument: object = None
    result: object = None
    outcome: p.Outcome = OK
    error: str | None = None


class Read(Call):
    """A call whose result can show a violation."""


@dataclass(frozen=True)
class Happening:
    kind: str
    host: str | None = None
    detail: tuple = ()


class Report:
    def __init__(self, host, incarnation=1, **values):
        self.fields = host, incarnation, values


CALM = Happening("calm")


def found(service):
    return Happening("availability", None, (("name", "Available"), ("service", service), ("message", service)))


def build(steps):
    """Return the events of steps that happen one after the other."""
    tale = Tale()
    for step in steps:
        position = len(tale.events), len(tale.events) / 10
        if isinstance(step, Call):
            tale.did("c1", step.function, step.argument, step.result, step.outcome, step.error)
        elif isinstance(step, Happening):
            tale.events.append(Incident(*position, step.kind, step.host, dict(step.detail)))
        else:
            tale.events.append(Observe(*position, *step.fields))
    return tale.events


def count(prop, steps):
    """Return what the property judged in these steps."""
    events, monitor = build(steps), prop.start()
    for event in events:
        monitor.feed(event)
    return reduce(Judged.add, (judged for _, judged in collect_judged(prop.name, monitor, EventCounts(events))))


def list_unmet(judged):
    return [need.what for need in judged.needs if not need.met]


@dataclass(frozen=True)
class Case:
    """A history that holds if `right` follows `start`, and fails if `wrong` does.  `judged` is the count of the former."""

    prop: p.Property
    start: list
    right: object
    wrong: object
    judged: int

    @property
    def corrected(self):
        return [*self.start, self.right]


def by_result(prop, start, function, argument, right, wrong):
    """Return a case in which the result of the last call decides, and every call is judged."""
    return Case(prop, start, Read(function, argument, right), Read(function, argument, wrong), len(start) + 1)


def by_model(model, *rest):
    return by_result(p.Linearizable(model), *rest)


def by_lock(model, first=None, second=None):
    start = [Read("acquire", "a", first)]
    return Case(p.Linearizable(model), start, Read("release", "a"), Read("acquire", "b", second), 2)


def txn(*parts):
    return Call("txn", parts, parts)


def read_pair(x, y):
    return Read("txn", (("r", "x", None), ("r", "y", None)), (("r", "x", x), ("r", "y", y)))


@p.graph_property
def reads_return_one(graph):
    return all(data["operation"].result == 1 for _, data in graph.nodes(data=True) if "operation" in data)


WRITES = [Call("write", value) for value in (1, 2, 3)]
STALE = (WRITES, "read", None, 3, 1)
ADDS = [Call("add", 1), Call("add", 2)]
ENQUEUES = [Call("enqueue", 1), Call("enqueue", 2)]
APPENDS = [txn(("append", "x", 1)), txn(("append", "x", 2))]
LOST_APPEND = (APPENDS, "txn", (("r", "x", None),), (("r", "x", (1, 2)),), (("r", "x", (1,)),))
TRANSFER = ([Call("transfer", ("a", "b", 1))], "read", None, (("a", 4), ("b", 6)), (("a", 4), ("b", 5)))
LOG = (1, ((1, "a"),))
LEADER = Report("n1", role="leader", term=1, log=LOG)
REVOKED = [Report("n1", signed=("k", 1)), Report("n1", accepted=("k", 1)), Report("n1", revoked="k"), Report("n2", signed=("k", 2))]

CASES = [
    by_model(p.Register(), *STALE),
    by_model(p.CasRegister(), [Call("write", 1), Read("cas", (1, 2))], "read", None, 2, 1),
    by_model(p.VersionedRegister(), WRITES, "read", None, (3, 3), (2, 2)),
    by_model(p.MultiRegister(), [txn(("w", "x", 1))], "txn", (("r", "x", None),), (("r", "x", 1),), (("r", "x", 2),)),
    by_model(p.KeyValue(), [Call("put", ("x", "a"))], "get", "x", "a", "b"),
    by_model(p.FifoQueue(), ENQUEUES, "dequeue", None, 1, 2),
    by_model(p.UnorderedQueue(), ENQUEUES, "dequeue", None, 2, 3),
    by_model(p.PriorityQueue(), [Call("insert", 2), Call("insert", 1)], "poll", None, 1, 2),
    by_model(p.Stack(), [Call("push", 1), Call("push", 2)], "pop", None, 2, 1),
    by_model(p.Set(), ADDS, "contains", 2, True, False),
    by_model(p.Set(), ADDS, "add", 2, False, True),
    by_model(p.GrowSet(), ADDS, "read", None, (1, 2), (1,)),
    by_model(p.Counter(), ADDS, "read", None, 3, 2),
    by_model(p.IssuanceLedger(), [Read("issue", ("d1", "hash"), 4)], "lookup", "d1", 4, None),
    by_model(Independent(p.Register()), [Call("write", ("x", 1))], "read", ("x", None), ("x", 1), ("x", 2)),
    by_lock(p.Mutex()),
    by_lock(p.OwnedMutex()),
    by_lock(p.ReentrantMutex()),
    by_lock(p.FencedMutex(), 1, 2),
    by_result(consistency.Safe(), *STALE),
    by_result(consistency.Regular(), *STALE),
    by_result(consistency.SequentiallyConsistent(), *STALE),
    by_result(consistency.BoundedStaleness(seconds=0.01), *STALE),
    by_result(consistency.KAtomic(), *STALE),
    by_result(consistency.SessionGuarantee(), *STALE),
    by_result(consistency.SessionGuarantee(workload="list-append"), *LOST_APPEND),
    by_result(p.Isolation(), *LOST_APPEND),
    by_result(p.Bank(total=10), *TRANSFER),
    by_result(p.Compose(p.Bank(total=10)), *TRANSFER),
    by_result(p.CausalReverse(), WRITES, "read", None, (1, 2, 3), (2, 3)),
    by_result(p.CounterBounds(), ADDS, "read", None, 3, 2),
    by_result(p.CounterFinal(), ADDS, "read", None, 3, 2),
    by_result(p.KafkaLog(), [Call("send", ("k", 7), 0)], "poll", None, (("k", ((0, 7),)),), (("k", ((0, 8),)),)),
    by_result(p.Lease(duration=9.0), [Read("acquire", "a", 1), Call("release", "a")], "acquire", "b", 2, 1),
    by_result(p.Monotonic(), ADDS, "read", None, (1, 2), (2, 1)),
    by_result(p.SequentialInserts(), [], "read", "g", ("g", (None, 1)), ("g", (2, None))),
    by_result(p.SetFinal(), ADDS, "read", None, (1, 2), (1,)),
    by_result(p.SetFull(), ADDS, "read", None, (1, 2), (1,)),
    by_result(p.TotalQueue(), ENQUEUES, "drain", None, (1, 2), (1,)),
    by_result(p.UniqueIds(), [Read("generate", None, 1)], "generate", None, 2, 1),
    by_result(workloads.ByKey(p.SetFinal()), [Call("add", ("x", 1))], "read", ("x", None), ("x", (1,)), ("x", ())),
    Case(p.LongFork(), [txn(("w", "x", 1)), txn(("w", "y", 1)), read_pair(1, None)], read_pair(1, 1), read_pair(None, 1), 4),
    # These judge outcomes, so a call that does not succeed is judged too.
    Case(p.Stats(), [], Call("read"), Call("read", outcome=FAIL), 1),
    Case(p.UnhandledErrors(frozenset()), [], Call("read"), Call("read", outcome=INFO, error="KeyError"), 1),
    Case(p.Progress(), [CALM], Call("read"), Call("read", outcome=INFO), 1),
    Case(p.Available(), [], found("served"), found("stalled"), 1),
    Case(reads_return_one, [], Call("read", None, 1), Call("read", None, 2), 1),
    Case(p.Durable("add", "read"), [*ADDS, CALM], Read("read", None, (1, 2)), Read("read", None, (1,)), 2),
    Case(p.Terminal("read"), [*ADDS, CALM], Read("read", None, ()), Read("read", None, (1,)), 3),
    Case(p.NoDuplicates("read"), ADDS, Read("read", None, (1, 2)), Read("read", None, (1, 1)), 2),
    Case(p.NoDuplicates(observed="items"), [], Report("n1", items=(1, 2)), Report("n1", items=(1, 1)), 2),
    Case(p.NoCrash(), [], Happening("start", "n1"), Happening("crash", "n1", (("error", "KeyError"),)), 1),
    Case(p.Converges("hash"), [CALM, Report("n1", hash=1)], Report("n2", hash=1), Report("n2", hash=2), 2),
    Case(p.Agreement("decided"), [Report("n1", decided=(1, "a"))], Report("n2", decided=(1, "a")), Report("n2", decided=(1, "b")), 1),
    Case(p.RevocationEnforced(), REVOKED, Report("n1", rejected=("k", 2)), Report("n1", accepted=("k", 2)), 1),
    Case(raft.ElectionSafety(), [LEADER], Report("n2", role="leader", term=2), Report("n2", role="leader", term=1), 2),
    Case(raft.LogMatching(), [LEADER], Report("n2", log=LOG), Report("n2", log=(1, ((1, "b"),))), 1),
    Case(
        raft.LeaderCompleteness(),
        [LEADER, Report("n1", commit=1)],
        Report("n2", role="leader", term=2, log=LOG),
        Report("n2", role="leader", term=2),
        1,
    ),
    Case(raft.StateMachineSafety(), [Report("n1", applied=(1, "a"))], Report("n2", applied=(1, "a")), Report("n2", applied=(1, "b")), 1),
    Case(raft.PersistentState(), [Report("n1", term=2)], Report("n1", 2, term=2), Report("n1", 2, term=1), 1),
]
WITH_READS = [case for case in CASES if isinstance(case.right, Read)]


def name_case(case):
    return case.prop.name


def test_every_public_property_and_model_has_a_case():
    exported = {getattr(module, name) for module in (p, consistency, isolation, workloads, raft) for name in list_classes(module)}
    exported -= {p.Property, p.Specification, workloads.Workload}
    required = {cls for cls in exported if hasattr(cls, "start") or hasattr(cls, "step")}
    covered = {type(case.prop) for case in CASES} | {type(case.prop.specification) for case in CASES if type(case.prop) is p.Linearizable}
    assert {p.Agreement, p.Stack, raft.LogMatching} <= required
    assert required - covered == set()


def list_classes(module):
    return [name for name in module.__all__ if inspect.isclass(getattr(module, name))]


@pytest.mark.parametrize("case", CASES, ids=name_case)
def test_it_fails_on_the_planted_violation(case):
    assert verdict_of(case.prop, build([*case.start, case.wrong])).status is Status.INVALID


@pytest.mark.parametrize("case", CASES, ids=name_case)
def test_it_holds_on_the_corrected_history_and_counts_what_it_judged(case):
    assert verdict_of(case.prop, build(case.corrected)).status is Status.VALID
    judged = count(case.prop, case.corrected)
    assert (judged.count, list_unmet(judged)) == (case.judged, [])


@pytest.mark.parametrize("case", CASES, ids=name_case)
def test_it_reports_a_history_without_its_operations_and_observations(case):
    judged = count(case.prop, [Report("n1", unrelated=1), CALM])
    assert judged.count == 0
    # NoCrash needs nothing, because every run starts programs.  Available applies only to runs that keep a fault.
    assert list_unmet(judged) or type(case.prop) in (p.NoCrash, p.Available)


@pytest.mark.parametrize("outcome", [FAIL, INFO])
@pytest.mark.parametrize("case", WITH_READS, ids=name_case)
def test_it_reports_that_no_read_succeeded(case, outcome):
    steps = [replace(step, result=None, outcome=outcome) if isinstance(step, Read) else step for step in case.corrected]
    judged = count(case.prop, steps)
    assert judged.count == 0
    assert list_unmet(judged)


@pytest.mark.parametrize(
    ("prop", "steps", "need"),
    [
        (raft.ElectionSafety(), [Report("n1", term=1)], 'an observation of role="leader"'),
        (raft.ElectionSafety(), [Report("n1", term=1, role="Leader")], 'an observation of role="leader"'),
        (raft.ElectionSafety(), [Report("n1", role="leader")], "an observation of term"),
        (raft.LeaderCompleteness(), [LEADER], "an observation of commit"),
        (raft.StateMachineSafety(), [LEADER], "an observation of applied"),
        (raft.PersistentState(), [Report("n1", log=LOG)], "an observation of term"),
        (p.KafkaLog(), [txn(("send", "k", 1))], "a successful poll, alone or in a txn"),
    ],
)
def test_it_names_the_missing_part_of_its_input(prop, steps, need):
    assert list_unmet(count(prop, steps)) == [need]


def test_a_write_that_returns_its_version_is_judged():
    judged = count(p.Linearizable(p.VersionedRegister()), [Call("write", 5, (1, 5))])
    assert (judged.count, list_unmet(judged)) == (1, [])


SEEN_WRITE = "a read that returns another transaction's write"
APPEND = ("append", "x", 1)


@pytest.mark.parametrize(
    ("prop", "steps"),
    [
        (p.Isolation(), [Call("txn", (APPEND,), outcome=FAIL), txn(("r", "x", ()))]),
        (p.Isolation(), [Call("txn", (APPEND,), outcome=INFO), txn(("r", "x", ()))]),
        (p.Isolation("read-committed"), [txn(APPEND), txn(("r", "x", None))]),
        (p.Isolation("read-committed"), [txn(APPEND, ("r", "x", (1,)))]),
        (p.Isolation("serializable", "rw-register"), [txn(("w", "x", 1)), txn(("r", "x", None))]),
        (p.Linearizable(p.MultiRegister()), [Call("txn", (("write", "x", 1),), outcome=FAIL), txn(("read", "x", None))]),
        (p.LongFork(), [Call("txn", (("w", "x", 1),), outcome=FAIL), read_pair(None, None)]),
    ],
)
def test_transactions_are_untested_if_many_reads_never_see_a_write(prop, steps):
    blind = count(prop, steps)
    assert list_unmet(reduce(Judged.add, [blind] * (FAILURE_LIMIT - 1))) == []
    assert list_unmet(reduce(Judged.add, [blind] * FAILURE_LIMIT)) == [SEEN_WRITE]


@pytest.mark.parametrize(
    ("prop", "steps"),
    [
        (p.Isolation(), [txn(APPEND), txn(("r", "x", (1,)))]),
        (p.Isolation(), [Call("txn", (APPEND,), outcome=INFO), txn(("r", "x", (1,)))]),
        (p.Isolation("serializable", "rw-register"), [txn(("w", "x", (1, 2))), txn(("r", "x", (1, 2)))]),
        (
            workloads.ByKey(p.Isolation()),
            [Call("txn", ("k", (APPEND,))), Call("txn", ("k", (("r", "x", None),)), ("k", (("r", "x", (1,)),)))],
        ),
    ],
)
def test_one_read_of_a_write_is_enough_for_a_search(prop, steps):
    blind = count(p.Isolation(), [txn(APPEND), *[txn(("r", "x", ()))] * FAILURE_LIMIT])
    assert list_unmet(blind) == [SEEN_WRITE]
    seeing = count(prop, steps)
    assert list_unmet(blind.add(seeing)) == list_unmet(seeing.add(blind)) == []
    assert list_unmet(blind.add(count(prop, []))) == [SEEN_WRITE]


GRANTS = [Call("acquire", None, token) for token in range(FAILURE_LIMIT)]


@pytest.mark.parametrize(
    ("prop", "steps", "is_tested"),
    [
        (p.Lease(duration=1.0), GRANTS, True),
        (p.Lease(duration=1.0, bound=1.0), GRANTS, False),
        (p.Lease(duration=1.0, bound=1.0), GRANTS[1:], True),
        (p.Lease(duration=1.0, bound=1.0), [*GRANTS, Call("write", (FAILURE_LIMIT, "x"))], True),
        (p.Lease(), [Call("acquire", None, (token, 0.15)) for token in range(FAILURE_LIMIT)], False),  # a duration in place of a time
    ],
)
def test_many_leases_that_nothing_competes_with_are_untested(prop, steps, is_tested):
    assert (not list_unmet(count(prop, steps))) is is_tested


@pytest.mark.parametrize(("expires", "has_advice"), [(60.0, False), (1_767_225_601.0, True)])
def test_a_lease_that_expires_by_the_wall_clock_gets_advice(expires, has_advice):
    verdict = verdict_of(p.Lease(), build([Call("acquire", "a", (1, expires)), Call("acquire", "b", (2, expires))]))
    assert verdict.status is Status.INVALID
    assert ("not on the history's clock" in verdict.reason) is has_advice


def test_a_function_is_untested_only_after_many_failures_and_no_success():
    prop = p.Linearizable(p.Register())
    unlucky = count(prop, [Call("write", 1, outcome=FAIL), Read("read")])
    assert list_unmet(reduce(Judged.add, [unlucky] * (FAILURE_LIMIT - 1))) == []
    hopeless = reduce(Judged.add, [unlucky] * FAILURE_LIMIT)
    assert list_unmet(hopeless) == ["a successful write"]
    lucky = count(prop, WRITES)
    assert list_unmet(hopeless.add(lucky)) == list_unmet(lucky.add(hopeless)) == []


def test_progress_that_a_fault_turned_off_judges_nothing_and_lacks_nothing():
    steps = [Happening("strike", "n1", (("fault", "bit-rot"),)), CALM, Call("read", outcome=INFO)]
    judged = count(p.Progress(not_after=frozenset({"bit-rot"})), steps)
    assert (judged.count, list_unmet(judged)) == (0, [])


@pytest.mark.parametrize(
    ("prop", "steps", "need"),
    [
        (p.KafkaLog(final_polls=False), [Call("send", ("k", "a"), 0), Call("poll", None, ())], "a poll that returns a message"),
        (p.LongFork(), [txn(("w", "x", 1)), txn(("r", "x", 1))], "a successful transaction that reads two keys"),
    ],
)
def test_a_search_needs_reads_that_could_show_the_anomaly(prop, steps, need):
    assert list_unmet(reduce(Judged.add, [count(prop, steps)] * FAILURE_LIMIT)) == [need]
