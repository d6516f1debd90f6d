"""Statehouse under all the faults of its scenario.  `pytest -k invariants` runs this test."""

from __future__ import annotations

from killpoint import machine
from killpoint.model.statehouse.scenario import StatehouseScenario

TestStatehouseInvariants = machine(StatehouseScenario, examples=25).TestCase
