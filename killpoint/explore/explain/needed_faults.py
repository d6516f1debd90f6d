"""Say that a failure needs a twin, an old disk, or a fault that the scenario does not declare.  A rerun without the fault must pass."""

from collections.abc import Iterator, Sequence

from ...properties._support.phrases import join_with_and
from ...report.formatting import clean
from ...sim.base.run_options import FULL
from ...sim.fault import AT_ONCE, Fault
from ...sim.faults import DiskRollback, Heal, Kill, NoticeTheft, Partition, Restart, Resume, Split, Twin
from ...sim.record import Record, Strike
from ...sim.rerun import Observer
from ...sim.scenario import Scenario
from ...sim.schedule import Inject, Schedule
from ..nemeses.context import fault_mix, find_contract
from .recording import observe_run

__all__ = ["describe_needed_faults"]


def describe_needed_faults(record: Record, scenario: type[Scenario]) -> tuple[str, ...]:
    """Return a sentence for each unusual kind of fault without which the run passes.  Cost: one run for each such kind."""
    sentences = []
    for strikes, need in _list_unusual_faults(record, scenario):
        again = observe_run(_remove_faults(record, strikes), scenario, Observer(), options=FULL)
        if again is not None and again.failure is None:
            sentences.append(clean(need, 600))
    return tuple(sentences)


def _list_unusual_faults(record: Record, scenario: type[Scenario]) -> Iterator[tuple[list[Strike], str]]:
    """Yield the faults of each unusual kind, with the sentence for a run that passes without them."""
    schedule = record.schedule
    kinds: dict[str, list[Strike]] = {}
    for strike in record.strikes:
        if strike.struck:
            kinds.setdefault(strike.fault, []).append(strike)
    for kind, strikes in kinds.items():
        action = schedule.actions[strikes[0].action]
        assert isinstance(action, Inject)
        hosts = join_with_and(list(dict.fromkeys(host for strike in strikes for host in strike.hosts)))
        if isinstance(action.fault, Twin):
            yield strikes, f"The failure needs a duplicate of {hosts}: the run passes without it."
        elif isinstance(action.fault, DiskRollback):
            yield strikes, f"The failure needs an old disk on {hosts}: the run passes with a plain restart."
        elif _is_undeclared(action.fault, scenario, schedule.mutant):  # a declared fault may have the same effect
            yield strikes, f"This run passes without the fault {kind}, which the scenario's `faults` does not declare."


def _is_undeclared(fault: Fault, scenario: type[Scenario], mutant: str | None) -> bool:
    """Return True if a fault is outside the scenario's mix.  Without a mix, the faults come from a script, whose author has chosen them."""
    if isinstance(fault, Heal | NoticeTheft | Restart | Resume):  # these only end another fault
        return False
    if isinstance(fault, Split):
        fault = Partition(target=fault.hosts[0])
    return bool(fault_mix(scenario, mutant)) and not find_contract(scenario, mutant).declares(fault)


def _remove_faults(record: Record, strikes: Sequence[Strike]) -> Schedule:
    """Return the schedule of a run without some faults.  A rollback leaves its restart, which may be all that the failure needs."""
    schedule = record.schedule
    removed = {strike.action: strike for strike in strikes}
    actions = []
    for place, action in enumerate(schedule.actions):
        if action.at > record.ended:  # it could cause another failure
            continue
        if place not in removed:
            actions.append(action)
        elif isinstance(action, Inject) and isinstance(action.fault, DiskRollback):
            restored = removed[place].time + action.fault.duration
            actions += [Inject(restored, Kill(host, duration=AT_ONCE)) for host in removed[place].hosts]
    return schedule.replace(actions=tuple(sorted(actions, key=lambda action: action.at)))
