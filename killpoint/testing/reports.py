"""Turn a failing run into the exception that fails a test, saving its schedule on the way."""

from __future__ import annotations

import shlex
from binascii import crc32
from pathlib import Path
from typing import TYPE_CHECKING

from hypothesis import Phase

from ..explore.annotated_run import add_contacted_hosts
from ..explore.explain.crashes import explain_crashes
from ..explore.ext4_check import ext4_lines
from ..explore.finding import being_shrunk, compare_with_ext4, file_name, found, save
from ..explore.graph_confirm import confirm_on_graph, graph_lines
from ..explore.shrink.shrinker import Shrinker
from ..report.crash_report import crash_report_lines
from ..report.text import conditions_text, failing_lines, run_lines, schedule_lines
from ..sim.record import Record
from .config import Config
from .errors import PropertyFailedError
from .scripts import save_script
from .stateful import STEPS, StepsFailure

if TYPE_CHECKING:
    from .machine import BaseMachine

__all__ = ["report_run", "report_steps", "shrink_and_report"]


def shrink_and_report(kind: type[BaseMachine], config: Config, record: Record, again: str = "") -> PropertyFailedError:
    """Shrink a failing run, unless the settings forbid that, and save it.  `again` holds the options that found it."""
    options = config.options
    if not config.has_phase(Phase.shrink):
        path = save(record, kind.scenario, options.folder, config.name)
        return report_run(kind, config, record, path, "Not shrunk, because the settings leave out Phase.shrink", again)
    shrinker = Shrinker(kind.scenario, record)
    finding = found(kind.scenario, shrinker, folder=options.folder, name=config.name, saved=lambda path: options.tell(being_shrunk(path)))
    lines = [*finding.summary_lines(), *_commands(config, finding.path, again)]
    return PropertyFailedError(lines, finding.path, options.replay_command(finding.path), kind.scenario, finding.record)


def report_run(kind: type[BaseMachine], config: Config, record: Record, path: Path, heading: str, again: str = "") -> PropertyFailedError:
    """Describe a failing run that is saved in `path`."""
    lines = [*failing_lines(record), f"{heading}: {path}; {conditions_text(record, seed=False)}:"]
    lines += [*run_lines(add_contacted_hosts(record, kind.scenario)), *_disk_lines(record, kind)]
    lines += _commands(config, path, again)
    return PropertyFailedError(lines, path, config.options.replay_command(path), kind.scenario, record)


def report_steps(
    kind: type[BaseMachine], config: Config, failure: StepsFailure, again: str = "", path: Path | None = None
) -> BaseException:
    """Describe an example that Hypothesis has shrunk, and save it unless it came from `path`.

    A user's own exception keeps its type and traceback.  The schedule and the commands become a note on it.
    """
    error, run = failure.error, failure.run
    violated = isinstance(error, PropertyFailedError) and isinstance(run, Record)
    if path is None:
        name = file_name(config.name, run.digest if isinstance(run, Record) else f"{crc32(failure.steps.encode()):08x}")
        path = config.options.folder / name
        save_script(path, run, kind.scenario, {STEPS: failure.steps} if failure.steps else {})
    replay = config.options.replay_command(path)
    if isinstance(run, Record):
        schedule = [f"Schedule ({conditions_text(run, seed=False)}):", *run_lines(add_contacted_hosts(run, kind.scenario))]
    else:
        schedule = ["Schedule:", *schedule_lines(run)] if run.actions else []
    if violated and isinstance(run, Record):
        schedule += graph_lines(confirm_on_graph(run, kind.scenario)) + _disk_lines(run, kind)
        lines = [*failing_lines(run), *getattr(error, "__notes__", ()), *schedule, *_commands(config, path, again)]
        return PropertyFailedError(lines, path, replay, kind.scenario, run)
    error.add_note("\n".join([*schedule, *_commands(config, path, again)]))
    config.options.notes.update(schedule=str(path), replay=replay)
    return error


def _disk_lines(record: Record, kind: type[BaseMachine]) -> list[str]:
    return crash_report_lines(explain_crashes(record, kind.scenario)) + ext4_lines(compare_with_ext4(record, kind.scenario))


def _commands(config: Config, path: Path, again: str) -> list[str]:
    options = config.options
    look = f"killpoint replay {shlex.quote(str(options.portable(path)))} --html run.html"
    return [f"Replay:   {options.replay_command(path)}", f"Look:     {look}", *([f"Seed:     {again}"] if again else [])]
