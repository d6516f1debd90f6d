"""A pass that deletes the micro-operations of transactions, and the items of other arguments that hold `unique` or `any_key`.

It also moves each reference of `earlier` towards the latest result.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations
from typing import Any

from msgspec.structs import replace

from ....properties.history import Value
from ....properties.values.snapshots import FrozenList, FrozenSet
from ....sim.scenario import OperationSpec
from ....sim.scenario.earlier_results import Earlier
from ....sim.scenario.nested_values import list_parts, replace_parts
from ....sim.scenario.placeholders import find_layout
from ....sim.schedule import Call, Load, Schedule
from ..runner import CandidateRunner
from ..simplify import replace_action
from ..sources import can_yield

FEW_ITEMS = 5
"""Up to this length, every subset of a tuple is tried.  A source may lack the values in between, as one that draws pairs does."""


def shorten_arguments(runner: CandidateRunner) -> None:
    """Delete items from the arguments of each call, as far as their sources are known to yield the result."""
    for index in reversed(range(len(runner.schedule.actions))):
        while runner.attempt_each(_list_candidates(runner, index)):
            pass


def _list_candidates(runner: CandidateRunner, index: int) -> Iterator[Schedule]:
    schedule = runner.schedule
    action = schedule.actions[index]
    if isinstance(action, Call):
        for shorter in _shorten_call(action, runner.scenario.mutant(schedule.mutant).operations()):
            yield replace_action(schedule, index, shorter)


def _shorten_call(call: Call, operations: Mapping[str, OperationSpec]) -> Iterator[Call]:
    for name, source in operations[call.operation].arguments.items():
        if isinstance(reference := call.arguments[name], Earlier):
            for back in range(reference.back):
                yield replace(call, arguments={**call.arguments, name: Earlier(reference.operations, reference.field, back)})
        layout = find_layout(source)
        if not layout.templates:
            continue
        filled = layout.find(call.arguments[name])
        for shorter in _list_shorter(call.arguments[name]):
            # A constant that moves into the place of `unique` could repeat a value.
            if can_yield(source, shorter) and all(each in filled for each in layout.find(shorter)):
                yield replace(call, arguments={**call.arguments, name: shorter})
    if isinstance(call, Load):
        for index, other in enumerate(call.others):
            for shortened in _shorten_call(other, operations):
                yield replace(call, others=(*call.others[:index], shortened, *call.others[index + 1 :]))


def _list_shorter(value: Value) -> Iterator[Value]:
    """Yield the value without some items of one tuple, list or set, outer containers first."""
    parts = list_parts(value)
    if not parts:
        return
    if type(value) in (tuple, frozenset, FrozenList, FrozenSet):
        for kept in _list_subsets(parts):
            yield replace_parts(value, kept)
    for index, part in enumerate(parts):
        for shorter in _list_shorter_entries(part) if isinstance(value, dict) else _list_shorter(part):
            yield replace_parts(value, [*parts[:index], shorter, *parts[index + 1 :]])


def _list_shorter_entries(entry: Any) -> Iterator[Value]:
    """Yield the (key, value) pair of a dict with a shorter value.  No entry is deleted, because the program may expect its key."""
    key, item = entry
    for shorter in _list_shorter(item):
        yield key, shorter


def _list_subsets(items: Sequence[Value]) -> Iterator[Sequence[Value]]:
    """Yield proper subsets, the longest first.  Of many items, keep any one or two, or delete adjacent ones."""
    for length in reversed(range(len(items))):
        if len(items) <= FEW_ITEMS or length <= 2:
            yield from combinations(items, length)
        else:
            deleted = len(items) - length
            yield from ([*items[:start], *items[start + deleted :]] for start in range(length + 1))
