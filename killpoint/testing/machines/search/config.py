"""Combine pytest's options, a machine's attributes and Hypothesis's settings into the configuration of one test."""

import warnings
from dataclasses import dataclass, replace
from datetime import timedelta
from math import inf

from hypothesis import HealthCheck, Phase, settings
from hypothesis.database import ExampleDatabase

from ....explore.support.limits import Length
from ....explore.support.options import DEFAULT_LIMIT, DEFAULT_MOST, DEFAULT_SECONDS, PROFILES, ExploreOptions, as_seed
from ..replays.source import MachineSource
from ..runs.core import MachineCore
lazy from ...errors import KillpointWarning, warn_without_failing
lazy from ...hypothesis_adapter.machine_tests import get_seed, has_own_profile, has_reproduce_failure

__all__ = ["NO_SETTINGS", "Config", "configure"]

NO_SETTINGS = settings(deadline=None, suppress_health_check=list(HealthCheck))
"""The `TestCase.settings` of a machine to which the user has assigned none.  The active profile applies then."""

# Hypothesis does not record which values the user has set, so a value counts as set if it differs from these defaults.
_MAX_EXAMPLES, _STEP_COUNT, _DEADLINE = 100, 50, timedelta(milliseconds=200)


@dataclass(frozen=True)
class Config:
    """The settings of one test's exploration.

    Attributes:
        database: The example database from Hypothesis's settings, in which failures are stored.
        reuses_database: False if a seed was given, because a seed must repeat a test exactly.
    """

    options: ExploreOptions
    name: str
    settings: settings
    seed: int
    length: Length
    database: ExampleDatabase | None
    reuses_database: bool
    source: MachineSource

    @property
    def max_actions(self) -> int | None:
        """The user's `stateful_step_count`, if there is one."""
        return self.settings.stateful_step_count if self.settings.stateful_step_count != _STEP_COUNT else None

    @property
    def is_default_search(self) -> bool:
        """True if the user has not chosen the length of the search."""
        return self.length.limit < inf

    def has_phase(self, phase: Phase) -> bool:
        """Return True if the settings enable the phase."""
        return phase in self.settings.phases

    def again(self, schedules: int, seconds: float = 0.0) -> str:
        """Return the pytest options that run the first `schedules` schedules again.  They took `seconds` on this machine."""
        depends_on_time = schedules > self.length.least or seconds > self.length.limit / 4
        count = self.options.examples or (schedules if depends_on_time else None)
        profile = f" --killpoint-profile={self.options.profile}" if self.options.profile_given else ""
        return self.options.again or f"--killpoint-seed={self.seed}{f' --killpoint-examples={count}' if count else profile}"


def configure(kind: type[MachineCore], assigned: settings, options: ExploreOptions, source: MachineSource) -> Config:
    """Return the configuration of a test, and warn about each setting that cannot apply to it."""
    own = assigned is not NO_SETTINGS
    chosen = assigned if own else settings()
    name = options.test or f"Test{kind.scenario.__name__}"
    for problem in _inapplicable(kind, chosen, is_function=source.needs_test):
        _warn(f"{name}: {problem}", own=own)

    decorated = get_seed(source.create)
    if options.seed_source == "killpoint":
        seed = options.seed
    elif decorated is not None:
        seed = decorated
    else:
        seed = 0 if chosen.derandomize and options.seed_source == "default" else options.seed
    is_random = options.seed_source == "default" and decorated is None and not chosen.derandomize

    count = _count(kind, chosen, options, own=own)
    default = Length(PROFILES["default"], DEFAULT_MOST, DEFAULT_SECONDS, DEFAULT_LIMIT)
    length = default if count is None else Length(count, count)
    if count is None and options.count_timed_jobs is not None:
        options = replace(options, jobs=options.count_timed_jobs())
    reuses = is_random and Phase.reuse in chosen.phases
    return Config(options, name, chosen, as_seed(seed), length, chosen.database, reuses, source)


def _count(kind: type[MachineCore], chosen: settings, options: ExploreOptions, *, own: bool) -> int | None:
    """Return the number of schedules that the user has asked for, or None for the default, which depends on the time."""
    if options.examples is not None:
        return options.examples
    if own and not options.profile_given and (kind.examples is None or chosen.max_examples != _MAX_EXAMPLES):
        return chosen.max_examples
    if kind.examples is not None:
        return kind.examples
    if options.profile_given or options.profile != "default":
        return None if options.profile == "default" else PROFILES[options.profile]
    return chosen.max_examples if chosen.max_examples != _MAX_EXAMPLES or has_own_profile() else None


def _inapplicable(kind: type[MachineCore], chosen: settings, *, is_function: bool) -> list[str]:
    problems = []
    # Hypothesis's own function enforces a deadline, so its callers set a long one only to be rid of it.
    if chosen.deadline not in (None, _DEADLINE) and not is_function:
        problems.append("the setting `deadline` has no effect on a simulation; limit virtual time with @operation(timeout=...)")
    if Phase.explain in chosen.phases and set(chosen.phases) != set(Phase) and Phase.shrink in chosen.phases and kind.is_stateful():
        problems.append("Phase.explain has no effect, because it would trace the simulator; use killpoint.load(FILE).explain()")
    if not kind.is_stateful():
        if chosen.backend != "hypothesis":
            problems.append("the setting `backend` has no effect, because nemeses draw the schedules; ClusterMachine supports it")
        if has_reproduce_failure(kind):
            problems.append("@reproduce_failure has no effect, because nemeses draw the schedules; use --killpoint-replay=FILE")
    return problems


def _warn(message: str, *, own: bool) -> None:
    if own:
        warnings.warn(message, KillpointWarning, stacklevel=2)
    else:
        warn_without_failing(message)  # a profile is meant for all tests of a project
