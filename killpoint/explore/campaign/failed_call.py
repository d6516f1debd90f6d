"""Save a schedule that shows one call of an operation that never succeeded, so that the user can replay it."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from ...properties._support.atomic_write import write_atomically
from ...report.campaigns.stats import Tally
from ...report.commands import format_look
from ...report.handled import label_call_error
from ...sim.base.user_errors import AuthorError
from ...sim.codec import ScheduleError
from ...sim.scenario import Scenario, ScenarioError
from ...sim.schedule import Call, Noise, Schedule
from ...sim.session import run
from ..storage.schedule_files import encode_run, sanitize_name
from ..storage.secret_check import SecretError, refuse_secrets

__all__ = ["save_failed_call"]

SCHEDULES = 4
"""The number of schedules that are looked at.  Each costs up to two runs."""

_CODES = ("nothing-ok", "write-never-ok", "need-unmet")
"""The doubts that a failed call can explain."""


def save_failed_call(scenario: type[Scenario], reference: str, tally: Tally, draw: Callable[[int], Schedule], folder: Path) -> list[str]:
    """Save a call with the most frequent message, if the search tested nothing.  Return the line with its command, or no line.

    `draw` returns the search's schedule with a number.  The file is in a subfolder of `folder`, because it is not a failure to replay.
    """
    if tally.has_failed or not tally.call_errors or not any(doubt.code in _CODES for doubt in tally.doubts):
        return []
    counts = {(function, label): times for function, labels in tally.call_errors.items() for label, times in labels.items()}
    function, label = max(counts, key=counts.__getitem__)
    best = None
    with suppress(AuthorError, ScenarioError):  # a state machine's scenario may be unable to draw schedules
        for schedule in _list_candidates(function, draw):
            record = run(schedule.replace(scenario=reference), scenario)
            labels = [label_call_error(each) for each in record.history.operations if each.function == function and each.error]
            if label in labels:
                best = record
                break
            if labels and best is None:
                best = record
    if best is None:
        return []
    path = folder / "calls" / f"{sanitize_name(f'{scenario.label()}-{function}')[:100]}.json"
    try:
        refuse_secrets(best)
        write_atomically(path, [encode_run(best, scenario).encode()])
    except (SecretError, ScheduleError) as error:
        return [f"A call is not saved: {error}"]
    except OSError as error:
        return [f"A call cannot be saved in {path}: {error.strerror}"]
    return [f"To see one call: {format_look(path, '--all')}"]


def _list_candidates(function: str, draw: Callable[[int], Schedule]) -> Iterator[Schedule]:
    """Yield each schedule with only its last call of `function`, and then each whole one.  A final operation needs no action."""
    schedules = [draw(number) for number in range(SCHEDULES)]
    for schedule in schedules:
        calls = [action for action in schedule.actions if isinstance(action, Call) and action.operation == function]
        yield schedule.replace(actions=tuple(calls[-1:]), noise=Noise(), overrides=())
    yield from schedules
