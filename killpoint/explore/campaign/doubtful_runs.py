"""Find the doubts that one run shows: in a search, to keep the first such run, and in its replay, to repeat them."""

from collections.abc import Iterator, Mapping
from functools import partial

from msgspec.structs import replace

from ...report.campaigns.counts import FIRST_RUNS, Counts, FirstRun
from ...report.campaigns.doubts import find_call_doubts, find_event_doubts
from ...report.run_secrets import note_run_secrets
from ...sim.base.doubts import Doubt, list_waived
from ...sim.codec import Filed
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.session import run
from ..storage.doubt_files import DOUBT, encode_doubtful_run
from ..support.catch_up import repeat_with_catch_up
from .coverage import make_empty_tally
lazy from ..marked.gaps import find_run_gaps

__all__ = ["find_first_runs", "repeat_doubts", "repeat_saved_doubts"]


def find_first_runs(
    record: Record, alone: Counts, scenario: type[Scenario], position: tuple[int, int], known: Mapping[str, FirstRun]
) -> dict[str, FirstRun]:
    """Return an entry for each doubt of a run that is new, or graver than the `known` one.  `alone` has the counts of only this run."""
    found: dict[str, FirstRun] = {}
    if record.failure is not None or len(known) >= FIRST_RUNS:  # a failure has its own file
        return found
    for doubt in (*_find_events(record, alone, scenario), *find_call_doubts(alone)):
        first = FirstRun(position, doubt)
        if doubt.key in known and known[doubt.key].rank <= first.rank:
            continue
        try:
            first.schedule = encode_doubtful_run(record, scenario, doubt)
        except (TypeError, ValueError, OSError, RecursionError) as error:  # a rule may pass any object, and its test must still pass
            first.problem = str(error)
        found[doubt.key] = first
    return found


def repeat_doubts(filed: Filed, record: Record, scenario: type[Scenario]) -> list[Doubt]:
    """Return the open doubts of a replay without a failure.  Cost: two more runs for a file of `short-calm`."""
    if record.failure is not None:
        return []
    kind, schedule = filed.made_by.get(DOUBT), record.schedule
    if kind == "short-calm" and schedule.catch_up:  # this doubt compares two runs
        with ignoring_breakpoints():
            hurried = run(schedule.replace(catch_up=False), scenario)
            record = replace(record, doubts=repeat_with_catch_up(hurried, partial(run, scenario=scenario), is_long=True).doubts)
    alone = make_empty_tally(scenario, schedule.mutant) if kind in ("host-exited", "operation-never-ok") else Counts()
    alone.add(record)
    note_run_secrets(record)
    doubts = list(_find_events(record, alone, scenario))
    doubts += [doubt for doubt in find_call_doubts(alone) if doubt.kind == kind]  # in other files, unsuccessful calls are usual
    waived = list_waived(scenario.mutant(schedule.mutant).waive)
    return [doubt for doubt in doubts if not doubt.is_waived(waived)]


def repeat_saved_doubts(filed: Filed, record: Record, scenario: type[Scenario]) -> list[Doubt]:
    """Return only the doubts for which a file was saved.  They may fail a test, so the file of a fixed failure has none."""
    if DOUBT not in filed.made_by:
        return []
    return [doubt for doubt in repeat_doubts(filed, record, scenario) if doubt.kind == filed.made_by[DOUBT]]


def _find_events(record: Record, alone: Counts, scenario: type[Scenario]) -> Iterator[Doubt]:
    yield from find_event_doubts(alone)
    if ".py::" not in record.schedule.scenario:
        return
    yield from find_run_gaps(record, scenario)
