"""Numbered schedules and run digests are the recorded ones.  `fingerprints.py` says how to record new ones."""

import pytest
from fingerprints import PLATFORM, SCENARIOS, fingerprint, read_recorded

RECORDED = read_recorded()


@pytest.mark.smoke("civictrust")
@pytest.mark.slow
@pytest.mark.skipif(PLATFORM not in RECORDED, reason=f"no fingerprints are recorded for {PLATFORM}")
@pytest.mark.parametrize("name", SCENARIOS)
def test_schedules_and_runs_are_unchanged(name):
    assert fingerprint(name) == RECORDED[PLATFORM][name]
