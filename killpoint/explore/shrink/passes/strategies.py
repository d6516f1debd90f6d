"""A pass that lets Hypothesis shrink the arguments of operations that come from strategies.

A schedule has only the values, and not the choices behind them.  So Hypothesis first has to draw another value that fails.
"""

from collections.abc import Callable, Iterator
from functools import partial
from random import Random
from typing import Any

from msgspec.structs import replace
lazy from hypothesis import Phase, Verbosity, find, settings
lazy from hypothesis.errors import HypothesisException

from ....properties.history import Value
from ....properties.values.encoding import to_canonical_text
from ....sim.base.hypothesis_generator import register_generator
from ....sim.record import Record
from ....sim.scenario import Unique, any_key
from ....sim.scenario.keys import is_pool
from ....sim.scenario.placeholders import find_layout
from ....sim.schedule import Call, is_rule_action
from ..runner import CandidateRunner
from ..sources import can_yield

_EXAMPLES = 30
"""The values that Hypothesis draws for one argument, unless one of them fails."""


class _Interrupted(BaseException):
    """Carries an exception of the runner, such as the end of its budget, past Hypothesis."""


def shrink_drawn_arguments(runner: CandidateRunner) -> None:
    """Replace each drawn value by the simplest that fails.  Equal values change together, as the key of a write and its read must."""
    done: list[Value] = []
    for _, _, source, value in list(_list_drawn(runner)):
        if value in done:
            continue
        done.append(value)
        record = _find_simplest(source, partial(_try_value, runner, source, value))
        if record is not None and record is not runner.record:
            runner.keep(record)


def _list_drawn(runner: CandidateRunner) -> Iterator[tuple[int, str, object, Value]]:
    """Yield the position, the name, the strategy and the value of each such argument."""
    operations = runner.scenario.mutant(runner.schedule.mutant).operations()
    for place, action in enumerate(runner.schedule.actions):
        if not isinstance(action, Call) or is_rule_action(action):
            continue
        for name, source in operations[action.operation].arguments.items():
            if isinstance(source, Unique) or source is any_key or is_pool(source):
                continue
            if not find_layout(source).templates:  # `shorten_arguments` keeps their `unique` values apart
                yield place, name, source, action.arguments[name]


def _try_value(runner: CandidateRunner, strategy: object, old: Value, new: Value) -> Record | None:
    if new == old:
        return runner.record
    # A property may rely on distinct values, as on those of `st.uuids()`.
    drawn = list(_list_drawn(runner))
    if any(value == new for _, _, source, value in drawn if source is strategy):
        return None
    actions: list[Any] = list(runner.schedule.actions)
    for place, name, source, value in drawn:
        if value != old:
            continue
        if source is strategy or can_yield(source, new):
            actions[place] = replace(actions[place], arguments={**actions[place].arguments, name: new})
    return runner.reproduce(runner.schedule.replace(actions=tuple(actions)))


def _find_simplest(strategy: Any, attempt: Callable[[Value], Record | None]) -> Record | None:
    """Return the run with the simplest failing value that Hypothesis finds, or None."""
    register_generator()
    records: dict[str, Record | None] = {}

    def run_once(value: Value) -> Record | None:
        try:
            key = to_canonical_text(value)
        except ValueError:  # no file could hold it
            return None
        if key not in records:
            try:
                records[key] = attempt(value)
            except Exception as error:
                raise _Interrupted(error) from error
        return records[key]

    phases = [Phase.generate, Phase.shrink]
    chosen = settings(settings.get_profile("default"), max_examples=_EXAMPLES, phases=phases, verbosity=Verbosity.quiet)
    chosen = settings(chosen, database=None, deadline=None)
    try:
        return run_once(find(strategy, lambda value: run_once(value) is not None, settings=chosen, random=Random(0)))
    except _Interrupted as interrupted:
        raise interrupted.args[0] from None
    except HypothesisException:  # no other value fails
        return None
