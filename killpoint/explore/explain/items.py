"""Find the keys and values of a violation, and the effects of a run that carry them.

A small integer also occurs as a term, an offset or a count.  So a second run writes large numbers instead.  It only shows which effects
of the first run carry a value, and none of its data is displayed.
"""

import re
from collections import Counter
from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from ...properties.history import Operation, Value
from ...properties.verdict import flatten_items
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.scenario.unique_values import map_unique
from ...sim.schedule import Call, Schedule
from ..shrink.unroll import unroll_all
from .changes.places import Layouts
from .changes.snapshots import Copier, list_leaves
from .table.events import Change, Effect, Output, Table
from .table.functions import TrialRecorder

__all__ = ["OFFSET", "Items", "count_words", "enlarge_values", "find_items", "follow_items", "is_small", "list_lost_items"]

_SMALL = 1000
OFFSET = 730_000
_MOST, _MOST_LOST = 6, 2
_COUNT = re.compile(r"-?\d{1,3}")
_SEARCHED = 2000
"""How many characters of a text are searched."""


@dataclass
class Items:
    """The arguments of calls that a violation concerns.

    Attributes:
        values: Those that only one call passed, or that the evidence names.
        keys: The others.
        lost: The first values that the evidence reports as lost.
        moves: How many occurrences of each item an effect adds or removes, by the effect's position.
    """

    values: tuple[int | str, ...] = ()
    keys: tuple[int | str, ...] = ()
    lost: tuple[int | str, ...] = ()
    moves: dict[int, dict[int | str, int]] = field(default_factory=dict)

    def has_value(self, argument: object) -> bool:
        """Return True if the argument of a call contains one of the values."""
        return any(item in self.values for item in _list_scalars(argument))

    def find_in(self, text: str) -> list[int | str]:
        """Return the items that are words of a text, except for small integers."""
        return [item for item in (*self.values, *self.keys) if not is_small(item) and count_words(item, text)]


def is_small(item: object) -> bool:
    """Return True for an integer that is too common to search for."""
    return type(item) is int and abs(item) < _SMALL


def count_words(item: int | str, text: str) -> int:
    """Count the occurrences of an item that are not part of a longer word or number."""
    if str(item) not in text:
        return 0
    return len(re.findall(rf"(?<![A-Za-z0-9])(?<!\d\.){re.escape(str(item))}(?![A-Za-z0-9]|\.\d)", text))


def _list_scalars(value: object) -> list[int | str]:
    leaves = (
        leaf.decode(errors="replace") if isinstance(leaf, bytes) else leaf
        for leaf in list_leaves(Copier(Layouts()).copy(value), keys=False)
    )
    return [leaf for leaf in leaves if isinstance(leaf, int | str) and not isinstance(leaf, bool) and leaf != ""]


def find_items(record: Record) -> Items:
    """Return the items of the failure's evidence, and the arguments of its calls."""
    failure = record.failure
    if failure is None or failure.evidence is None:
        return Items()
    operations = {operation.id: operation for operation in record.history.operations}
    passed = Counter(item for operation in operations.values() for item in _list_scalars(operation.argument))
    calls = [operations[number] for number in reversed(failure.evidence.operations) if number in operations]
    named = [item for item in flatten_items(failure.evidence.items) if item in passed or _is_identifier(item)]
    if not failure.evidence.items:
        named = _infer_items(calls, passed, failure.reason)
    found = list(named)
    for call in calls:
        found += _list_scalars(call.argument)
        if not named:
            found += [item for item in _list_scalars(call.result) if item in passed]
    found = list(dict.fromkeys(found))[:_MOST]
    values = tuple(item for item in found if passed[item] == 1 or item in named)
    lost = tuple(named or values)[:_MOST_LOST] if failure.evidence.category == "lost" else ()
    return Items(values, tuple(item for item in found if item not in values), lost)


def _is_identifier(item: int | str) -> bool:
    """Return True for a value such as `job-7`, which is neither a word nor a count."""
    return any(map(str.isdigit, str(item))) and not _COUNT.fullmatch(str(item))


def _infer_items(calls: Sequence[Operation], passed: Counter[int | str], message: str) -> list[int | str]:
    """Return the likely items of evidence that has none.  The decisive call comes first in `calls`."""
    returned = Counter(_list_scalars(calls[0].result) if calls else ())
    if repeated := [item for item, count in returned.items() if count > 1 and passed[item] == 1]:
        return repeated
    if returned.total() == 1 and returned.keys() <= passed.keys():
        return list(returned)
    if any(passed[item] == 1 for call in calls for item in _list_scalars(call.argument)):
        return []
    # A failed assertion has nothing but its message.
    return [item for item in passed if isinstance(item, str) and _is_identifier(item) and count_words(item, message)]


def list_lost_items(record: Record) -> list[int | str]:
    """Return the values that a failure reports as lost and that identify one call, as its argument or its result."""
    evidence = record.failure.evidence if record.failure else None
    if evidence is None or evidence.category != "lost":
        return []
    operations = record.history.operations
    passed = Counter(item for operation in operations for item in dict.fromkeys(_list_scalars(operation.argument)))
    returned = Counter(operation.result for operation in operations if isinstance(operation.result, str))
    items = flatten_items(evidence.items) or find_items(record).values
    return [item for item in items if (passed[item] or returned[str(item)]) == 1]


def follow_items(items: Items, table: Table, scenario: type[Scenario], recorder: TrialRecorder | None) -> None:
    """Fill `items.moves`.  Small integers cost one run with `recorder`, and are not followed without it."""
    small = [item for item in items.values if isinstance(item, int) and is_small(item)]
    others = [item for item in (*items.values, *items.keys) if not is_small(item)]
    items.moves = {effect.position: _count_moves(effect, others) for effect in table.list_effects()}
    if not small or recorder is None:
        return
    marked = _record_with_large_values(table.record, scenario, small, recorder)
    if marked is None:
        return
    large = [item + OFFSET for item in small]
    twins, gaps = _identify(marked), table.skipped | marked.skipped
    for key, effect in _identify(table).items():
        if key in twins and effect.index not in gaps:
            items.moves[effect.position].update({int(item) - OFFSET: count for item, count in _count_moves(twins[key], large).items()})


def enlarge_values(schedule: Schedule, scenario: type[Scenario]) -> tuple[Schedule, set[int]]:
    """Add `OFFSET` to the integer arguments that are `unique` or named `value`.  Return the new schedule and the old values."""
    actions = list(schedule.actions)
    calls = {place: action for place, action in enumerate(actions) if isinstance(action, Call)}
    operations = scenario.mutant(schedule.mutant).fitted(schedule.settings).operations()
    changed: set[int] = set()

    def enlarge(value: Value) -> Value:
        if type(value) is not int:
            return value
        changed.add(value)
        return value + OFFSET

    for place, call in calls.items():
        arguments = map_unique(operations[call.operation], call.arguments, lambda _, value: enlarge(value))
        # Another argument may be a size or a count, which would make the run endless.
        if type(call.arguments.get("value")) is int:
            arguments["value"] = enlarge(call.arguments["value"])
        actions[place] = replace(call, arguments=arguments)
    return schedule.replace(actions=tuple(actions)), changed


def _record_with_large_values(record: Record, scenario: type[Scenario], small: list[int], recorder: TrialRecorder) -> Table | None:
    """Record a run after `enlarge_values`.  Return None if the run takes another course."""
    schedule, changed = enlarge_values(unroll_all(record, scenario), scenario)
    if changed.isdisjoint(small):
        return None
    marked = recorder.run(schedule, scenario)
    if marked is None or _outline(marked.record) != _outline(record):
        return None
    return marked


def _outline(record: Record) -> list[tuple[str, str | None]]:
    return [(event.kind, event.host) for event in record.trace or ()]


def _identify(table: Table) -> dict[Hashable, Effect]:
    """Return the changes and the outputs by keys that are the same in both runs."""
    effects: dict[Hashable, Effect] = {output.index: output for output in table.select(Output)}
    seen: Counter[Hashable] = Counter()
    for change in table.select(Change):
        key = change.index, change.stack[:1], change.name
        seen[key] += 1
        effects[key, seen[key]] = change
    return effects


def _count_moves(effect: Effect, items: list[int] | list[int | str]) -> dict[int | str, int]:
    if not items:
        return {}
    if isinstance(effect, Change):
        before, after = _join_leaves(effect.old), _join_leaves(effect.new)
    elif isinstance(effect, Output):
        before, after = "", _join_leaves(effect.data)
    else:
        return {}
    return {item: count for item in items if (count := count_words(item, after) - count_words(item, before))}


def _join_leaves(snapshot: object) -> str:
    words = []
    for leaf in list_leaves(snapshot):
        if isinstance(leaf, bytes):
            words.append(leaf[:_SEARCHED].decode(errors="replace"))
        elif isinstance(leaf, str):
            words.append(leaf[:_SEARCHED])
        elif isinstance(leaf, int) and leaf.bit_length() < _SEARCHED:
            words.append(str(leaf))
    return " ".join(words)
