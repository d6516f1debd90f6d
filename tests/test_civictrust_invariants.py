"""CivicTrust under all the faults of its scenario.  `pytest -k invariants` runs these tests."""

from __future__ import annotations

import pytest
from effort import effort

from killpoint import Cluster, faults, machine
from killpoint.model.civictrust.causality import find_late_acceptances
from killpoint.model.civictrust.scenario import CivicTrust

TestCivicTrustInvariants = machine(CivicTrust, examples=effort(40, 75)).TestCase


@pytest.mark.parametrize(("mutant", "failed"), [(None, []), ("revocation-postdated", ["RevocationIsFinal"])])
def test_only_the_history_graph_shows_a_postdated_revocation(mutant: str | None, failed: list[str]) -> None:
    with Cluster(CivicTrust, mutant=mutant, check=False) as cluster:
        cluster.call("issue", issuer="court")
        cluster.inject(faults.CompromiseKey(issuer="court", duration=0.1))
        cluster.advance(0.5)
        cluster.kill("n1")  # it will apply the first document again, after it has seen the revocation
        cluster.restart("n1")
        cluster.advance(1.0)
        assert len([*find_late_acceptances(cluster.graph)]) == len(failed)
        assert [verdict.name for verdict in cluster.finish().record.verdicts if verdict.status == "invalid"] == failed
