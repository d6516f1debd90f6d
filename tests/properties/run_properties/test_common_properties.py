"""Every common property holds where it should, and finds the violation that was planted for it."""

from collections.abc import Iterable

import pytest

from killpoint.properties import (
    Complete,
    Converges,
    Durable,
    Event,
    History,
    HistoryError,
    Incident,
    Invoke,
    NoCrash,
    NoDuplicates,
    Observe,
    Operation,
    Outcome,
    Progress,
    Property,
    Status,
    Terminal,
    Value,
    Verdict,
    verdict_of,
)
from killpoint.properties.history import render


class Story:
    """A history builder.  Each call appends events."""

    def __init__(self) -> None:
        self.events: list[Event] = []
        self._operations = 0

    @property
    def _next(self) -> tuple[int, float]:
        return len(self.events), len(self.events) / 10

    def begin(self, function: str, argument: Value = None, process: str = "c1") -> int:
        self._operations += 1
        self.events.append(Invoke(*self._next, process, self._operations, function, argument))
        return self._operations

    def end(self, operation: int, result: Value = None, outcome: Outcome = Outcome.OK, process: str = "c1") -> None:
        self.events.append(Complete(*self._next, process, operation, outcome, result))

    def call(self, function: str, argument: Value = None, result: Value = None, outcome: Outcome = Outcome.OK) -> None:
        process = f"p{self._operations}"
        self.end(self.begin(function, argument, process), result, outcome, process)

    def happens(self, kind: str, host: str | None = None, **detail: Value) -> None:
        self.events.append(Incident(*self._next, kind, host, detail))

    def observes(self, host: str, **values: Value) -> None:
        self.events.append(Observe(*self._next, host, 1, values))

    def verdict(self, prop: Property) -> Verdict:
        assert isinstance(prop, Property)
        return verdict_of(prop, History(self.events))


def fails(verdict: Verdict, kind: str, *words: str) -> None:
    """Assert that the verdict is invalid, with this evidence kind and these words."""
    assert verdict.status is Status.INVALID
    assert verdict.evidence is not None
    assert verdict.signature == (verdict.name, kind)
    text = "\n".join([verdict.reason, *verdict.evidence.lines])
    assert all(word in text for word in words), text


def test_values_are_rendered_readably() -> None:
    written = [render(value) for value in ((), (1,), (1, ("a",)), b"abc", bytes(9))]
    assert written == ["()", "(1,)", "(1, ('a',))", "b'abc'", "00000000..."]


def test_no_crash() -> None:
    story = Story()
    story.happens("kill", "n1")
    assert story.verdict(NoCrash()).status is Status.VALID
    story.happens("crash", "n2", error="KeyError", message="'x'", where="node.py:7")
    fails(story.verdict(NoCrash()), "crash:KeyError", "n2", "'x'", "node.py:7")
    allowed = story.verdict(NoCrash(frozenset({"KeyError"})))
    assert allowed.status is Status.VALID
    assert allowed.reason == "no host's program crashed, except for allowed crashes: KeyError (1 time)"
    frames = tuple(("node.py", line, name, "...") for line, name in ((1, "main"), (3, "serve"), (7, "store")))
    story.happens("crash", "n2", error="OSError", message="", where="node.py:7 in store", frames=frames)
    lines = story.verdict(NoCrash(frozenset({"KeyError"}))).evidence.lines
    assert lines[1:] == ("    at node.py:7 in store", "    called at node.py:3 in serve", "    called at node.py:1 in main")


def test_a_crash_stops_the_run_at_once() -> None:
    monitor = NoCrash().start()
    assert monitor.feed(Incident(0, 0.0, "kill", "n1")) is None
    verdict = monitor.feed(Incident(1, 0.0, "crash", "n1", {"error": "E"}))
    assert verdict is not None
    assert verdict.evidence is not None
    assert verdict.evidence.events == (1,)


def test_no_duplicates_in_one_answer() -> None:
    story = Story()
    assert "nothing" in story.verdict(NoDuplicates("audit")).reason
    story.call("audit", None, ("a", "b"))
    story.call("audit", None, ("a", "b", "c"))
    verdict = story.verdict(NoDuplicates("audit"))
    assert verdict.status is Status.VALID
    assert verdict.reason == "5 items, no duplicate in any one answer", "both answers show a"
    story.call("audit", None, ("a", "b", "a", "c"))
    places = "'a' is at positions 1 and 3 of 4"
    fails(story.verdict(NoDuplicates("audit")), "duplicate", "'a' appears more than once in p2's audit", places)
    assert story.verdict(NoDuplicates("other")).status is Status.VALID


def index_of(operation: Operation) -> Iterable[Value]:
    return (operation.result,) if operation.function == "issue" and operation.ok else ()


def test_no_duplicates_across_answers() -> None:
    prop = NoDuplicates(index_of, across=True)
    assert prop.name == "NoDuplicates(index_of)"
    story = Story()
    story.call("issue", "x", 1)
    story.call("issue", "y", 2)
    story.call("issue", "z", None, Outcome.FAIL)
    story.call("issue", "z", None, Outcome.FAIL)
    assert story.verdict(prop).status is Status.VALID
    assert story.verdict(NoDuplicates(index_of)).status is Status.VALID
    story.call("issue", "z", 2)
    fails(story.verdict(prop), "duplicate", "2 appears more than once in p1's issue and p4's issue", "'y'", "'z'")
    twice = Story()
    twice.call("audit", None, (3, 3))
    verdict = twice.verdict(NoDuplicates(lambda one: one.result, across=True))  # type: ignore[arg-type, return-value]
    fails(verdict, "duplicate", "3 appears more than once in p0's audit")
    assert verdict.evidence is not None
    assert verdict.evidence.operations == (1,), "one operation is not reported twice"


def test_no_duplicates_in_what_hosts_observe() -> None:
    prop = NoDuplicates(observed="log")
    story = Story()
    story.observes("n1", log=(1, 2))
    story.observes("n2", log=(1, 2), role="leader")
    story.observes("n2", role="follower")
    assert story.verdict(prop).status is Status.VALID
    story.observes("n2", log=(1, 2, 1))
    verdict = story.verdict(prop)
    fails(verdict, "duplicate", "n2 observed as log")
    assert verdict.evidence is not None
    assert verdict.evidence.hosts == ("n2",)


def test_no_duplicates_rejects_unusable_input() -> None:
    story = Story()
    story.call("audit", None, 3)
    with pytest.raises(HistoryError, match="not a list"):
        story.verdict(NoDuplicates("audit"))
    with pytest.raises(ValueError, match="exactly one of"):
        NoDuplicates()
    with pytest.raises(ValueError, match="exactly one of"):
        NoDuplicates("audit", "log")


def test_converges() -> None:
    prop = Converges("state_hash")
    story = Story()
    story.observes("n1", state_hash="a")
    story.observes("n2", state_hash="b")
    story.observes("n3", state_hash="x")
    story.happens("kill", "n3")
    assert story.verdict(prop).status is Status.UNKNOWN
    story.happens("calm")
    fails(story.verdict(prop), "diverged", "n1: 'a'", "n2: 'b'")
    story.observes("n2", state_hash="a", role="leader")
    story.observes("n2", role="follower")
    assert story.verdict(prop).status is Status.VALID
    story.happens("restart", "n3")
    fails(story.verdict(prop), "diverged", "n3: nothing since it was restarted")
    story.observes("n3", state_hash="a")
    assert story.verdict(prop).status is Status.VALID
    story.observes("n3", state_hash="c")
    verdict = story.verdict(prop)
    assert verdict.evidence is not None
    assert verdict.evidence.hosts == ("n3",), "the minority is to blame"
    assert verdict.reason == "live hosts disagree on state_hash: n3 against n1, n2"


def test_no_single_host_is_blamed_without_a_majority() -> None:
    story = Story()
    story.happens("calm")
    for name in ("n1", "n2", "n3"):
        story.observes(name, state_hash=name)
    assert story.verdict(Converges("state_hash")).reason == "live hosts disagree on state_hash: n1 against n2 against n3"
    story.happens("kill", "n3")
    assert story.verdict(Converges("state_hash")).reason == "live hosts disagree on state_hash: n1 against n2"


def test_hosts_silent_since_a_restart_are_not_reported_as_agreeing() -> None:
    story = Story()
    for name in ("n1", "n2"):
        story.observes(name, state_hash=name)
    for name in ("n1", "n2"):
        story.happens("kill", name)
        story.happens("restart", name)
    story.happens("calm")
    verdict = story.verdict(Converges("state_hash"))
    assert verdict.status is Status.VALID
    assert verdict.reason == "nothing to compare: n1, n2 have not reported state_hash since they were restarted"


def test_a_host_that_never_reported_is_not_counted_as_agreeing() -> None:
    story = Story()
    story.happens("calm")
    for name in ("n1", "n2", "n3"):
        story.observes(name, role="follower")
    story.observes("log", leaves=3)
    story.observes("n1", state_hash="a")
    story.observes("n2", state_hash="a")
    assert story.verdict(Converges("state_hash")).reason == "2 live hosts agree on state_hash; n3 never reported it"
    story.observes("n3", state_hash="a")
    assert story.verdict(Converges("state_hash")).reason == "3 live hosts agree on state_hash", "a host of another kind does not count"


@pytest.mark.parametrize("death", ["kill", "power-loss", "exit", "crash"])
def test_dead_hosts_need_not_converge(death: str) -> None:
    story = Story()
    story.happens("calm")
    story.observes("n1", state_hash="a")
    story.observes("n2", state_hash="b")
    fails(story.verdict(Converges("state_hash")), "diverged")
    story.happens(death, "n2")
    verdict = story.verdict(Converges("state_hash"))
    assert verdict.status is Status.VALID
    assert "nothing to compare" in verdict.reason


def test_converges_can_normalize_values() -> None:
    story = Story()
    story.happens("calm")
    story.observes("n1", count=11)
    story.observes("n2", count=19)
    assert story.verdict(Converges("count", lambda count: isinstance(count, int) and count // 10)).status is Status.VALID


def issued(operation: Operation) -> Iterable[Value] | None:
    if operation.function != "issue" or not operation.ok or not isinstance(operation.argument, tuple):
        return None
    return (operation.argument[0],)


def test_durable() -> None:
    prop = Durable(issued, "audit")
    story = Story()
    story.call("issue", ("r1", "d"), 1)
    story.call("issue", ("r2", "d"), None, Outcome.FAIL)
    story.call("issue", ("r3", "d"), None, Outcome.INFO)
    assert story.verdict(prop).status is Status.UNKNOWN
    early = story.begin("audit")
    story.happens("calm")
    story.end(early, ())
    assert story.verdict(prop).status is Status.UNKNOWN, "an audit that began before the recovery phase does not count"
    story.call("audit", None, ("r1",))
    assert story.verdict(prop).status is Status.VALID
    story.call("audit", None, None, Outcome.FAIL)
    story.call("audit", None, ("r1", "r3", "r9"))
    assert story.verdict(prop).status is Status.VALID
    story.call("issue", ("r4", "d"), 4)
    verdict = story.verdict(prop)
    assert verdict.status is Status.VALID, "what was acknowledged after the audit is not due in it"
    assert verdict.reason == "all 1 items that were acknowledged before the last audit began survived"
    story.call("audit", None, ("r1", "r3"))
    fails(story.verdict(prop), "lost", "1 of 2", "'r4'")
    story.call("audit", None, ("r1", "r4"))
    assert story.verdict(prop).status is Status.VALID, "the last audit counts"


def test_durable_fails_when_all_items_are_lost() -> None:
    story = Story()
    story.call("put", "k", None)
    story.happens("calm")
    story.call("list", None, ())
    fails(story.verdict(Durable("put", "list")), "lost", "1 of 1 acknowledged items are not in the last list, by p1: 'k'")


def test_durable_reason_accounts_for_items_acknowledged_after_the_final_read() -> None:
    story = Story()
    story.happens("calm")
    story.call("list", None, ())
    assert story.verdict(Durable("put", "list")).reason == "nothing was acknowledged"
    story.call("put", "k", None)
    assert story.verdict(Durable("put", "list")).reason == "nothing was acknowledged before the last list began"


def test_terminal() -> None:
    story = Story()
    waiting = story.begin("issue", "r1")
    story.call("issue", "r2", None, Outcome.INFO)
    assert story.verdict(Terminal()).status is Status.UNKNOWN
    story.happens("calm")
    verdict = story.verdict(Terminal())
    fails(verdict, "in-flight", "c1 issue, invoked at 0.000 s, never ended")
    assert verdict.evidence is not None
    assert verdict.evidence.operations == (waiting,)
    story.end(waiting, None, Outcome.FAIL)
    assert story.verdict(Terminal()).status is Status.VALID


def test_terminal_checks_pending_items() -> None:
    prop = Terminal("pending")
    story = Story()
    story.call("pending", None, ("r1",))
    story.happens("calm")
    assert story.verdict(prop).status is Status.UNKNOWN
    story.call("pending", None, ("r1", "r2"))
    fails(story.verdict(prop), "pending", "2 items are still pending in the last pending, by p1: 'r1', 'r2'")
    story.call("pending", None, ())
    assert story.verdict(prop).status is Status.VALID


def test_progress() -> None:
    story = Story()
    early = story.begin("write", 1)
    assert story.verdict(Progress()).status is Status.UNKNOWN
    story.happens("calm")
    story.end(early)
    assert "nothing was invoked" in story.verdict(Progress()).reason
    story.call("write", 2)
    assert story.verdict(Progress()).status is Status.VALID
    story.call("cas", (1, 2), None, Outcome.FAIL)
    fails(story.verdict(Progress()), "no-progress:cas", "fail", "a cas that p2 invoked after faults had ended did not succeed")
    allowed = story.verdict(Progress(may_fail=True))
    assert allowed.status is Status.VALID
    assert allowed.reason == "all 2 operations invoked in the recovery phase succeeded, except 1 that failed, which may_fail allows"
    writes = story.verdict(Progress(frozenset({"write"})))
    assert writes.status is Status.VALID
    assert writes.reason == "all 1 operations (write) invoked in the recovery phase succeeded", "the evidence does not mention the cas"
    assert story.verdict(Progress(frozenset({"read"}))).reason == "no read was invoked in the recovery phase"
    story.begin("write", 3)
    fails(story.verdict(Progress(may_fail=True)), "no-progress:write", "never ended")


def test_progress_evidence_lists_outages_and_reports() -> None:
    story = Story()
    story.happens("calm")
    story.call("write", 1, None, Outcome.INFO)
    verdict = story.verdict(Progress())
    assert verdict.reason == "a write that p0 invoked after faults had ended did not succeed: its outcome is unknown"
    assert verdict.evidence is not None
    assert verdict.evidence.lines == ("p0 write(1), from 0.100 s to 0.200 s, after faults had ended",), "the evidence names no host"

    story = Story()
    for host in ("n1", "n2", "n3", "n4"):
        story.happens("start", host)
    story.happens("kill", "n4")
    story.happens("restart", "n4")
    story.happens("power-loss", "n1")
    story.observes("n4", phase="idle")
    story.happens("calm")
    audit = story.begin("audit")
    assert story.verdict(Progress()).reason == "an audit that c1 invoked after faults had ended did not succeed: it never ended"
    story.happens("restart", "n1")
    story.happens("crash", "n2", error="ValueError")
    story.observes("n3", phase="recovery", refused="another process has the files")
    story.events.append(Complete(13, 1.3, "c1", audit, Outcome.FAIL, None, "no answer from n1"))
    verdict = story.verdict(Progress())
    assert verdict.reason == "an audit that c1 invoked after faults had ended did not succeed: it failed (no answer from n1)"
    assert verdict.evidence is not None
    assert verdict.evidence.lines == (
        "c1 audit(), from 0.900 s to 1.300 s, after faults had ended",
        "n1 lost power at 0.600 s, and was back at 1.000 s",
        "n2 crashed with ValueError at 1.100 s, and was still down",
        "n3 last reported, at 1.200 s: phase recovery, refused another process has the files",
    )
    assert verdict.evidence.hosts == ("n1", "n2")


def test_progress_evidence_states_that_no_host_was_down() -> None:
    story = Story()
    story.happens("start", "n1")
    story.happens("calm")
    story.begin("read")
    fails(story.verdict(Progress()), "no-progress:read", "c1 read(), from 0.200 s on, after faults", "no host was down meanwhile")


def test_progress_is_not_required_after_an_exempting_fault() -> None:
    story = Story()
    story.happens("strike", fault="bit-rot")
    story.happens("calm")
    story.call("read", None, None, Outcome.FAIL)
    fails(story.verdict(Progress(not_after=frozenset({"disk-loss"}))), "no-progress:read", "fail")
    assert story.verdict(Progress(not_after=frozenset({"bit-rot"}))).status is Status.VALID


def test_a_progress_violation_is_reported_immediately() -> None:
    story = Story()
    story.happens("calm")
    story.call("write", 1, None, Outcome.INFO)
    monitor = Progress().start()
    told = [monitor.feed(event) for event in story.events]
    assert [verdict is not None for verdict in told] == [False, False, True]
