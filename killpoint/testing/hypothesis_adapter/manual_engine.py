"""Do the work of Hypothesis's engine for a machine whose steps the caller chooses."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from random import Random, getstate, setstate
from typing import Any, NamedTuple

from hypothesis.stateful import multiple

from .examples import Draw, DrawWatcher, call_outside
from .internals import (
    BuildContext,
    Data,
    Function,
    StaleStepsError,
    StopTest,
    Variable,
    override,
    with_context,
)
from .rules import find_rule

__tracebackhide__ = True  # pytest shows the user's frames only

_PADDING = (b"",) * 1000
"""Choices that give the simplest values, because Hypothesis replaces a choice of the wrong type."""


class Results(NamedTuple):
    """The variables that a rule has added, the names of their bundles, and whether the rule returned `multiple`."""

    variables: list[str]
    bundles: Sequence[str]
    is_multiple: bool


class ManualEngine:
    """The engine of one run.  If Hypothesis's shrinker gives it `data`, all values come from there instead of from saved choices."""

    def __init__(self, data: Any = None) -> None:
        self.is_shrinking = data is not None
        self._data = data or _make_data()
        self._context = BuildContext(self._data, wrapped_test=lambda: None)
        self._random_state: tuple[Any, ...] | None = Random(0).getstate()

    @property
    def choices(self) -> Sequence[object]:
        """The choices behind all values so far."""
        return tuple(self._data.choices)

    @contextmanager
    def activate(self) -> Iterator[None]:
        """Let the code in the block draw values, and call `note`, `event` and `assume`.

        Raises:
            StaleStepsError: a strategy rejects its choices.
        """
        try:
            with with_context(self._context), self._use_own_random():
                yield
        except StopTest:
            raise StaleStepsError("a strategy rejects its saved value") from None

    @contextmanager
    def _use_own_random(self) -> Iterator[None]:
        """Give the module `random` the state of this run.  Hypothesis seeds it with 0 for each example."""
        own, self._random_state = self._random_state, None
        if own is None:  # an outer block has done so
            yield
            return
        outer = getstate()
        setstate(own)
        try:
            yield
        finally:
            self._random_state = getstate()
            setstate(outer)

    def attach(self, machine: Any, is_kept: Callable[[Function], bool], restore: Callable[[Any], Any]) -> None:
        """Take a machine.  `is_kept` selects the `@initialize` rules to run, and `restore` answers each draw of a running rule."""
        self._machine = machine
        self._restore = restore
        self._pending = machine._initialize_rules_to_run
        self._pending[:] = [each for each in self._pending if is_kept(each.function)]
        self._connect()

    def _connect(self) -> None:
        self._data.hypothesis_runner = self._machine
        self._watcher = DrawWatcher(self._machine, self._keep_draw, self._data)
        self._data.draw = self._intercept

    def _keep_draw(self, draw: Draw) -> None:
        self._latest = draw

    def _intercept(self, strategy: Any, *arguments: Any, **keywords: Any) -> Any:
        if self._watcher.depth:
            return self._watcher.draw(strategy, *arguments, **keywords)
        return call_outside(self._restore, strategy)

    def take_direct_choices(self) -> tuple[object, ...]:
        """Return the result of `DrawWatcher.take_direct_choices`."""
        return self._watcher.take_direct_choices()

    def list_initializers(self) -> list[str]:
        """Return the names of the `@initialize` rules that have yet to run."""
        return [each.function.__name__ for each in self._pending]

    def skip_initializers(self) -> None:
        """Treat all `@initialize` rules as done."""
        self._pending.clear()

    def is_enabled(self, name: str) -> bool:
        """Return True if Hypothesis could choose the rule now."""
        if self._pending:
            return name in self.list_initializers()
        found = find_rule(self._machine, name)
        has_values = all(self._machine.bundle(bundle.name) for bundle in found.bundles)
        return has_values and all(holds(self._machine) for holds in found.preconditions)

    @contextmanager
    def _feed(self, choices: Sequence[object]) -> Iterator[None]:
        if self.is_shrinking:
            yield
            return
        with override(self._data, "prefix", (*choices, *_PADDING)), override(self._data, "index", 0):
            yield

    def draw(self, strategy: Any, choices: Sequence[object]) -> Draw:
        """Build a value from choices.  One that is missing or does not fit is replaced by the simplest."""
        with self._feed(choices):
            self._watcher.draw(strategy)
        return self._latest

    def try_draw(self, strategy: Any, choices: Sequence[object]) -> Draw | None:
        """Return the result of `draw`, or None if the strategy now rejects the choices."""
        with suppress(Exception, StopTest):
            return self.draw(strategy, choices)
        self._data = self._context.data = _make_data()  # a rejection ends the old one
        self._connect()
        return None

    def take_variable(self, strategy: Any, name: str) -> Draw:
        """Draw a variable from its bundle.  The strategy is offered no other, so it filters and consumes as usual."""
        bundle = self._machine.bundle(getattr(strategy, "name", ""))
        offered = [each for each in bundle if each.name == name]
        if not offered:
            raise StaleStepsError(f"the value {name} is not in the rule's bundle")
        data = _make_data()
        data.hypothesis_runner = self._machine
        with override(self._machine, "bundles", {strategy.name: offered}):
            DrawWatcher(self._machine, self._keep_draw, data).draw(strategy)
        if not offered:
            bundle.remove(Variable(name))
        return self._latest

    def call(self, name: str, arguments: dict[str, Any], choices: Sequence[object]) -> Results:
        """Run a rule with its direct choices, and add its results to their bundles."""
        found = find_rule(self._machine, name)
        self._pending[:] = [each for each in self._pending if each is not found]
        with self._feed(choices):
            result = found.function(self._machine, **arguments)
        before = len(self._machine.names_to_values)
        is_multiple = isinstance(result, type(multiple()))
        self._machine._add_results_to_targets(found.targets, list(result) if is_multiple else [result])
        return Results(list(self._machine.names_to_values)[before:], found.targets, is_multiple)


def _make_data() -> Any:
    return Data(random=Random(0), prefix=_PADDING)
