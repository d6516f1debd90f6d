"""Find the occurrence of a repeated preemption that a failure needs, by ending the fault after fewer and fewer hits."""

from bisect import bisect_left
from collections.abc import Callable, Iterable
from functools import partial

from ....sim.base.run_options import FULL
from ....sim.record import Record
from ....sim.rerun import Observer
from ....sim.scenario import Scenario
from ....sim.schedule import Place
from ....sim.world import World
from ..recording import observe_run
from .timeline import Disturbance, Timeline

__all__ = ["find_decisive_repeats"]


class _HitLimit(Observer):
    def __init__(self, host: str, place: Place, hits: int) -> None:
        self._limit = host, place, hits

    def begin(self, world: World) -> None:
        world.noise.limit_forced(*self._limit)


def find_decisive_repeats(
    record: Record, scenario: type[Scenario], timelines: Iterable[Timeline], stop: Callable[[], bool]
) -> list[Disturbance]:
    """Return, for each repeated preemption, an occurrence such that the run fails if the fault ends after it, but not before it.

    Cost: about log2(n) runs for n occurrences.  Nothing is returned once `stop` returns True.
    """

    def fails(host: str, place: Place, hits: int) -> bool:
        assert record.failure is not None
        if stop():
            return False
        trial = observe_run(record.schedule, scenario, _HitLimit(host, place, hits), options=FULL)
        failure = trial.failure if trial else None
        return failure is not None and failure.signature == record.failure.signature

    occurrences: dict[tuple[str, Place], dict[int, Disturbance]] = {}
    for timeline in timelines:
        for each in timeline.disturbances:
            if each.repeats is not None:
                occurrences.setdefault((timeline.host, each.repeats), {})[each.hit] = each
    decisive = []
    for (host, place), by_hit in occurrences.items():
        if len(by_hit) == 1:
            continue
        hits = [0, *sorted(by_hit)]
        index = bisect_left(hits, True, key=partial(fails, host, place))
        if 0 < index < len(hits):
            decisive.append(by_hit[hits[index]])
    return [] if stop() else decisive
