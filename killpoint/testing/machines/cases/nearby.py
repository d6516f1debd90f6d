"""Try the nearby timings of a fixed failure with all the jobs of a test."""

from collections.abc import Callable
from math import inf
from pathlib import Path
from typing import Any

from ....explore.campaign.driver import Search, Source
from ....explore.campaign.runner import Runner
from ....explore.campaign.search_state import SearchState
from ....explore.campaign.tasks import Declined, Finished, Task
from ....explore.findings.nearby import list_nearby
from ....explore.findings.regressions import NearbyResult
from ....explore.support.limits import Length, Limits, Reason
from ....explore.support.time_limits import TimeLimit
from ....report.campaigns.stats import Tally
from ....sim.record import Record
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ...cluster import find_reference
from ...doubts import note_doubts, open_suspicions
from ...jobs.fork_runner import make_unrepeated_error, open_fork_runner
from ..search.config import Config

__all__ = ["run_nearby"]

__tracebackhide__ = True  # pytest shows the user's frames only


class _Timings(Source):
    def __init__(self, config: Config, state: SearchState, run: Callable[[int], Record]) -> None:
        self._config = config
        self._state = state
        self._run = run

    def run(self, task: Task) -> Finished:
        record = self._run(task.number)
        return Finished(Tally(), failing=None if record.failure is None else record)

    def open_runner(self, limits: Limits) -> Runner[Any] | Declined:  # noqa: ARG002
        return open_fork_runner(self._config.options, self._config.source.roots, self._state, self.run)

    def decline(self, reason: str) -> None:
        self._config.options.note_one_job(reason)


def run_nearby(config: Config, execute: Callable[[Schedule], Record], record: Record, scenario: type[Scenario]) -> NearbyResult:
    """Run the nearby timings of a passing run, up to the first that fails."""
    timings = list(list_nearby(record, scenario))
    reference = find_reference(config.source.kind.scenario, Path.cwd())
    suspicions = open_suspicions(config.options, scenario, reference, f"{config.name} {record.digest}", limit=TimeLimit(inf))
    state, limits = SearchState(scenario, Tally(), config.seed, suspicions), Limits(Length(most=len(timings)))
    search = Search(_Timings(config, state, lambda number: execute(timings[number][1])), state, limits)
    try:
        failing = search.run()
    except KeyboardInterrupt:
        note_doubts(config.options, suspicions.close(is_interrupted=True))
        raise
    if limits.reason is Reason.NOT_REPEATED:
        raise make_unrepeated_error(state, f"nearby timing {search.current + 1}")
    suspicions.close(has_failed=failing is not None)
    if failing is None:
        return NearbyResult(len(timings))
    return NearbyResult(search.current + 1, timings[search.current][0], failing)
