"""Plan the control run, which shows the calls that go unanswered without any fault.

It repeats only the calls that succeeded, because a write that a fault has prevented must not make a key readable there.  But a call with an
unknown outcome may have taken effect, and overlapping calls may have done so in another order.  So the control run then makes those calls
too, and looks again.  That shows whether an operation removes a key, whatever its name is.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from math import inf

from ...properties.history import FAIL, Operation, Value
from ...properties.values.parts import identify
from ..record import Record
from ..scenario import OperationSpec
from ..scenario.keys import name_arguments, takes_keys
from ..scenario.nested_values import list_leaves
from ..schedule import Action, Call, Inject, Noise, Schedule
from .caller import Probe
from .probes import Probes
from .rounds import Subject

__all__ = [
    "MOST_SUSPECTS",
    "list_changes",
    "list_due_keys",
    "list_thefts",
    "list_unknown",
    "make_control",
]

MOST_SUSPECTS, _MOST_CHANGES = 20, 100
"""The calls or keys that are checked after each uncertain call, and the number of those calls."""


def list_thefts(record: Record) -> list[Inject]:
    """Return the actions of a run that steal a key."""
    played = (record.pinned or record.schedule).actions
    return [each for each in played if isinstance(each, Inject) and "theft" in each.fault.tagged()]


def make_control(record: Record, operations: Mapping[str, OperationSpec], began: float, calm_at: float, kept: Iterable[Inject]) -> Schedule:
    """Return the successful calls before the time `began`, and the `kept` faults, as a schedule."""
    actions: list[Action] = [*kept]
    for call in record.history.operations:
        # The control run's own recovery phase repeats the later calls.
        if call.ok and call.invoked_at < began and call.function in operations:
            arguments = name_arguments(operations[call.function], call.argument)
            actions.append(Call(call.invoked_at, call.process.partition(".")[0], call.function, arguments))
    actions.sort(key=lambda action: action.at)
    plain = record.schedule.replace(machine=None)  # its rules would inject their faults again
    return plain.replace(actions=tuple(actions), noise=Noise(), overrides=(), calm_at=calm_at, catch_up=False, keeps_fault=False)


def list_due_keys(
    probes: Probes, keys: Sequence[Value], call: Callable[[Probe], object], is_readable: Callable[[Value], bool]
) -> list[Value]:
    """Return the first of the keys that stay readable without faults, whatever the uncertain calls did."""
    due = [key for key in keys if is_readable(key)]
    if not due:
        return []
    for probe in list_unknown(probes):
        call(probe)
    due = [key for key in due if is_readable(key)][:MOST_SUSPECTS]
    for change in list_changes(probes, due):
        call(change)
        due = [key for key in due if is_readable(key)]
    return due


def list_unknown(probes: Probes, without: Container[Subject] = ()) -> list[Probe]:
    """Return the calls whose outcome is unknown."""
    unknown = [probes.copy(call) for call in probes.calls if call.pending]
    return [probe for probe in unknown if probe.identity not in without]


def list_changes(probes: Probes, values: Sequence[Value], probed: Sequence[Probe] = ()) -> list[Probe]:
    """Return the distinct calls, of the run or `probed`, that may have been the last to change the data behind `values`."""
    if not values and not probed:
        return []
    wanted = _name_leaves(values)
    changes = {}
    for probe in (*map(probes.copy, _list_uncertain(probes.calls)), *probed):
        # An operation without keys, such as `clear`, may change any of them.
        if not values or not takes_keys(probes.operations[probe.operation]) or wanted & _name_leaves(probe.arguments.values()):
            changes[probe.identity] = probe
    return list(changes.values())[-_MOST_CHANGES:]


def _list_uncertain(calls: Sequence[Operation]) -> Iterator[Operation]:
    """Yield the calls whose outcome is unknown, and the successful ones that a later call has overlapped or may have overtaken."""
    for call, following in zip(calls, [*calls[1:], None], strict=False):
        next_invoked = inf if following is None else following.invoked
        if call.outcome is not FAIL and (call.completed is None or call.completed > next_invoked):
            yield call


def _name_leaves(values: Iterable[Value]) -> set[str]:
    return {identify(leaf.value) for value in values for leaf in list_leaves(value)}
