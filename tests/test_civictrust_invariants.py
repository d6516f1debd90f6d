"""CivicTrust under all the faults of its scenario.  `pytest -k invariants` runs this test."""

from effort import effort

from killpoint import machine
from killpoint.model.civictrust.scenario import CivicTrust

TestCivicTrustInvariants = machine(CivicTrust, examples=effort(40, 75)).TestCase
