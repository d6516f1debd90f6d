"""Batches: schedules of a campaign that one process runs in a row, and what it says of them.

The n-th schedule depends on the seed and on n only, so it does not matter which process runs which, in what order, or whether one that died
has its batch run again by another.  All of this can be sent to other processes and other machines.
"""

from __future__ import annotations

import gc
from functools import cache
from typing import NamedTuple

import msgspec

from ...properties._support.interruption import watching
from ...report.stats import Tally
from ...sim.record import Record
from ...sim.scenario import Scenario
from ..catalog import find_scenario, with_faults, with_persistence
from ..finding import encode_run, expected
from .check_timeout import LONGEST, Patience, listening, longest
from .loop import search
from .profiler import Sampler
from .sampling_timer import ticking
from .sources import LoadedSources, Source

__all__ = ["Batch", "Campaign", "Failed", "run_batch", "run_for_parent"]


class Campaign(NamedTuple):
    """What another process needs to know to take part.  `judging` is the limit in seconds, unless its environment sets another."""

    scenario: str
    seed: int
    mutant: str | None = None
    budget: str | None = None
    faults: str | None = None
    judging: float = LONGEST
    nemesis: str | None = None
    persistence: str | None = None


class Failed(msgspec.Struct, frozen=True):
    """A schedule that failed: `schedule` is the file that replays it."""

    number: int
    property: str
    kind: str
    reason: str
    actions: int
    schedule: str


class Batch(msgspec.Struct):
    """What one process counted: a tally for each schedule, from `first` on, in order; and where its time went (see `profiler.py`).

    If it was `stopped` the last of them was not judged to its end.  `sources` identifies the code that ran, and `code` is the scenario's
    own digest.  `worker` is the address of the dask worker, if one ran the batch.
    """

    first: int
    tallies: list[Tally] = []
    failures: list[Failed] = []
    found: dict[str, int] = {}
    stopped: bool = False
    sources: dict[str, Source] = {}
    code: str = ""
    worker: str = ""


def run_batch(campaign: Campaign, first: int, examples: int) -> Batch:
    """Run schedules `first` to `examples - 1`, whatever fails, unless somebody asks to stop.

    Raises:
        UnknownScenarioError: this process cannot load the scenario.
        AuthorError: a property or a fault failed to do its work.
    """
    scenario = _scenario(campaign.scenario, campaign.faults, campaign.persistence)
    batch = Batch(first)

    def count(number: int, record: Record) -> None:
        tally = expected(scenario, campaign.mutant, campaign.nemesis)
        tally.add(record)
        batch.tallies.append(tally)
        if record.failure is not None:
            batch.failures.append(_failed(scenario, number, record))

    while (begin := first + len(batch.tallies)) < examples and not watching.stop():  # a search ends with the first that fails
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
            stop=watching.stop,
        )
    batch.stopped = watching.stopped
    return batch


def run_for_parent(campaign: Campaign, first: int, examples: int) -> Batch:
    """`run_batch` in a process that does nothing else: no later search for garbage looks at what the first batch has loaded.

    Judging that takes too long is ended in silence, since whoever asked tells what each process is at.
    """
    patience, sampler = Patience(lambda _line: None, limit=longest(campaign.judging)), Sampler()
    loaded = _loaded_sources()
    with listening(patience), ticking(patience.look, sampler.look):
        code = _code_digest(campaign.scenario, campaign.faults, campaign.mutant)
        loaded.update()  # now, since the files may be edited while the batch runs
        batch = run_batch(campaign, first, examples)
    batch.found, batch.sources, batch.code = dict(sampler.found), loaded.update(), code
    if not gc.get_freeze_count():
        gc.collect()
        gc.freeze()
    return batch


def _failed(scenario: type[Scenario], number: int, record: Record) -> Failed:
    verdict = record.failure
    assert verdict is not None
    name, kind = verdict.signature
    return Failed(number, name, kind, verdict.reason, len(record.schedule.actions), encode_run(record, scenario))


@cache
def _scenario(reference: str, faults: str | None, persistence: str | None = None) -> type[Scenario]:
    return with_persistence(with_faults(find_scenario(reference), faults), persistence)


@cache
def _code_digest(reference: str, faults: str | None, mutant: str | None) -> str:
    return _scenario(reference, faults).mutant(mutant).code_digest()


@cache
def _loaded_sources() -> LoadedSources:
    return LoadedSources()
