"""Turn a failing run into the exception that fails a test, saving its schedule on the way."""

from __future__ import annotations

import shlex
from binascii import crc32
from pathlib import Path
from typing import TYPE_CHECKING

from hypothesis import Phase

from ..explore.annotated_run import add_contacted_hosts
from ..explore.explain.crashes import explain_crashes
from ..explore.explain.races import explain_races
from ..explore.explain.shared_state import explain_shared_state
from ..explore.explain.statements import explain_statements
from ..explore.ext4_check import ext4_lines
from ..explore.finding import compare_with_ext4, file_name, format_saved_notice, save, shrink_and_save
from ..explore.graph_confirm import confirm_on_graph, graph_lines
from ..explore.shrink.shrinker import Shrinker
from ..report.crash_report import crash_report_lines
from ..report.formatting import format_count
from ..report.races import race_report_lines
from ..report.shared_state import shared_cause_lines
from ..report.statements import statement_report_lines
from ..report.text import conditions_text, failing_lines, output_lines, run_lines, schedule_lines
from ..sim.record import Record
from .config import Config
from .errors import PropertyFailedError
from .scripts import save_script
from .stateful import STEPS, StepsFailure

if TYPE_CHECKING:
    from .machine import BaseMachine

__all__ = ["report_run", "report_steps", "shrink_and_report"]


def shrink_and_report(kind: type[BaseMachine], config: Config, record: Record, again: str = "", *, tried: int = 0) -> PropertyFailedError:
    """Shrink a failing run, unless the settings forbid that, and save it.

    `again` holds the options that found it, and `tried` is the number of schedules up to and including this one.
    """
    options = config.options
    if not config.has_phase(Phase.shrink):
        path = save(record, kind.scenario, options.folder, config.name)
        return report_run(kind, config, record, path, "Not shrunk, because the settings leave out Phase.shrink", again, tried=tried)
    shrinker = Shrinker(kind.scenario, record)
    finding = shrink_and_save(
        kind.scenario, shrinker, folder=options.folder, name=config.name, saved=lambda path: options.tell(format_saved_notice(path, record))
    )
    lines = [*finding.summary_lines(), *output_lines(finding.record), *_commands(config, finding.path, again, tried)]
    return PropertyFailedError(lines, finding.path, options.replay_command(finding.path), kind.scenario, finding.record)


def report_run(
    kind: type[BaseMachine], config: Config, record: Record, path: Path, heading: str, again: str = "", *, tried: int = 0
) -> PropertyFailedError:
    """Describe a failing run that is saved in `path`."""
    lines = [*failing_lines(record), f"{heading}: {path}; {conditions_text(record, seed=False)}:"]
    lines += [*run_lines(add_contacted_hosts(record, kind.scenario)), *_explain(record, kind)]
    lines += [*output_lines(record), *_commands(config, path, again, tried)]
    return PropertyFailedError(lines, path, config.options.replay_command(path), kind.scenario, record)


def report_steps(
    kind: type[BaseMachine], config: Config, failure: StepsFailure, again: str = "", path: Path | None = None, *, tried: int = 0
) -> BaseException:
    """Describe an example that Hypothesis has shrunk, and save it unless it came from `path`.

    A user's own exception keeps its type and traceback.  The schedule and the commands become a note on it.
    """
    error, run = failure.error, failure.run
    if path is None:
        name = file_name(config.name, run.digest if isinstance(run, Record) else f"{crc32(failure.steps.encode()):08x}")
        path = config.options.folder / name
        save_script(path, run, kind.scenario, {STEPS: failure.steps} if failure.steps else {})
    replay = config.options.replay_command(path)
    schedule, ending = [], _commands(config, path, again, tried)
    if isinstance(run, Record):
        schedule = [f"Schedule ({conditions_text(run, seed=False)}):", *run_lines(add_contacted_hosts(run, kind.scenario))]
        ending = [*output_lines(run), *ending]
    elif run.actions:
        schedule = ["Schedule:", *schedule_lines(run)]
    if isinstance(error, PropertyFailedError) and isinstance(run, Record):
        schedule += graph_lines(confirm_on_graph(run, kind.scenario)) + _explain(run, kind)
        lines = [*failing_lines(run), *getattr(error, "__notes__", ()), *schedule, *ending]
        return PropertyFailedError(lines, path, replay, kind.scenario, run)
    error.add_note("\n".join([*schedule, *ending]))
    config.options.notes.update(schedule=str(path), replay=replay)
    return error


def _explain(record: Record, kind: type[BaseMachine]) -> list[str]:
    tables = statement_report_lines(explain_statements(record, kind.scenario)) + race_report_lines(explain_races(record, kind.scenario))
    crashes = crash_report_lines(explain_crashes(record, kind.scenario)) + ext4_lines(compare_with_ext4(record, kind.scenario))
    return tables + crashes + shared_cause_lines(explain_shared_state(record, kind.scenario))


def _commands(config: Config, path: Path, again: str, tried: int) -> list[str]:
    options = config.options
    look = f"killpoint replay {shlex.quote(str(options.portable(path)))} --html run.html"
    lines = [f"Replay:   {options.replay_command(path)}", f"Look:     {look}"]
    if tried:
        lines.insert(0, f"Tried:    {format_count(tried, 'schedule')}")
    if again:
        lines.append(f"Seed:     {again}")
    return lines
