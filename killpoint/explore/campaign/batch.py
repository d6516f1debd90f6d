"""Batches: ranges of a campaign's schedules that one process runs, and their results.

Schedule n depends only on the seed and on n.  So any process can run any batch in any order, and can repeat the batch of a process that
died.  All types here can be sent to other processes and machines.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable, Iterator
from copy import deepcopy
from functools import cache, partial
from math import inf
from pathlib import Path
from typing import NamedTuple

import msgspec

from ...properties._secrets.masking import mask
from ...properties._support.interruption import check_watcher
from ...report.campaigns.stats import Tally
from ...sim.base.user_errors import AuthorError
from ...sim.codec import ScheduleError
from ...sim.record import Record
from ...sim.scenario import Scenario, ScenarioError
from ..catalog import find_scenario, with_faults, with_persistence
from ..storage.schedule_files import encode_run
from ..storage.unfinished_runs import UnfinishedRun, find_unfinished
from ..support.sources import LoadedSources, ModuleSource
from ..support.time_limits import TimeLimit
from .abandon import RunAbandoned, abandon_at_sigterm
from .check_timeout import LONGEST, make_check_timer, monitor_checks
from .coverage import make_empty_tally
from .loop import search
from .profiler import Sampler
from .sampling_timer import sample_main_thread
from .search_state import SearchState
from .suspicions import Suspect, Suspicions

__all__ = ["Batch", "Campaign", "CampaignFailure", "run_batch", "run_for_parent"]


class Campaign(NamedTuple):
    """The parameters that a worker process needs to run a campaign's schedules.

    `judging` is the time limit of one check in seconds.  The worker's `KILLPOINT_JUDGING` overrides it.  `seconds` is what remains of the
    search's time.  If it is finite, costly schedules are left to the parent (`deferral.py`).  With a `folder`, suspected ones are saved there
    (`suspicions.py`), and `is_last` marks their last turn.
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
    folder: str | None = None
    is_last: bool = False

    def open_suspicions(self, scenario: type[Scenario], tell: Callable[[str], None], limit: TimeLimit) -> Suspicions:
        """Return the keeper of the campaign's suspects in this process."""
        owner = ascii((self.scenario, self.seed, self.mutant, self.budget, self.faults, self.nemesis, self.persistence))
        return Suspicions(scenario, self.scenario, Path(self.folder or "."), owner, tell, limit=limit)


class CampaignFailure(msgspec.Struct, frozen=True):
    """A failure in a campaign.  `schedule` is the content of the file that replays it, or "" if no file can hold its values.

    `stops` is as in `Suspect`.
    """

    number: int
    property: str
    kind: str
    reason: str
    actions: int
    schedule: str
    stops: tuple[float, ...] = ()


class Batch(msgspec.Struct):
    """The results of one batch.

    Attributes:
        first: The number of the first schedule.
        tallies: The statistics of each schedule, in order.
        failures: The schedules that failed.
        found: Profiler samples by function.  See `profiler.py`.
        stopped: True if the check of the last schedule was interrupted.
        sources: The digests of the modules that ran.
        code: The digest of the scenario's code.
        worker: The address of the dask worker, if one ran the batch.
        is_abandoned: True if SIGTERM has ended the batch in the middle of a run.
        unfinished: The schedule of that run.
        deferred: The numbers of the deferred schedules.  Their tallies are empty.
        suspects: The schedules that were deferred or abandoned during their confirmation.
    """

    first: int
    tallies: list[Tally] = []
    failures: list[CampaignFailure] = []
    found: dict[str, int] = {}
    stopped: bool = False
    sources: dict[str, ModuleSource] = {}
    code: str = ""
    worker: str = ""
    is_abandoned: bool = False
    unfinished: UnfinishedRun | None = None
    deferred: list[int] = []
    suspects: list[Suspect] = []

    def list_unfinished(self) -> list[int]:
        """Return the schedules whose check or run was stopped."""
        end = self.first + len(self.tallies)
        numbers = [end - 1] if self.stopped and self.tallies else []
        return [*numbers, end] if self.is_abandoned else numbers

    def list_suspects(self) -> list[Suspect]:
        """Return the suspects and the failures, which a parent that ends at its first failure has yet to repeat."""
        problem = "a file cannot hold its values"
        failed = [
            Suspect(
                each.number,
                each.property,
                f"a worker saw that {each.reason}",
                "",
                each.schedule,
                "" if each.schedule else problem,
                has_failed=True,
                stops=each.stops,
            )
            for each in self.failures
        ]
        return [*self.suspects, *failed]

    def split_at_deferred(self) -> Iterator[Batch]:
        """Yield a batch for each range of consecutive schedules that were not deferred."""
        first = self.first
        for end in (*self.deferred, self.first + len(self.tallies)):
            tallies = self.tallies[first - self.first : end - self.first]
            failures = [failure for failure in self.failures if first <= failure.number < end]
            if tallies:
                yield msgspec.structs.replace(self, first=first, tallies=tallies, failures=failures, deferred=[])
            first = end + 1


def run_batch(campaign: Campaign, first: int, examples: int) -> Batch:
    """Run schedules `first` to `examples - 1`.  Continue after failures, and end early only on a stop request.

    Raises:
        UnknownScenarioError: This process cannot load the scenario.
        AuthorError: A property or a fault raised an exception.
    """
    scenario = _load_scenario(campaign.scenario, campaign.faults, campaign.persistence)
    batch = Batch(first)
    empty = make_empty_tally(scenario, campaign.mutant, campaign.nemesis)
    suspicions = None if campaign.folder is None else _open_suspicions(campaign)
    state = SearchState[None](scenario, deepcopy(empty), campaign.seed, suspicions)

    def count(number: int, record: Record) -> None:
        tally = deepcopy(empty)  # a results file learns from it what the campaign should cover
        tally.merge(state.count(number, record))
        batch.tallies.append(tally)
        if record.failure is not None:
            stops = () if suspicions is None else suspicions.shortener.stops.get(number, ())
            batch.failures.append(_make_failure(scenario, number, record, stops))

    def defer(number: int) -> None:
        batch.deferred.append(number)
        batch.tallies.append(Tally())

    while (begin := first + len(batch.tallies)) < examples and not check_watcher.stop():  # `search` returns at each failure
        try:
            search(
                scenario,
                seed=campaign.seed,
                examples=examples,
                first=begin,
                mutant=campaign.mutant,
                budget=campaign.budget,
                nemesis=campaign.nemesis,
                reference=campaign.scenario,
                each=count,
                stop=check_watcher.stop,
                defer=defer if campaign.seconds < inf or suspicions else None,
                watch=None if suspicions is None else partial(suspicions.watch, is_last=campaign.is_last),
            )
        except RunAbandoned as interrupt:
            batch.is_abandoned, batch.unfinished = True, find_unfinished(interrupt)
            break
    batch.stopped = check_watcher.stopped
    if suspicions is not None:
        batch.suspects = suspicions.hand_over()
    return batch


def run_for_parent(campaign: Campaign, first: int, examples: int) -> Batch:
    """Run a batch in a dedicated worker process, with a time limit for checks and with profiling.

    Slow checks print nothing here, because the parent reports progress.  After the first batch, loaded objects are frozen so that later
    garbage collections skip them.
    """
    patience, sampler = make_check_timer(lambda _line: None, campaign.judging), Sampler()
    loaded = _loaded_sources()
    with monitor_checks(patience), sample_main_thread(patience.enforce_limit, sampler.record_sample):
        code = _code_digest(campaign.scenario, campaign.faults, campaign.mutant)
        loaded.update()  # now, since the files may be edited while the batch runs
        try:
            with abandon_at_sigterm():
                batch = run_batch(campaign, first, examples)
        except ScenarioError as error:
            raise AuthorError(str(error)) from error  # its message then reaches the parent in full
    batch.found, batch.sources, batch.code = dict(sampler.found), loaded.update(), code
    if not gc.get_freeze_count() and not batch.is_abandoned:
        gc.collect()
        gc.freeze()
    return batch


def _make_failure(scenario: type[Scenario], number: int, record: Record, stops: tuple[float, ...]) -> CampaignFailure:
    verdict = record.failure
    assert verdict is not None
    name, kind = verdict.signature
    try:
        content, reason = encode_run(record, scenario), verdict.reason
    except ScheduleError as error:
        content, reason = "", f"{verdict.reason} (unsaved: {error})"
    # Only this process knows the secrets that the run has named.
    return CampaignFailure(number, name, kind, mask(reason), len(record.schedule.actions), content, stops)


@cache
def _load_scenario(reference: str, faults: str | None, persistence: str | None = None) -> type[Scenario]:
    return with_persistence(with_faults(find_scenario(reference), faults), persistence)


@cache
def _open_suspicions(campaign: Campaign) -> Suspicions:
    scenario = _load_scenario(campaign.scenario, campaign.faults, campaign.persistence)
    stream = sys.stderr  # a run redirects it to the hosts
    limit = TimeLimit.by_default(campaign.seconds, scenario)
    return campaign.open_suspicions(scenario, lambda line: print(line, file=stream, flush=True), limit)


@cache
def _code_digest(reference: str, faults: str | None, mutant: str | None) -> str:
    return _load_scenario(reference, faults).mutant(mutant)._kp_private_hooks().digest_shared_code()


@cache
def _loaded_sources() -> LoadedSources:
    return LoadedSources()
