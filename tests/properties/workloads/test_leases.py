"""Leases: overlapping holders, non-increasing tokens, accepted stale tokens, clock skew and unknown outcomes."""

import pytest
from tales import FAIL, INFO, OK, Tale, invalid, unknown, valid

from killpoint.properties import Lease, Outcome, SpecificationError, Status, Value

SHORT = Lease(duration=1.0)


def granted(process: str, begun: float, ended: float, result: Value = None, argument: Value = None, tale: Tale | None = None) -> Tale:
    return (tale or Tale()).begin(process, "acquire", argument, at=begun).end(process, result, at=ended)


def test_one_holder_after_the_other() -> None:
    tale = granted("c2", 1.2, 1.4, tale=granted("c1", 0.1, 0.3))
    assert valid(SHORT, tale).reason == "2 grants, no two known to overlap"
    handed = granted("c1", 0.1, 0.3).begin("c1", "release", at=0.5)
    valid(SHORT, granted("c2", 0.4, 0.6, tale=handed))
    nothing = Tale().did("c1", "acquire", None, 1, FAIL)
    assert valid(SHORT, nothing).reason == "0 grants, no two known to overlap"


def test_two_holders_at_once() -> None:
    tale = granted("c2", 0.5, 0.7, tale=granted("c1", 0.1, 0.3))
    told = "gave the lease to c2, while c1 has it from c1's acquire (operation 0, ok at 0.300 s) at least until 1.100 s"
    evidence = invalid(SHORT, tale, "overlapping-leases", told)
    assert evidence.operations == (0, 1)
    # A careful holder counts the duration from its request, not from the reply.
    valid(SHORT, granted("c2", 0.5, 1.15, tale=granted("c1", 0.1, 0.3)))
    expires = granted("c2", 0.5, 0.7, (("expires", 2.0), ("token", 2)), tale=granted("c1", 0.1, 0.3, (1, 0.9)))
    invalid(Lease(), expires, "overlapping-leases", "until 0.900 s")
    invalid(Lease(), granted("c2", 0.5, 0.7, None, (("ttl", 9),), granted("c1", 0.1, 0.3, None, (("ttl", 1),))), "overlapping-leases")


def test_clocks_may_differ_by_the_bound() -> None:
    tale = granted("c2", 0.5, 0.9, tale=granted("c1", 0.1, 0.3))
    invalid(Lease(duration=1.0, bound=0.1), tale, "overlapping-leases")
    valid(Lease(duration=1.0, bound=0.3), tale)


def test_distinct_leases_and_repeated_holders_do_not_conflict() -> None:
    apart = granted("c2", 0.5, 0.7, None, (("lease", "b"),), granted("c1", 0.1, 0.3, None, (("lease", "a"),)))
    valid(SHORT, apart)
    valid(SHORT, granted("c2", 0.5, 0.7, None, "ann", granted("c1", 0.1, 0.3, None, "ann")))
    renewed = granted("c1", 0.1, 0.3).begin("c1", "renew", at=0.9).end("c1", at=1.0)
    invalid(SHORT, granted("c2", 1.2, 1.4, tale=renewed), "overlapping-leases", "from c1's renew")


def test_unknown_outcomes_of_leases() -> None:
    maybe = Tale().begin("c1", "acquire", at=0.1).end("c1", None, INFO, at=0.3)
    valid(SHORT, granted("c2", 0.5, 0.7, tale=maybe))
    given_back = granted("c1", 0.1, 0.3).begin("c1", "release", at=0.4).end("c1", None, INFO, at=0.5)
    valid(SHORT, granted("c2", 0.6, 0.7, tale=given_back))
    later = Tale().begin("c1", "release", "ann", at=0.1).end("c1", None, INFO, at=0.2)
    valid(SHORT, granted("c2", 0.6, 0.7, None, "bob", granted("c3", 0.3, 0.4, None, "ann", later)))
    together = Tale().begin("c1", "acquire", "ann", at=0.1).begin("c2", "release", "ann", at=0.2).end("c1", at=0.3).end("c2", at=0.4)
    valid(SHORT, granted("c3", 0.5, 0.6, None, "bob", together))
    kept = granted("c1", 0.1, 0.3).begin("c1", "release", at=0.4).end("c1", None, FAIL, at=0.5)
    invalid(SHORT, granted("c2", 0.6, 0.7, tale=kept), "overlapping-leases")


@pytest.mark.parametrize(("ended", "outcome"), [(1.5, OK), (2.5, OK), (1.5, INFO)])
def test_a_renewal_may_make_a_lease_shorter(ended: float, outcome: Outcome) -> None:
    renewed = granted("c1", 0.1, 0.3, None, (("ttl", 60),)).begin("c1", "renew", (("ttl", 1),), at=1.0).end("c1", None, outcome, at=ended)
    valid(Lease(), granted("c2", 3.0, 3.1, None, (("ttl", 1),), renewed))


def test_a_lease_that_was_made_shorter_is_held_until_then() -> None:
    renewed = granted("c1", 0.1, 0.3, None, (("ttl", 60),)).begin("c1", "renew", (("ttl", 1),), at=1.0).end("c1", None, INFO, at=1.5)
    invalid(Lease(), granted("c2", 1.6, 1.7, None, (("ttl", 1),), renewed), "overlapping-leases", "until 2.000 s")


@pytest.mark.parametrize("function", ["renew", "read"])
def test_a_client_keeps_its_lease_under_a_new_process_name(function: str) -> None:
    asked = granted("c1", 0.1, 0.3).begin("c1", function, at=0.4).end("c1", None, INFO, at=0.5)
    asked.begin("c1", "release", at=0.6).end("c1", at=0.7)
    tale = granted("c2", 0.8, 0.9, tale=asked)
    valid(SHORT, tale)
    monitor = SHORT.start()
    assert [monitor.feed(event) for event in tale.events] == [None] * len(tale.events)
    assert monitor.finish().status is Status.VALID


def test_missing_lease_details_are_not_guessed() -> None:
    unknown(Lease(), granted("c1", 0.1, 0.3), "none of 1 grant says how long it lasts (set duration for all grants), and none has a token")
    unknown(Lease(), granted("c1", 0.1, 0.3, 5), "tokens rise and old ones are rejected, but none of 1 grant says how long")
    unknown(SHORT, granted("c2", 0.0, 0.0, tale=granted("c1", 0.0, 0.0)), "as the history has no times")
    with pytest.raises(SpecificationError, match="tokens and times must be numbers"):
        SHORT.judge(granted("c1", 0.1, 0.3, (("token", (1, 2)),)).operations)
    for duration, bound in ((0.0, 0.0), (1.0, -1.0), (float("nan"), 0.0), (None, float("nan"))):
        with pytest.raises(SpecificationError, match="duration must be more than 0 seconds"):
            Lease(duration, bound)


def test_tokens_rise_from_grant_to_grant() -> None:
    valid(SHORT, granted("c2", 2, 2.1, 6, None, granted("c1", 0.1, 0.3, 5)))
    tale = granted("c2", 2, 2.1, 4, None, granted("c1", 0.1, 0.3, 5))
    invalid(SHORT, tale, "token-not-rising", "got token 4, and c1's acquire (operation 0, ok at 0.300 s) had got 5 before")
    invalid(SHORT, granted("c2", 2, 2.1, 5, None, granted("c1", 0.1, 0.3, 5)), "token-reused", "token 5 was given to c1 by c1's acquire")
    valid(SHORT, granted("c1", 0.1, 0.3, 5).begin("c1", "renew", at=0.5).end("c1", 5, at=0.6))
    older = granted("c1", 0.1, 0.3, 5, "ann", Tale().begin("c2", "release", "ann", at=0.05)).end("c2", at=0.4)
    valid(SHORT, granted("c1", 0.7, 0.8, 5, "ann", older))
    given_back = granted("c1", 0.1, 0.3, 5).begin("c1", "release", at=0.5).end("c1", at=0.6)
    invalid(SHORT, granted("c1", 0.7, 0.8, 5, None, given_back), "token-not-rising", "got token 5, and c1's acquire")
    overlapping = Tale().begin("c1", "acquire", at=0.1).begin("c2", "acquire", at=0.2).end("c2", (7, 0.25), at=0.3)
    valid(Lease(), overlapping.end("c1", (6, 0.9), at=0.4))


def test_an_old_token_that_is_not_refused() -> None:
    tale = Tale().did("c2", "write", (6, "new")).did("c1", "write", (5, "old"))
    invalid(SHORT, tale, "stale-token", "was accepted with token 5, after c2's write (operation 0, ok at 0.200 s) with 6")
    valid(SHORT, Tale().did("c2", "write", (6, "new")).did("c1", "write", (5, "old"), None, FAIL).did("c2", "write", (("token", 6),)))
    valid(SHORT, Tale().begin("c1", "write", 5).did("c2", "write", 6).end("c1"))
    valid(SHORT, Tale().did("c2", "write", 6, None, INFO).did("c1", "write", 5))


def test_strict_rejects_writes_after_a_newer_grant() -> None:
    tale = granted("c2", 2, 2.1, 6, None, granted("c1", 0.1, 0.3, 5)).did("c1", "write", (5, "old"))
    valid(SHORT, tale)
    invalid(Lease(duration=1.0, strict=True), tale, "stale-token", "after c2's acquire (operation 1, ok at 2.100 s) with 6")
