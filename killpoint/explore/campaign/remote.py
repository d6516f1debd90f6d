"""Run the tasks of a campaign in a process that shares nothing with its search.

Schedule n depends only on the seed and on n.  So any process can run any task in any order, and can repeat a dead process's task.
All types here can be sent to other processes and machines.
"""

import gc
import sys
from collections.abc import Callable, Sequence
from copy import deepcopy
from functools import cache
from math import inf
from pathlib import Path
from typing import NamedTuple

import msgspec

from ...report.campaigns.stats import Tally
from ...sim.base.user_errors import AuthorError
from ...sim.scenario import Scenario, ScenarioError
from ..catalog import find_scenario, with_faults, with_persistence
from ..support.sources import LoadedSources, ModuleSource
from ..support.time_limits import TimeLimit
from .abandon import abandon_at_sigterm
from .check_timeout import LONGEST, limit_checks, make_check_timer
from .coverage import make_empty_tally
from .loop import NumberedSchedules, freeze_objects
from .profiler import Sampler
from .search_state import SearchState
from .suspicions import Suspicions
from .tasks import Answer, Finished, Task, answer_tasks

__all__ = ["Campaign", "LoadedCode", "Reply", "run_for_parent"]


class Campaign(NamedTuple):
    """The parameters that a worker process needs to run a campaign's schedules.

    `judging` is the time limit of one check in seconds.  The worker's `KILLPOINT_JUDGING` overrides it.  `seconds` is what remains of the
    search's time.  Suspected schedules are saved below `folder` (`suspicions.py`).
    """

    scenario: str
    seed: int
    mutant: str | None = None
    budget: str | None = None
    faults: str | None = None
    judging: float = LONGEST
    nemesis: str | None = None
    persistence: str | None = None
    seconds: float = inf
    folder: str = ".killpoint"

    def open_suspicions(self, scenario: type[Scenario], tell: Callable[[str], None], limit: TimeLimit) -> Suspicions:
        """Return the keeper of the campaign's suspects in this process."""
        owner = ascii((self.scenario, self.seed, self.mutant, self.budget, self.faults, self.nemesis, self.persistence))
        return Suspicions(scenario, self.scenario, Path(self.folder), owner, tell, limit=limit)

    def run(self, state: SearchState, task: Task) -> Finished:
        """Run one schedule in this process."""
        schedules = NumberedSchedules(state.scenario, self.seed, self.mutant, self.budget, self.nemesis, reference=self.scenario)
        record, _ = schedules.run(task.number)
        return Finished(state.count_alone(task.number, record), failing=None if record.failure is None else record)


class LoadedCode(msgspec.Struct):
    """The code of a worker: the digests of the modules that ran and of the scenario's code, and the worker's address under dask."""

    sources: dict[str, ModuleSource] = {}
    code: str = ""
    worker: str = ""


class Reply(NamedTuple):
    """A worker's answer, with its code and its profiler's samples by function."""

    answer: Answer
    loaded: LoadedCode
    samples: dict[str, int]


def run_for_parent(campaign: Campaign, tasks: Sequence[Task]) -> Reply:
    """Run tasks in a dedicated worker process, with a time limit for checks and with profiling.

    Slow checks print nothing here, because the parent reports progress.

    Raises:
        UnknownScenarioError: This process cannot load the scenario.
        AuthorError: A property or a fault raised an exception.
    """
    sampler, loaded = Sampler(), _loaded_sources()
    with limit_checks(make_check_timer(lambda _line: None, campaign.judging), sampler.record_sample):
        code = _code_digest(campaign.scenario, campaign.faults, campaign.mutant)
        loaded.update()  # now, since the files may be edited while the tasks run
        try:
            scenario, empty, suspicions = _prepare(campaign)
            state = SearchState(scenario, deepcopy(empty), campaign.seed, suspicions)
            with abandon_at_sigterm(), freeze_objects():
                answer = answer_tasks(state, lambda task: campaign.run(state, task), tasks)
        except ScenarioError as error:
            raise AuthorError(str(error)) from error  # its message then reaches the parent in full
    if not gc.get_freeze_count():  # later collections then skip the loaded objects
        gc.collect()
        gc.freeze()
    return Reply(answer, LoadedCode(loaded.update(), code), dict(sampler.found))


@cache
def _load_scenario(reference: str, faults: str | None, persistence: str | None = None) -> type[Scenario]:
    return with_persistence(with_faults(find_scenario(reference), faults), persistence)


@cache
def _prepare(campaign: Campaign) -> tuple[type[Scenario], Tally, Suspicions]:
    scenario = _load_scenario(campaign.scenario, campaign.faults, campaign.persistence)
    stream = sys.stderr  # a run redirects it to the hosts
    limit = TimeLimit.by_default(campaign.seconds, scenario)
    suspicions = campaign.open_suspicions(scenario, lambda line: print(line, file=stream, flush=True), limit)
    return scenario, make_empty_tally(scenario, campaign.mutant, campaign.nemesis), suspicions


@cache
def _code_digest(reference: str, faults: str | None, mutant: str | None) -> str:
    return _load_scenario(reference, faults).mutant(mutant)._kp_private_hooks().digest_shared_code()


@cache
def _loaded_sources() -> LoadedSources:
    return LoadedSources()
