"""Match the result of a model's method with a recorded result, and bind the placeholders in it.

Two objects of one class are compared with its `==`.  A file may have turned a dict into a tuple of pairs, a set or a record into a tuple,
an enum member into its value, and a UUID or a date into text, so those forms match too.  If either side is a set or a dict, order does not
count.
"""

from collections import OrderedDict, UserList, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence, ValuesView
from collections.abc import Set as AbstractSet
from contextlib import suppress
from enum import Enum
from typing import Any

from ...history import Value
from ...values.kinds import SCALARS, get_class, is_atomic, is_pydantic, list_fields
from ...values.parts import flatten, list_parts
from ...values.records import build_record, has_own_equality, list_compared
from ...values.snapshots import FrozenDict, FrozenList, restore, take_template
from .choices import Bindings, Placeholder
from .instances import Fingerprinter

__all__ = ["list_leaves", "match_result", "measure_distance"]

_PLAIN_CONTAINERS = frozenset({list, tuple, dict, set, frozenset})


def list_leaves(value: Value) -> list[Value]:
    """Return the parts of a value that have no parts, from left to right."""
    parts = list_parts(value)
    if parts is None:
        return [value]
    return [leaf for part in parts for leaf in ((part,) if type(part) in SCALARS else list_leaves(part))]


def match_result(expected: Any, recorded: Value, bound: Bindings, *, is_loose: bool = False) -> Iterator[Bindings]:
    """Yield each extension of `bound` under which the results are equal.  With `is_loose`, the order of lists does not count."""
    kind = type(expected)
    if kind is Placeholder:
        if expected in bound:
            yield from match_result(bound[expected], recorded, bound)
        elif recorded is not None:
            yield {**bound, expected: recorded}
    elif kind in SCALARS:
        if expected == recorded:
            yield bound
    elif kind.__module__ == "numpy" and hasattr(expected, "tolist"):  # as `Recorder` converts it
        yield from match_result(expected.tolist(), recorded, bound, is_loose=is_loose)
    elif not is_atomic(kind) and _has_own_rule(expected, recorded):
        if expected == restore(recorded):
            yield bound
    elif isinstance(expected, Mapping):
        yield from _match_mapping(expected, recorded, bound, is_loose)
    elif isinstance(expected, list | tuple | deque | UserList | AbstractSet | ValuesView):
        if isinstance(recorded, FrozenDict):
            recorded = flatten(recorded)
        if isinstance(recorded, tuple | frozenset) and len(recorded) == len(expected):
            if is_loose or isinstance(recorded, frozenset) or isinstance(expected, AbstractSet):
                yield from _match_unordered(expected, recorded, bound, is_loose)
            elif tuple(expected) == recorded:
                yield bound
            else:
                yield from _match_pairs(zip(expected, recorded, strict=True), bound, is_loose)
    elif not is_atomic(kind) and (names := list_fields(kind)) is not None:
        yield from _match_record(expected, names, recorded, bound, is_loose)
    elif expected == recorded or (expected.value if isinstance(expected, Enum) else str(expected)) == recorded:
        yield bound


def _has_own_rule(expected: object, recorded: Value) -> bool:
    """Return True if both have one class, and its `==` does more than compare their parts.  It cannot bind a placeholder."""
    kind = type(expected)
    if kind in _PLAIN_CONTAINERS or get_class(recorded) is not kind:
        return False
    if not (has_own_equality(kind) or is_pydantic(kind) or issubclass(kind, OrderedDict)):
        return False
    return not _holds_placeholder(expected)


def _holds_placeholder(expected: object) -> bool:
    fingerprinter = Fingerprinter(is_ordered=False)
    with suppress(TypeError):  # a part is hidden
        fingerprinter.describe(expected)
    return bool(fingerprinter.placeholders)


def _match_record(expected: Any, names: tuple[str, ...], recorded: Any, bound: Bindings, is_loose: bool) -> Iterator[Bindings]:
    kind = get_class(expected)
    if type(recorded).__name__ == kind.__name__ and list_fields(type(recorded)) == names:  # the model may have its own copy of the class
        if has_own_equality(kind) and not _holds_placeholder(expected):
            if expected == build_record(kind, {name: restore(getattr(recorded, name)) for name in names}):
                yield bound
            return
        pairs = [(getattr(expected, name), getattr(recorded, name)) for name in list_compared(kind)]
        if is_pydantic(kind):
            pairs.append((expected.model_extra or {}, take_template(getattr(recorded, "model_extra", None) or {})))
        yield from _match_pairs(pairs, bound, is_loose)
    elif has_own_equality(kind) and not _holds_placeholder(expected) and _equals(expected, restore(recorded)):
        yield bound
    elif is_pydantic(kind):  # its extra and computed fields count too
        yield from match_result(expected.model_dump(serialize_as_any=True), recorded, bound, is_loose=is_loose)
    elif isinstance(recorded, FrozenDict):
        yield from match_result({name: getattr(expected, name) for name in names}, recorded, bound, is_loose=is_loose)
    elif type(recorded) in (tuple, FrozenList):
        fields = {name: getattr(expected, name) for name in names}
        for form in (fields, tuple(fields.values()), (kind.__qualname__, *fields.values())):
            yield from match_result(form, recorded, bound, is_loose=is_loose)


def _equals(record: object, other: object) -> bool:
    try:
        return bool(record == other)
    except AttributeError, TypeError:  # a user's `__eq__` may expect only its own class
        return False


def _read_entries(recorded: Value) -> Mapping[Any, Any] | None:
    """Return a recorded dict, which a file may hold as pairs.  Return None for any other value."""
    if isinstance(recorded, FrozenDict):
        return recorded
    if not isinstance(recorded, tuple | frozenset) or not all(isinstance(pair, tuple) and len(pair) == 2 for pair in recorded):
        return None
    entries = dict(recorded)
    return entries if len(entries) == len(recorded) else None


def _match_mapping(expected: Mapping[Any, Any], recorded: Value, bound: Bindings, is_loose: bool) -> Iterator[Bindings]:
    found = _read_entries(recorded)
    if found is None:
        return
    if found == expected:
        yield bound
        return
    if len(found) != len(expected):
        return
    common = [(item, found[key]) for key, item in expected.items() if key in found]
    others = [pair for pair in expected.items() if pair[0] not in found]
    unexplained = [pair for pair in found.items() if pair[0] not in expected]
    for extended in _match_pairs(common, bound, is_loose):
        yield from _match_unordered(others, unexplained, extended, is_loose)


def _match_pairs(pairs: Iterable[tuple[Any, Value]], bound: Bindings, is_loose: bool) -> Iterator[Bindings]:
    """Match each item with its partner.  Only the items that bind a placeholder cost a level of recursion."""
    open_pairs = []
    for expected, recorded in pairs:
        first = next(match_result(expected, recorded, bound, is_loose=is_loose), None)
        if first is None:
            return
        if len(first) > len(bound):
            open_pairs.append((expected, recorded))
    if not open_pairs:
        yield bound
        return
    for extended in match_result(*open_pairs[0], bound, is_loose=is_loose):
        yield from _match_pairs(open_pairs[1:], extended, is_loose)


def _match_unordered(expected: Iterable[Any], recorded: Iterable[Value], bound: Bindings, is_loose: bool) -> Iterator[Bindings]:
    """Pair the items without placeholders first, and then try each assignment of the others."""
    left = list(recorded)
    others = []
    for item in expected:
        if item in left:
            left.remove(item)
            continue
        fitting = [(place, next(match_result(item, each, bound, is_loose=is_loose), None)) for place, each in enumerate(left)]
        exact = next((place for place, extended in fitting if extended is not None and len(extended) == len(bound)), None)
        if exact is not None:
            del left[exact]
        elif any(extended is not None for _, extended in fitting):
            others.append(item)
        else:
            return
    # The order of a set must not decide which assignment comes first.
    yield from _assign(sorted(others, key=repr), sorted(left, key=repr), bound, is_loose)


def _assign(expected: Sequence[Any], recorded: Sequence[Value], bound: Bindings, is_loose: bool) -> Iterator[Bindings]:
    if not expected:
        yield bound
        return
    for place, candidate in enumerate(recorded):
        for extended in match_result(expected[0], candidate, bound, is_loose=is_loose):
            yield from _assign(expected[1:], [*recorded[:place], *recorded[place + 1 :]], extended, is_loose)


def measure_distance(expected: Any, recorded: Any) -> float:
    """Estimate how far a method's result is from a recorded one.  An item without a partner counts 1, and a wrong number less."""
    if type(expected) in (int, float) and type(recorded) in (int, float):
        difference: float = min(abs(expected - recorded), 1e12)
        return difference / (1 + difference)
    if isinstance(recorded, FrozenDict):
        recorded = tuple(recorded.items())
    if not isinstance(recorded, tuple | frozenset) or not isinstance(expected, Mapping | list | tuple | deque | AbstractSet):
        return float(next(match_result(expected, recorded, {}), None) is None)
    distance, left = 0.0, list(recorded)
    if isinstance(expected, Mapping):
        found = {pair[0]: pair[1] for pair in left if isinstance(pair, tuple) and len(pair) == 2}
        distance = sum(min(measure_distance(item, found[key]), 2) for key, item in expected.items() if found.get(key, item) != item)
        left = [pair for pair in found.items() if pair[0] not in expected]
        expected = [pair for pair in expected.items() if pair[0] not in found]
    unpaired = []
    for item in expected:
        if item in left:
            left.remove(item)
        else:
            unpaired.append(item)
    for item in sorted(unpaired, key=repr):
        place = next((place for place, each in enumerate(left) if next(match_result(item, each, {}), None) is not None), None)
        if place is None:
            distance += 1
        else:
            del left[place]
    return distance + len(left)
