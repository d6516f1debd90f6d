"""`RevocationIsFinal` follows the past of a ledger across nodes, and not across restarts."""

import pytest

from killpoint.model.civictrust.causality import RevocationIsFinal
from killpoint.properties import Incident, Observe

OLD = {"accepted": (1, "d1", "court", "aa")}
REVOKED = {"revoked": ("court", 99)}
OTHER = {"accepted": (3, "d3", "registry", "bb")}
LATE = {"accepted": (4, "d4", "court", "cc")}


def check(steps):
    monitor = RevocationIsFinal().start()
    for index, (host, what) in enumerate(steps):
        monitor.feed(Incident(index, 0.0, what, host, {}) if isinstance(what, str) else Observe(index, 0.0, host, 1, what))
    return monitor.finish()


@pytest.mark.parametrize(("host", "before"), [("n2", "resume"), ("n1", "restart"), ("n1", {"phase": "recovery"})])
def test_a_lagging_or_restarted_node_may_apply_an_old_entry(host, before):
    log = (OLD, REVOKED, OTHER, REVOKED)
    assert check([*(("n1", entry) for entry in log), (host, before), *((host, entry) for entry in log)]).status == "valid"


def test_a_node_that_never_applied_the_revocation_inherits_it_through_a_shared_entry():
    verdict = check([("n2", OTHER), ("n2", LATE), ("n1", REVOKED), ("n1", OTHER)])
    assert (verdict.status, verdict.evidence.events) == ("invalid", (2, 3, 0, 1))
