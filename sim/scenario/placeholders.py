"""Fill in the placeholders `unique` and `any_key` inside drawn values, and find their places again in the arguments of calls.

A source yields **templates**, such as `("append", any_key, unique)`.  Schedules and histories hold only plain values, such as `("append",
"k2", 7)`.  To copy or shrink a call, Killpoint must know that 7 is `unique` and not an amount.  Hypothesis cannot test whether a strategy
yields a value, so the source's **layout** learns the places from its examples.  A value that they do not explain is never edited.
"""

import re
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from operator import itemgetter

from ...properties.history import Value
from ...properties.values.snapshots import take_template
from . import KeyChoice, Unique, any_key
from .argument_pools import argument_pool
from .nested_values import Leaf, list_leaves, list_parts, map_leaves

__all__ = ["Layout", "fill", "fill_keys", "find_keys", "find_layout", "list_placeholders", "matches", "replace_keys"]

Placeholder = Unique | KeyChoice
type ChooseKey = Callable[[Sequence[Value]], Value]

_KEY = re.compile("k[0-9]+")
_FIRST: ChooseKey = itemgetter(0)

_MAX_NUMBER = 2**62
"""A larger integer is not `unique`.  Counting on from it could exceed the 64 bits of an argument."""


def fill(template: Value, numbers: Iterator[int], choose_key: ChooseKey = _FIRST) -> Value:
    """Return the template with the next number for each `unique`, and with `choose_key(any_key)` for each `any_key`."""
    numbered = map_leaves(take_template(template), lambda leaf: leaf.make_value(next(numbers)) if isinstance(leaf, Unique) else leaf)
    return fill_keys(numbered, choose_key)


def fill_keys(template: Value, choose_key: ChooseKey = _FIRST) -> Value:
    """Return the template with only its keys filled in."""
    return map_leaves(take_template(template), lambda leaf: choose_key(leaf) if isinstance(leaf, KeyChoice) else leaf)


def list_placeholders(template: Value) -> list[Placeholder]:
    """Return the placeholders of a template from left to right."""
    return [leaf.value for leaf in list_leaves(template) if isinstance(leaf.value, Placeholder)]


def matches(template: Value, value: Value) -> bool:
    """Return True if filling in the template can give the value."""
    if isinstance(template, Unique):
        return type(value) in (int, str) and 0 < template.parse_number(value) < _MAX_NUMBER
    if template is any_key:
        return isinstance(value, str) and _KEY.fullmatch(value) is not None
    if isinstance(template, KeyChoice):
        return value in template
    if type(template) is not type(value):
        return False
    expected, parts = list_parts(template), list_parts(value)
    if expected is None or parts is None:
        return template == value
    return len(expected) == len(parts) and all(map(matches, expected, parts, strict=False))


class Layout:
    """The places of the placeholders inside the values of one source.

    Attributes:
        examples: The source's listed values, or some values of its strategy.
        templates: The examples that have placeholders.
        has_unique: Whether any of them has `unique`.
        has_keys: Whether any of them has `any_key`.
    """

    def __init__(self, examples: Sequence[Value]) -> None:
        self.examples = examples
        self.templates = [example for example in examples if list_placeholders(example)]
        # A strategy may call `unique.text()` for each example.
        self._placeholders = {repr(each): each for template in self.templates for each in list_placeholders(template)}
        self.has_unique = any(isinstance(each, Unique) for each in self._placeholders.values())
        self.has_keys = any(each is any_key for each in self._placeholders.values())
        self._rules = {name: self._learn_rule(each, examples) for name, each in self._placeholders.items()}

    def explains(self, value: Value) -> bool:
        """Return True if the examples show which leaves of the value were placeholders."""
        return not self.templates or self._label(value) is not None

    def find(self, value: Value) -> list[tuple[Placeholder, Value]]:
        """Return each filled-in leaf with its placeholder.  For an unexplained value, return every leaf that may be one."""
        if not self.templates:
            return []
        labelled = self._label(value)
        if labelled is None:
            return [(each, leaf.value) for leaf in list_leaves(value) for each in self._placeholders.values() if matches(each, leaf.value)]
        return [(label, leaf) for label, leaf in labelled if label is not None]

    def replace(self, value: Value, change: Callable[[Placeholder, Value], Value]) -> Value:
        """Apply `change` to each filled-in leaf and its placeholder.  Return an unexplained value unchanged."""
        labelled = self._label(value) if self.templates else None
        if labelled is None:
            return value
        leaves = (leaf if label is None else change(label, leaf) for label, leaf in labelled)
        return map_leaves(value, lambda _: next(leaves))

    def _label(self, value: Value) -> list[tuple[Placeholder | None, Value]] | None:
        """Return every leaf with its placeholder, if it has one.  Return None for an unexplained value."""
        labelled = []
        for leaf in list_leaves(value):
            label = None
            for name, placeholder in self._placeholders.items():
                if not matches(placeholder, leaf.value):
                    continue
                describe, places = self._rules[name]
                is_filled = places.get(describe(leaf))
                if is_filled is None:
                    return self._label_by_template(value)
                if is_filled:
                    label = placeholder
            labelled.append((label, leaf.value))
        return labelled

    def _label_by_template(self, value: Value) -> list[tuple[Placeholder | None, Value]] | None:
        for template in (*self.templates, *self.examples):  # a value that may be `unique` counts as such
            if matches(template, value):
                labels = [leaf.value if isinstance(leaf.value, Placeholder) else None for leaf in list_leaves(template)]
                return list(zip(labels, (leaf.value for leaf in list_leaves(value)), strict=True))
        return None

    def _learn_rule(self, placeholder: Placeholder, examples: Sequence[Value]) -> tuple[Callable[[Leaf], Hashable], dict[Hashable, bool]]:
        """Return the most general description of places that separates a placeholder from similar leaves, and its result by place."""
        own, similar = [], []
        for example in examples:
            for leaf in list_leaves(example):
                if isinstance(leaf.value, Placeholder) and repr(leaf.value) == repr(placeholder):
                    own.append(leaf)
                elif _may_resemble(leaf.value, placeholder):
                    similar.append(leaf)
        descriptions: list[Callable[[Leaf], Hashable]] = [
            lambda _: None,
            lambda leaf: len(leaf.path),
            lambda leaf: leaf.path[:1],
            _describe_field,
            lambda leaf: (_describe_field(leaf), self._find_tag(leaf)),
            lambda leaf: leaf.path,
        ]
        for describe in descriptions:
            places = dict.fromkeys(map(describe, own), True)
            others = dict.fromkeys(map(describe, similar), False)
            if places.keys().isdisjoint(others):
                return describe, places | others
        return _describe_field, {}

    def _find_tag(self, leaf: Leaf) -> str | None:
        """Return the first constant string beside a leaf, such as "append"."""
        for part in list_parts(leaf.parent) or ():
            if isinstance(part, str) and not any(matches(each, part) for each in self._placeholders.values()):
                return part
        return None


def _describe_field(leaf: Leaf) -> Hashable:
    return len(leaf.path), type(leaf.parent).__qualname__, leaf.path[-1:]


def _may_resemble(leaf: Value, placeholder: Placeholder) -> bool:
    """Return True if another leaf of a template may give a value that the placeholder gives too."""
    if isinstance(leaf, KeyChoice):
        return any(matches(placeholder, key) for key in leaf)
    if not isinstance(leaf, Unique):
        return matches(placeholder, leaf)
    if isinstance(placeholder, KeyChoice):
        return any(matches(leaf, key) for key in placeholder)
    return matches(placeholder, leaf.make_value(1))


_EMPTY = Layout(())


class _Identity:
    """A cache key for a source, which may be a list."""

    def __init__(self, source: object) -> None:
        self.source = source

    def __hash__(self) -> int:
        return object.__hash__(self.source)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Identity) and other.source is self.source


def find_layout(source: object) -> Layout:
    """Return the layout of a source.  It is empty for `unique` and `any_key` themselves.

    The first call for a strategy runs Hypothesis, which must not happen in the middle of a run.  Validating a scenario makes that call.
    """
    if source is any_key or isinstance(source, Unique):
        return _EMPTY
    return _learn_layout(_Identity(source))


@lru_cache(maxsize=4096)
def _learn_layout(key: _Identity) -> Layout:
    examples: Sequence[Value] = ()
    if isinstance(key.source, list | tuple):
        examples = key.source
    elif hasattr(key.source, "example"):
        with suppress(Exception):  # drawing reports a broken strategy, and a script or a replay never draws from it
            examples = argument_pool(key.source)
    return Layout(examples)


def find_keys(source: object, value: Value) -> list[Value]:
    """Return the keys that `any_key` has given an argument, at any depth."""
    if source is any_key:
        return [value]
    return [leaf for placeholder, leaf in find_layout(source).find(value) if placeholder is any_key]


def replace_keys(source: object, value: Value, rename: Callable[[Value], Value]) -> Value:
    """Apply `rename` to the keys that `any_key` has given an argument, at any depth."""
    if source is any_key:
        return rename(value)
    return find_layout(source).replace(value, lambda placeholder, leaf: rename(leaf) if placeholder is any_key else leaf)
