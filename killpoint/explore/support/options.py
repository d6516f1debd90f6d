"""The options of the test that is running.

The pytest plugin sets them, and machines and clusters read them.
"""

import shlex
import sys
from binascii import crc32
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

from ...report.commands import format_replay

__all__ = ["DEFAULT_LIMIT", "DEFAULT_MOST", "DEFAULT_SECONDS", "PROFILES", "ExploreOptions", "as_seed", "current", "use"]

PROFILES = {"quick": 25, "default": 150, "nightly": 5000}
"""Schedules per test."""

DEFAULT_MOST, DEFAULT_SECONDS = 1000, 30.0
"""Under the default profile, a test continues to this many schedules or seconds.  `time_limits.py` says which seconds count."""

DEFAULT_LIMIT = 60.0
"""Under the default profile, a test stops after this many seconds, even short of its minimum of schedules."""


@dataclass(frozen=True)
class ExploreOptions:
    """How one test explores, and the notes that it leaves for the plugin.

    Attributes:
        profile: A key of `PROFILES`.  It beats Hypothesis's settings if `profile_given`.
        examples: The number of schedules, whatever else is set.
        seed: Decides all schedules.  `seed_source` says whether `--killpoint-seed`, `--hypothesis-seed` or neither gave it.
        again: Replaces the options that a failure names for repeating the test.
        replay: Run this schedule and nothing else.
        corpus: A folder of schedules to run first.
        test: The test's name.  It is empty outside of pytest.
        node: The pytest argument that selects the test.  It is empty outside of pytest.
        folder: Where failures are saved.
        determinism: The number of schedules to compare between two processes.
        tell: Prints a line while the test is still running.
        announce: Replaces `tell` for a line that must be seen at once, if `tell` only collects its lines.
        statistics: Leave Hypothesis's statistics in the notes.
        absolute: Name files by their absolute paths in commands.
        clusters: If a list, each new `Cluster` adds itself, so that the plugin can finish it.
        strict: Fail on every doubt that is not waived, except advice.
        verbose: Report a failure in full.
        take_machine: Gets the source of a state machine, whose search then does not run.
        jobs: The number of processes that run a machine's schedules.
        count_timed_jobs: Returns the `jobs` of a search with a time limit.  It is None if the user has chosen a number.
        fixtures: The names of the test's fixtures.
        has_terminal: `tell` writes to a terminal, so a long search shows its progress.
        extend_timeout: Makes room for a default search in the limit of pytest-timeout.
        passed_nearby: The number of nearby timings of each saved run that have passed, in earlier tests with the same set-up.
    """

    profile: str = "default"
    examples: int | None = None
    seed: int = 0
    again: str = ""
    replay: Path | None = None
    corpus: Path | None = None
    test: str = ""
    node: str = ""
    folder: Path = Path(".killpoint")
    determinism: int = 0
    notes: dict[str, str] = field(default_factory=dict)
    tell: Callable[[str], None] = lambda _line: None
    profile_given: bool = False
    seed_source: Literal["killpoint", "hypothesis", "default"] = "killpoint"
    nemesis: str | None = None
    require_sometimes: bool = False
    fail_on_unknown: bool = False
    statistics: bool = False
    absolute: bool = False
    clusters: list[Any] | None = None
    strict: bool = False
    verbose: bool = False
    take_machine: Callable[[Any], None] | None = None
    jobs: int = 1
    count_timed_jobs: Callable[[], int] | None = None
    fixtures: tuple[str, ...] = ()
    has_terminal: bool = False
    extend_timeout: Callable[[], None] = lambda: None
    passed_nearby: dict[object, int] | None = None
    announce: Callable[[str], None] | None = None

    @property
    def schedules(self) -> int:
        """The minimum number of schedules to run, unless Hypothesis's settings specify a number."""
        return self.examples if self.examples is not None else PROFILES[self.profile]

    def add_note(self, key: str, sentence: str) -> None:
        """Append a sentence to a note, unless the note already has it."""
        if sentence not in self.notes.get(key, ""):
            self.notes[key] = f"{self.notes.get(key, '')} {sentence}".lstrip()

    def note_one_job(self, reason: str) -> None:
        """Note why the test does not use its jobs."""
        if self.jobs > 1:
            self.notes["jobs"] = f"used one job, because {reason}"

    def portable(self, path: Path) -> Path:
        """Return the path to print in a command: absolute if `absolute` is set, and otherwise unchanged."""
        return path.absolute() if self.absolute else path

    def replay_command(self, path: Path) -> str:
        """Return the command that replays a schedule with this test."""
        file = self.portable(path)
        return f"pytest {shlex.quote(self.node)} --killpoint-replay={shlex.quote(str(file))}" if self.node else format_replay(file)


def as_seed(value: object) -> int:
    """Turn one of Hypothesis's seeds, which may be any hashable value, into an integer of 64 bits."""
    if isinstance(value, int):
        return value if -(2**63) <= value < 2**63 else value % 2**63
    return crc32(repr(value).encode())


_stack: list[ExploreOptions] = []


def current() -> ExploreOptions:
    """Return the options of the test that is running, or the defaults outside of pytest."""
    if _stack:
        return _stack[-1]
    running = getattr(sys.modules.get("_killpoint_pytest"), "running", None)  # the test may have begun before this module was imported
    return ExploreOptions(**running[-1]) if running else ExploreOptions(seed_source="default")


@contextmanager
def use(options: ExploreOptions) -> Iterator[None]:
    """Make `options` the current ones inside the block."""
    _stack.append(options)
    try:
        yield
    finally:
        _stack.pop()
