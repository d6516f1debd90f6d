"""Statehouse under all the faults of its scenario.  `pytest -k invariants` runs this test."""

import pytest

from killpoint import machine
from killpoint.model.statehouse.scenario import StatehouseScenario

pytestmark = pytest.mark.medium

TestStatehouseInvariants = machine(StatehouseScenario, examples=25).TestCase
