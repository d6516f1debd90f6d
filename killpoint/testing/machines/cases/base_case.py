"""The base of each machine's `TestCase`."""

import unittest
from contextlib import closing
from typing import ClassVar

from hypothesis import settings as Settings  # noqa: N812  # the attribute below has the lowercase name

from ....explore.support.options import current
from ..replays.source import MachineSource
from ..runs.core import MachineCore
from ..search.config import NO_SETTINGS
from .misplaced import refuse_misplaced_checks
lazy from ...hypothesis_adapter.manual_engine import ManualEngine
lazy from ..runs.own_scenario import find_kind, may_choose_scenario
lazy from .case import run_machine

__all__ = ["MachineTestCase"]

__tracebackhide__ = True  # pytest shows the user's frames only


class MachineTestCase(unittest.TestCase):
    """The base of each machine's `TestCase`.  Assign Hypothesis settings to `settings`."""

    killpoint_machine: ClassVar[type[MachineCore]]
    settings: ClassVar[Settings] = NO_SETTINGS

    def runTest(self) -> None:  # noqa: N802  # unittest's name
        """Fail with one short error if a property, rule or invariant fails in any run, or if no operation ever succeeds."""
        kind, options = self.killpoint_machine, current()
        source = MachineSource(kind, kind, options.node)
        if may_choose_scenario(kind):
            with ManualEngine().activate():
                source.spare = kind()
            source.kind = find_kind(source.spare)
        with closing(source):
            refuse_misplaced_checks(type(self), "the TestCase", source.kind.scenario)
            run_machine(source, self.settings)
