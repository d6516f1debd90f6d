"""End the report of a machine as Hypothesis does: with a program to paste, the blob and the notes."""

from collections.abc import Sequence
from contextlib import suppress

import hypothesis

from ....explore.findings.finding import read_shrink_limit
from ....report.cells import is_interactive
from ....sim.base.run_options import UNPROBED
from ....sim.engines.debugging import ignoring_breakpoints
from ....sim.record import Record
from ....sim.session import execute
from ...errors import PropertyFailedError
from ...hypothesis_adapter.examples import collect_notes
from ...hypothesis_adapter.manual_engine import ManualEngine
from ...reports import attach_notes, attach_report
from ..replays.program import Program
from ..replays.source import MachineSource
from ..runs.step_log import WHOLE_MACHINE
from ..search.config import Config
from ..search.failed_run import repeats_failure

__all__ = ["attach_blob", "complete_report"]

__tracebackhide__ = True  # pytest shows the user's frames only

_LONGEST_PROGRAM = 80
"""The most lines of a program in a report that is not verbose."""

_LONGEST_UNSHRUNK = 12
"""The same if shrinking is off, so that most calls have nothing to do with the failure."""


def complete_report(failed: PropertyFailedError, config: Config) -> BaseException:
    """Complete a report.  Return the user's own exception, if a rule or an invariant has failed.  Cost: one or two runs."""
    source, record = config.source, failed.record
    if record is None or record.failure is None or not source.kind.is_stateful():
        return failed
    lines, notes = _replay(record, source)
    if len(lines) > (_LONGEST_PROGRAM if read_shrink_limit() else _LONGEST_UNSHRUNK) and not config.options.verbose:
        remedy = "run the test again with KILLPOINT_VERBOSE=1" if is_interactive() else "replay the file with pytest -v"
        lines = [f"# {len(lines):,} lines: {remedy}"]
    attach_notes(failed, lines, "Program:")
    attach_blob(failed, config)
    if record.schedule.machine is not None:
        attach_notes(failed, notes)
    elif source.first_failure is not None:
        _, notes = _replay(source.first_failure, source)
        attach_notes(failed, notes, "Notes of the run before shrinking:")
    # If a flaky check has passed now, the exception of an earlier run remains.
    return attach_report(source.errors.get(record.failure.signature), failed, config.options)


def attach_blob(failed: PropertyFailedError, config: Config) -> None:
    """Add the decorator that repeats Hypothesis's example, if `print_blob` is set.  A replayed or numbered schedule has none."""
    blob, config.source.blob = config.source.blob, ""
    if config.settings.print_blob and blob:
        decorator = f"@reproduce_failure({hypothesis.__version__!r}, {blob.encode()!r})"
        failed.args = (f"{failed}\nTo repeat the run before shrinking, decorate the machine or its factory:\n    {decorator}",)


def _replay(record: Record, source: MachineSource) -> tuple[Sequence[str], Sequence[str]]:
    """Return the program and the notes of a run, or nothing if the machine does not repeat its failure."""
    assert record.failure is not None
    schedule = record.schedule.replace(machine=record.schedule.machine or source.register(WHOLE_MACHINE))
    program = Program(source.kind)
    # An error of the replay must not hide the failure.
    with suppress(Exception), ignoring_breakpoints(), collect_notes() as notes, source.prepare_run(ManualEngine(), program):
        if repeats_failure(execute(schedule, source.kind.scenario, UNPROBED), record):
            return program.list_lines(schedule), notes
    return (), ()
