"""The exit codes of commands, and the errors that describe bad input in one sentence and so need no traceback."""

import sys

__all__ = ["BAD_INPUT", "BROKEN_PIPE", "FAILED", "INTERNAL_ERROR", "INTERRUPTED", "UNKNOWN", "VALID", "UsageError", "is_bad_input"]

VALID, FAILED, UNKNOWN, BAD_INPUT, INTERNAL_ERROR, INTERRUPTED, BROKEN_PIPE = 0, 1, 2, 3, 4, 130, 141


class UsageError(ValueError):
    """The arguments are invalid or contradict each other."""


_ERRORS = {
    "checking": ("ReadError", "UnknownModelError"),
    "errors": ("UsageError",),
    "explore.catalog": ("UnknownScenarioError",),
    "explore.crashes.results": ("SweepStateError",),
    "explore.campaign.executors": ("PoolError",),
    "explore.campaign.results": ("ResultsError",),
    "explore.explain.questions.question": ("QuestionError",),
    "explore.states": ("StateError",),
    "properties.readers": ("ReadError",),
    "properties.specification": ("SpecificationError",),
    "properties.writers": ("ExportError",),
    "real.run": ("FolderError",),
    "sim.base.user_errors": ("AuthorError",),
    "sim.codec": ("ScheduleError",),
    "sim.base.platform": ("UnsupportedPlatformError",),
    "sim.scenario": ("ScenarioError",),
}
"""The error classes, by module.  Only loaded modules are consulted: others cannot have raised, and some do not import on Windows."""


def is_bad_input(error: BaseException) -> bool:
    """Return True if the error describes a problem with the user's input or platform."""
    modules = {name: sys.modules.get(f"killpoint.{name}") for name in _ERRORS}
    return any(isinstance(error, getattr(modules[name], kind, ())) for name, kinds in _ERRORS.items() for kind in kinds)
