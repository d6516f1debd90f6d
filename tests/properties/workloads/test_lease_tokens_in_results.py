"""A scenario's writes cannot take a granted token as their argument, so they return it."""

import pytest
from tales import Tale

from killpoint.properties import Lease, Status, verdict_of


def check_writes(*writes):
    tale = Tale()
    tale.did("c1", "acquire", None, 1)
    tale.did("c1", "release", None, None)
    tale.did("c2", "acquire", None, 2)
    for argument, result in writes:
        tale.did("c1", "write", argument, result)
    return verdict_of(Lease(duration=1.0), tale.events)


@pytest.mark.parametrize("arguments", [(None, None), (10, 20), (20, 10)])
@pytest.mark.parametrize(("tokens", "status"), [((1, 2), Status.VALID), ((2, 1), Status.INVALID)])
def test_a_returned_token_counts_whatever_the_argument_is(arguments, tokens, status):
    results = [(("token", token),) for token in tokens]
    assert check_writes(*zip(arguments, results, strict=True)).status is status


def test_writes_without_tokens_leave_fencing_unchecked():
    verdict = check_writes((None, 2), (None, 1))
    assert verdict.status is Status.UNKNOWN
    assert "fencing was not checked" in verdict.reason
