"""The exceptions with which a Killpoint test fails, and its warning."""

import unittest
import warnings
from pathlib import Path
from traceback import walk_tb
from types import ModuleType

lazy from hypothesis.stateful import RuleBasedStateMachine

from ..properties._secrets.masking import mask, mask_document
from ..properties._support.phrases import escape_unprintable
from ..sim.base.user_errors import AuthorError
from ..sim.record import Record
from ..sim.scenario import Scenario, ScenarioError

__all__ = [
    "ClusterError",
    "KillpointWarning",
    "NeverHeldError",
    "NotDeterministicError",
    "NothingSucceededError",
    "PropertyFailedError",
    "UndecidedError",
    "UntestedError",
    "is_failure",
    "is_test_error",
    "warn_without_failing",
]


class PropertyFailedError(AssertionError):
    """A property of a scenario failed.  The message has the evidence, the schedule and the command that replays it.

    Attributes:
        path: The saved schedule.
        replay: The command that replays it.
        scenario: The scenario class.
        record: The failing run.
    """

    def __init__(
        self, lines: list[str], path: Path, replay: str, scenario: type[Scenario] | None = None, record: Record | None = None
    ) -> None:
        super().__init__(mask_document("\n".join(lines)))
        self.path = path
        self.replay = replay
        self.scenario = scenario
        self.record = record


class NothingSucceededError(AssertionError):
    """No operation succeeded in any run, so the properties held vacuously."""


class NotDeterministicError(AssertionError):
    """Two runs of the same schedule differ.  The message has the first event that differs and its likely cause."""

    in_its_own_words = True  # the pytest plugin shows the message without a traceback


class NeverHeldError(AssertionError):
    """A `host.sometimes` condition held in no run, and the test requires that each one does."""

    in_its_own_words = True


class UndecidedError(AssertionError):
    """A property's verdict was `unknown` in some run, and the test requires a decision."""

    in_its_own_words = True


class UntestedError(AssertionError):
    """A doubt voids a check, as a write that never succeeded does, or a strict test has any doubt."""

    in_its_own_words = True


class ClusterError(AssertionError):
    """An action of a script did not happen: a fault had no effect, no client was free, or a wait timed out."""

    def __str__(self) -> str:
        return "\n".join(map(escape_unprintable, mask(super().__str__()).split("\n")))


class KillpointWarning(UserWarning):
    """A Hypothesis setting cannot apply to a Killpoint test, a script has left a property untested, or the kernel lacks a guard."""


def warn_without_failing(message: str) -> None:
    """Warn without failing the test, also in a project whose warnings are errors."""
    try:
        warnings.warn(message, KillpointWarning, stacklevel=2)
    except KillpointWarning:
        with warnings.catch_warnings(action="always"):
            warnings.warn(message, KillpointWarning, stacklevel=2)


def is_failure(error: BaseException) -> bool:
    """Return True if an exception fails a test, and does not skip, interrupt or discard it.  `pytest.fail` raises no `Exception`."""
    kind = type(error)
    if kind.__module__.startswith("hypothesis.") or isinstance(error, unittest.SkipTest):
        return False
    return isinstance(error, Exception) or kind.__name__ == "Failed"


def is_test_error(error: BaseException) -> bool:
    """Return True if an exception shows a mistake in the test.  It says nothing about the system, so it is no violation."""
    return isinstance(error, AuthorError | ScenarioError) or _is_undefined_name(error)


def _is_undefined_name(error: BaseException) -> bool:
    """Return True if a machine's module has used an undefined variable, or a missing attribute of the machine, its cluster or a module."""
    if not isinstance(error, NameError | AttributeError):
        return False
    frames = [frame for frame, _ in walk_tb(error.__traceback__)]
    for frame in frames:
        machine = frame.f_locals.get("self")
        if isinstance(machine, RuleBasedStateMachine) and frame.f_globals is frames[-1].f_globals:
            if isinstance(error, NameError) or isinstance(error.obj, ModuleType):
                return True
            return error.obj is not None and any(error.obj is each for each in (machine, vars(machine).get("_kp_cluster")))
    return False
