"""Report an example of a state machine that Hypothesis has shrunk."""

from __future__ import annotations

from binascii import crc32
from pathlib import Path

from ..explore.campaign.loop import pin_failure
from ..explore.explain.failure import explain_failure
from ..explore.schedule_files import file_name
from ..report.text import conditions_text, failing_lines, schedule_lines
from ..sim.record import Record
from .errors import PropertyFailedError
from .reports import Reporter
from .scripts import save_script
from .stateful import STEPS, StepsFailure

__all__ = ["report_steps"]


def report_steps(reporter: Reporter, failure: StepsFailure, path: Path | None = None) -> BaseException:
    """Describe a failing example, and save it unless it came from `path`.

    A user's own exception keeps its type and traceback.  The schedule and the commands become a note on it.
    """
    error, run, options = failure.error, failure.run, reporter.options
    if isinstance(run, Record):
        run = pin_failure(run, reporter.scenario)
    if path is None:
        path = options.folder / file_name(reporter.name, run.digest if isinstance(run, Record) else f"{crc32(failure.steps.encode()):08x}")
        save_script(path, run, reporter.scenario, {STEPS: failure.steps} if failure.steps else {})
    lines = []
    if isinstance(run, Record):
        lines = explain_failure(run, reporter.scenario).lines(f"Schedule ({conditions_text(run, seed=False)})", evidence=False)
        if isinstance(error, PropertyFailedError):
            return reporter.make_error([*failing_lines(run), *getattr(error, "__notes__", ()), *lines], path, run)
    elif run.actions:
        lines = ["Schedule:", *schedule_lines(run)]
    error.add_note("\n".join([*lines, *reporter.list_commands(path)]))
    options.notes.update(schedule=str(path), replay=options.replay_command(path))
    return error
