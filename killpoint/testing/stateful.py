"""Run a machine that has rules or invariants of its own through Hypothesis's engine.

The engine cannot stop on a time limit, so it runs in batches whose sizes do not depend on the time.  A seed therefore always gives the same
examples in the same order.
"""

from __future__ import annotations

import os
import re
from binascii import crc32
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

import hypothesis
from hypothesis import HealthCheck, Phase, settings
from hypothesis.core import decode_failure, encode_failure
from hypothesis.errors import DidNotReproduce
from hypothesis.internal.conjecture import engine
from hypothesis.reporting import current_reporter, with_reporter
from hypothesis.stateful import run_state_machine_as_test
from hypothesis.statistics import collector

from ..explore.finding import limit
from ..sim.noise import keyed_integer
from ..sim.record import Record
from ..sim.schedule import Schedule
from .config import Config
from .errors import is_failure
from .progress import Progress

if TYPE_CHECKING:
    from .machine import BaseMachine

__all__ = ["STEPS", "MachineRun", "StepsFailure", "UnshrunkFailure", "explore_stateful", "replay_steps"]

__tracebackhide__ = True  # pytest shows the user's frames only

STEPS = "hypothesis steps"
"""The note in a schedule file that holds Hypothesis's version, a checksum of the rules, and the encoded failing steps."""

BATCH = 9
"""From its tenth example on, Hypothesis mutates earlier ones.  About one in six of those repeats a run, and runs are expensive."""

TARGETED_BATCH = 100
"""`hypothesis.target` works by mutation, so a machine that calls it gets larger batches."""

_BLOB = re.compile(r"@reproduce_failure\('([^']+)', b'([^']+)'\)")


class UnshrunkFailure(BaseException):
    """Stops Hypothesis at a violation that Killpoint's own shrinker is going to shrink."""

    def __init__(self, record: Record) -> None:
        super().__init__()
        self.record = record


@dataclass
class MachineRun:
    """The link between a test and the machine instances that Hypothesis creates for it."""

    progress: Progress | None = None
    """Counts the runs until the first failure.  Runs that only shrink are not counted."""
    batch: int = 0
    failing: Record | Schedule | None = None
    """The latest failing run.  Hypothesis runs its smallest example last."""
    shrinks_itself: bool = False
    """True if Killpoint's shrinker takes over when a property fails."""


@dataclass(frozen=True)
class StepsFailure:
    """The smallest failing example: its exception, its run, and the note from which Hypothesis can repeat its steps."""

    error: BaseException
    run: Record | Schedule
    steps: str


def explore_stateful(kind: type[BaseMachine], progress: Progress) -> StepsFailure | Record | None:
    """Run examples until the configuration is satisfied.  Return the shrunk failure, a failing run to shrink, or None."""
    config = progress.config
    state = MachineRun(progress, shrinks_itself=kind.shrinks_schedules)
    while not config.is_enough(progress.tally.schedules, progress.seconds):
        done = progress.tally.schedules
        size = min(TARGETED_BATCH if progress.statistics.get("targets") else BATCH, config.most - done)
        progress.batch_end = done + size
        skipped = {Phase.explain} | (set() if config.reuses_database and not state.batch else {Phase.reuse})
        chosen = _settings(config, skipped | (set() if limit() else {Phase.shrink}), max_examples=size, database=config.database)
        seed = keyed_integer(config.seed, "batch", state.batch)
        try:
            with collector.with_value(progress.add_statistics), _shrinking_limit():  # type: ignore[arg-type, unused-ignore]
                failure = _run(kind, state, chosen, _hypothesis_internal_use_seed=seed)
        except UnshrunkFailure as stop:
            return stop.record
        if failure is not None:
            return failure
        if progress.tally.schedules == done:  # Hypothesis has tried everything, or may not generate
            break
        state.batch += 1
    return None


def replay_steps(kind: type[BaseMachine], config: Config, steps: str) -> StepsFailure | str | None:
    """Repeat saved steps.  Return their failure, None if they pass, or the reason why they cannot be repeated."""
    version, rules, blob = [*steps.split(" "), "", ""][:3]
    if version != hypothesis.__version__:
        return f"they were saved with Hypothesis {version}, and this is {hypothesis.__version__}"
    if rules != _signature(kind):
        return "the machine's rules have changed"
    state = MachineRun()
    printed: list[str] = []
    try:
        # The saved choices end at the failing step.  If that passes now, one more choice tells Hypothesis to end the example.
        choices = encode_failure([*decode_failure(blob.encode()), True])
        with with_reporter(lambda line: printed.append(str(line))):  # here Hypothesis prints the steps instead of noting them
            failure = _run(kind, state, _settings(config, set()), _hypothesis_internal_use_reproduce_failure=(version, choices))
    except DidNotReproduce as error:
        return None if "completed successfully" in str(error) else "the rules now draw other arguments"
    except hypothesis.errors.InvalidArgument as error:
        return f"Hypothesis cannot read them: {error}"
    if failure is None:
        return None
    failure.error.add_note("\n".join(printed))
    return StepsFailure(failure.error, failure.run, steps)


def _signature(kind: type[BaseMachine]) -> str:
    """Return a checksum of the rules' names and arguments.  Saved choices select rules by position, so they need the same ones."""
    setup = kind.setup_state()
    rules = sorted((each.function.__name__, sorted(each.arguments)) for each in (*setup.rules, *setup.initializers))
    return f"{crc32(repr(rules).encode()):08x}"


def _settings(config: Config, skipped: set[Phase], **more: object) -> settings:
    return settings(
        config.settings,
        phases=[phase for phase in config.settings.phases if phase not in skipped],
        derandomize=False,  # the seed is already fixed in that case
        deadline=None,
        report_multiple_bugs=False,
        print_blob=True,
        suppress_health_check=list(HealthCheck),
        **more,  # type: ignore[arg-type]
    )


def _run(kind: type[BaseMachine], state: MachineRun, chosen: settings, **marks: object) -> StepsFailure | None:
    """Run one batch.  `marks` are the attributes through which `@seed` and `@reproduce_failure` talk to Hypothesis."""
    before = {name: getattr(kind, name, None) for name in marks}
    for name, value in (*marks.items(), ("_machine_run", state)):
        setattr(kind, name, value)
    try:
        run_state_machine_as_test(kind, settings=chosen)
    except BaseException as error:
        if state.failing is None or not is_failure(error):
            raise
        return StepsFailure(error, state.failing, _take_steps(kind, error))
    finally:
        for name, value in (*before.items(), ("_machine_run", None)):
            setattr(kind, name, value)
    return None


def _take_steps(kind: type[BaseMachine], error: BaseException) -> str:
    """Remove Hypothesis's advice on `@reproduce_failure` from the notes, since the Replay line replaces it.  Return its encoded steps."""
    notes = getattr(error, "__notes__", [])
    for note in notes:
        if found := _BLOB.search(note):
            notes.remove(note)
            return f"{found[1]} {_signature(kind)} {found[2]}"
    return ""


@contextmanager
def _shrinking_limit() -> Iterator[None]:
    """Apply `KILLPOINT_SHRINKING` to Hypothesis's shrinker if it is set."""
    if not os.environ.get("KILLPOINT_SHRINKING"):
        yield
        return
    usual, report = engine.MAX_SHRINKING_SECONDS, current_reporter()
    engine.MAX_SHRINKING_SECONDS = limit()  # type: ignore[assignment, unused-ignore]
    stopped = f"Shrinking stopped after {limit():g} s, the limit in KILLPOINT_SHRINKING."
    try:
        with with_reporter(lambda line: report(stopped if "more than five minutes" in str(line) else line)):
            yield
    finally:
        engine.MAX_SHRINKING_SECONDS = usual
