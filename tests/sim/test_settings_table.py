"""The annotations of `Scenario` are the one table of settings, so nothing that lists settings can forget one."""

import re

from killpoint import Scenario
from killpoint.sim.scenario import settings
from killpoint.sim.scenario.settings import MARKER_SETTINGS, SCENARIO_SETTINGS


def test_every_public_value_of_scenario_is_in_the_table():
    values = [name for name in vars(Scenario) if not name.startswith("_") and not callable(getattr(Scenario, name))]
    assert values == list(SCENARIO_SETTINGS)


def test_every_setting_is_taken_by_the_marker_or_excluded_by_name():
    assert sorted([*MARKER_SETTINGS, *settings._SCENARIO_ONLY]) == sorted(SCENARIO_SETTINGS)


def test_the_docstring_describes_every_setting_once_and_the_common_ones_first():
    described = re.findall(r"(?m)^ +([a-z_]+): ", Scenario.__doc__)
    assert sorted(described) == sorted(SCENARIO_SETTINGS)
    assert described[:3] == ["hosts", "faults", "properties"]
