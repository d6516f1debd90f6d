"""A pass that tries the smallest schedules of a crash bug: one call, and one fault at an injection point within that call.

A fault at a fixed time hits a short window only thanks to all earlier actions and the noise, so deleting them takes many long runs.  The
candidates of this pass are short.  They halve the call's injection points again and again, so a wide window is found at once.
"""

from collections import Counter, deque
from collections.abc import Iterator, Sequence
from itertools import chain, islice

from ....sim.record import Record
from ....sim.scenario import Scenario
from ....sim.schedule import Boundary, Call, Inject, Schedule
from ...calibration import injection_point_hits
from ..denoise import without_noise
from ..resample import retarget
from ..runner import CandidateRunner
from .injection import injected_faults

PAIRS = 2
"""The number of pairs of an operation and a fault that are tried, the most frequent first."""

POINTS = 3
"""The number of kill points and syncs that are tried for one pair, and the number of other injection points."""


def try_single_fault(runner: CandidateRunner) -> None:
    """Try to replace the schedule with one call and one of the faults that were injected during such a call."""
    for call, fault, host in _list_pairs(runner)[:PAIRS]:
        if runner.attempt_each(_propose(runner, call, fault, host)):
            return


def _list_pairs(runner: CandidateRunner) -> list[tuple[Call, Inject, str]]:
    """Return a call, a fault and its host for each operation, kind of fault and host that met in the run."""
    examples: dict[tuple[str, str, str], tuple[Call, Inject, str]] = {}
    counts: Counter[tuple[str, str, str]] = Counter()
    for _, action, strike in injected_faults(runner):
        call = _find_last_call(runner.record, strike.time)
        if call is not None and hasattr(action.fault, "target"):
            key = (call.operation, strike.fault, strike.hosts[0])
            examples.setdefault(key, (call, action, strike.hosts[0]))
            counts[key] += 1
    return [examples[key] for key, _ in counts.most_common()]


def _find_last_call(record: Record, time: float) -> Call | None:
    """Return the last call that began no later than `time`."""
    for index, action in reversed(list(enumerate(record.schedule.actions))):
        if isinstance(action, Call) and action.at <= time and index not in record.missed:
            return action
    return None


def _propose(runner: CandidateRunner, call: Call, action: Inject, host: str) -> Iterator[Schedule]:
    """Yield schedules with the call and the fault.  Kill points and syncs come first, because they explain a failure best."""
    alone = without_noise(runner.schedule).replace(actions=(call,))
    trace = runner.observe(alone, trace=True).trace or ()
    end = next((event.time for event in trace if event.kind == "calm"), float("inf"))
    hits = [(event, point) for event, point in injection_point_hits(trace, runner.scenario) if call.at <= event.time < end]
    host = _find_busiest_replica(runner.scenario, host, Counter(event.host for event, _ in hits if event.host))
    ordinals: Counter[str] = Counter()
    marked: list[Boundary] = []
    others: list[Boundary] = []
    for event, point in hits:
        if event.host != host:
            continue
        ordinals[point.event] += 1
        boundary = Boundary(host, point.event, ordinals[point.event])
        if point.sort == "killpoint" or point.event == "disk:fsync":
            marked.append(boundary)
        else:
            others.append(boundary)
    fault = retarget(action.fault, host)
    for boundary in chain(islice(_bisect(marked), POINTS), islice(_bisect(others), POINTS)):
        yield alone.replace(actions=(Inject(call.at, fault, boundary), call))


def _find_busiest_replica(scenario: type[Scenario], host: str, hits: Counter[str]) -> str:
    """Return the host with the most hits among those that run the program of `host`.  A call that is alone may reach another worker."""
    replicas = [name for name, program in scenario.hosts.items() if program is scenario.hosts.get(host)]
    return max([host, *replicas], key=hits.__getitem__)


def _bisect(boundaries: Sequence[Boundary]) -> Iterator[Boundary]:
    """Yield the middle boundary, then the middles of the later and the earlier half, and so on."""
    parts = deque([boundaries])
    while parts:
        part = parts.popleft()
        if part:
            middle = len(part) // 2
            yield part[middle]
            parts += [part[middle + 1 :], part[:middle]]
