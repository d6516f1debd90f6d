"""CivicTrust under all the faults of its scenario.  `pytest -k invariants` runs this test."""

from __future__ import annotations

from killpoint import machine
from killpoint.model.civictrust.scenario import CivicTrust

TestCivicTrustInvariants = machine(CivicTrust, examples=75).TestCase
