"""The properties of runs at their edges: a second host, key or theft, and a call that overlaps a moment that matters."""

import pytest

from killpoint.properties import (
    Agreement,
    Complete,
    Converges,
    Durable,
    Incident,
    Invoke,
    NoCrash,
    NoDuplicates,
    Observe,
    Outcome,
    Progress,
    RevocationEnforced,
    Terminal,
    verdict_of,
)


def judge(prop, *steps):
    """Return the status of a history with one step a second.  A step is an event's class and its fields, or a list of steps."""
    flat = [each for step in steps for each in (step if isinstance(step, list) else [step])]
    return verdict_of(prop, [kind(index, float(index), *fields) for index, (kind, *fields) in enumerate(flat)]).status


def begin(number, function, argument=None):
    return Invoke, f"c{number}", number, function, argument


def end(number, result=None, outcome=Outcome.OK):
    return Complete, f"c{number}", number, outcome, result


def call(number, function, argument=None, result=None, outcome=Outcome.OK):
    return [begin(number, function, argument), end(number, result, outcome)]


def happen(kind, host=None, **detail):
    return Incident, kind, host, detail


def observe(host, incarnation=1, **values):
    return Observe, host, incarnation, values


CALM = happen("calm")
ADD = call(1, "add", 7)


@pytest.mark.parametrize(
    ("steps", "status"),
    [
        ([ADD, CALM, call(2, "list", result=())], "invalid"),
        ([ADD, CALM, call(2, "list", result=(7,))], "valid"),
        ([ADD, begin(2, "list"), CALM, end(2, ())], "unknown"),
        ([ADD, CALM, call(2, "list", result=(), outcome=Outcome.FAIL)], "unknown"),
        ([CALM, begin(1, "add", 7), begin(2, "list"), end(1), end(2, ())], "valid"),
        ([call(1, "add", 7, outcome=Outcome.INFO), CALM, call(2, "list", result=())], "valid"),
        ([ADD, CALM, call(2, "list", result=()), call(3, "add", 7)], "invalid"),
        ([ADD, CALM, call(2, "list", result=()), call(3, "list", result=(7,))], "valid"),
        ([ADD, CALM, call(2, "list", result=(7,)), call(3, "list", result=())], "invalid"),
        ([CALM, ADD, call(2, "add", 8), call(3, "list", result=(7,))], "invalid"),
    ],
)
def test_the_last_read_of_the_recovery_phase_needs_each_item_acknowledged_before_it(steps, status):
    assert judge(Durable("add", "list"), *steps) == status


@pytest.mark.parametrize(
    ("steps", "status"),
    [
        ([CALM, call(1, "list", result=(7,))], "invalid"),
        ([CALM, call(1, "list", result=(7,)), call(2, "list", result=())], "valid"),
        ([CALM, call(1, "list", result=()), call(2, "list", result=(7,))], "invalid"),
        ([begin(1, "list"), CALM, end(1, ())], "unknown"),
        ([CALM, call(1, "list", result=(), outcome=Outcome.FAIL)], "unknown"),
        ([begin(1, "add"), CALM, call(2, "list", result=())], "invalid"),
    ],
)
def test_the_last_list_of_the_recovery_phase_must_have_nothing_pending(steps, status):
    assert judge(Terminal("list"), *steps) == status


@pytest.mark.parametrize(
    ("options", "steps", "status"),
    [
        ({"may_fail": True}, [CALM, call(1, "add", outcome=Outcome.FAIL)], "valid"),
        ({"may_fail": True}, [CALM, call(1, "add", outcome=Outcome.INFO)], "invalid"),
        ({"may_fail": True}, [CALM, begin(1, "add")], "invalid"),
        ({}, [begin(1, "add"), CALM, end(1, outcome=Outcome.FAIL)], "valid"),
        ({}, [begin(1, "add"), CALM], "valid"),
        ({}, [CALM, ADD, call(2, "add", outcome=Outcome.FAIL)], "invalid"),
        ({"functions": frozenset({"add"})}, [CALM, ADD, begin(2, "wait")], "valid"),
        ({"not_after": frozenset({"bit-rot"})}, [happen("strike", fault="bit-rot"), CALM, begin(1, "add")], "valid"),
        ({"not_after": frozenset({"bit-rot"})}, [happen("strike", fault="kill"), CALM, begin(1, "add")], "invalid"),
    ],
)
def test_progress_excuses_only_what_its_options_name(options, steps, status):
    assert judge(Progress(**options), *steps) == status


@pytest.mark.parametrize(
    ("across", "results", "status"),
    [(True, [(1, 1)], "invalid"), (True, [(1, 2), (3, 2)], "invalid"), (True, [(1,), (2,)], "valid"), (False, [(1, 2), (3, 2)], "valid")],
)
def test_a_duplicate_counts_within_one_result_and_on_request_across_results(across, results, status):
    calls = [call(number, "take", result=result) for number, result in enumerate(results)]
    assert judge(NoDuplicates("take", across=across), *calls) == status


@pytest.mark.parametrize("death", ["kill", "power-loss", "exit", "crash"])
def test_a_host_is_compared_again_after_its_restart_and_must_report_anew(death):
    down = [observe("a", state=1), observe("b", state=1), happen(death, "b"), CALM]
    prop = Converges("state")
    assert judge(prop, down, observe("a", state=2)) == "valid"
    assert judge(prop, down, happen("restart", "b")) == "invalid"
    assert judge(prop, down, happen("restart", "b"), observe("a", state=None)) == "invalid"
    assert judge(prop, down, happen("restart", "b"), observe("b", 2, state=2)) == "invalid"
    assert judge(prop, down, happen("restart", "b"), observe("b", 2, state=1)) == "valid"


def test_an_allowed_crash_does_not_excuse_a_later_one():
    prop, allowed = NoCrash(allowed=frozenset({"OSError"})), happen("crash", "a", error="OSError: full")
    assert judge(prop, allowed) == "valid"
    assert judge(prop, allowed, happen("crash", "a", error="KeyError")) == "invalid"


@pytest.mark.parametrize(("host", "incarnation"), [("a", 1), ("a", 2), ("b", 1)])
def test_no_host_may_decide_another_value_for_a_key(host, incarnation):
    decided = [observe("a", decided=(1, "x")), observe("a", decided=(2, None)), observe("c", decided=(2, None))]
    assert judge(Agreement("decided"), decided, observe(host, incarnation, decided=(2, None))) == "valid"
    assert judge(Agreement("decided"), decided, observe(host, incarnation, decided=(2, "x"))) == "invalid"


def steal(key, effect="struck"):
    return happen("strike", fault="compromise-key", target=key, effect=effect)


def forge(key, token, verifier, answer):
    return [observe("thief", signed=(key, token)), observe(verifier, **{answer: (key, token)})]


REVOKED = [steal("k"), observe("a", revoked="k")]
TESTED = [*REVOKED, *forge("k", 1, "a", "rejected")]
UNINFORMED = [*TESTED, *forge("k", 2, "b", "accepted")]


@pytest.mark.parametrize(
    ("steps", "status"),
    [
        ([TESTED], "valid"),
        ([TESTED, steal("other")], "unknown"),
        ([TESTED, steal("other", effect="nothing")], "valid"),
        ([TESTED, steal("other"), observe("a", revoked="other")], "unknown"),
        ([TESTED, steal("other"), observe("a", revoked="other"), forge("other", 2, "a", "rejected")], "valid"),
        ([UNINFORMED], "unknown"),
        ([UNINFORMED, happen("remove", "a")], "unknown"),
        ([UNINFORMED, happen("remove", "b")], "valid"),
        ([UNINFORMED, forge("k", 3, "a", "rejected")], "unknown"),
        ([UNINFORMED, observe("b", revoked="k"), forge("k", 3, "b", "rejected")], "valid"),
        ([UNINFORMED, observe("operator", revoked_there=("b", "k")), forge("k", 3, "b", "accepted")], "invalid"),
        ([REVOKED, observe("thief", signed=("k", 1)), observe("a", revoked="k"), observe("a", accepted=("k", 1))], "invalid"),
    ],
)
def test_each_theft_and_each_uninformed_host_needs_its_own_rejection(steps, status):
    assert judge(RevocationEnforced(per_host=True), *steps) == status


@pytest.mark.parametrize(("within", "status"), [(4, "invalid"), (4.5, "valid")])
def test_a_revocation_applies_from_the_end_of_its_limit_and_a_repetition_does_not_extend_that(within, status):
    steps = REVOKED, observe("a", revoked="k"), CALM, forge("k", 1, "b", "accepted"), forge("k", 2, "b", "rejected")
    assert judge(RevocationEnforced(within=within), *steps) == status
