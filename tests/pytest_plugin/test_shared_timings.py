"""Machines share the results of nearby timings only if their set-up is the same."""

import pytest

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.medium

SOURCE = """
import unittest, pytest
from killpoint import ClusterMachine
from killpoint.explore.support.options import current

@pytest.fixture(autouse=True)
def configure({argument}):
    pass

class TestMachine(unittest.TestCase):
    killpoint_machine = ClusterMachine

    def runTest(self):
        assert (current().passed_nearby is not None) == {is_shared}
"""


@pytest.mark.parametrize(("argument", "is_shared"), [("tmp_path", True), ("request", False)])
def test_a_fixture_that_knows_its_test_prevents_sharing(pytester, argument, is_shared):
    pytester.makepyfile(SOURCE.format(argument=argument, is_shared=is_shared))
    pytester.runpytest_subprocess().assert_outcomes(passed=1)
