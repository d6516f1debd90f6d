"""The shared parts of the variable recorders: the observed run, and ways to read a class without calling its metaclass."""

import sys
from contextlib import AbstractContextManager, ExitStack, suppress

from ...sim.base.run_options import UNPROBED, RunOptions
from ...sim.base.user_errors import AuthorError
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.record import Record
from ...sim.rerun import Observer, rerun
from ...sim.scenario import Scenario
from ...sim.schedule import Schedule

__all__ = ["MUTATORS", "get_bases", "get_module", "get_namespace", "get_type_name", "observe_run"]

MUTATORS = frozenset(
    {"add", "append", "appendleft", "clear", "difference_update", "discard", "extend", "extendleft", "insert", "intersection_update"}
    | {"move_to_end", "pop", "popitem", "popleft", "remove", "reverse", "rotate", "setdefault", "sort", "symmetric_difference_update"}
    | {"update", "__setitem__", "__delitem__"}
)
"""The methods that change a built-in container."""

get_bases, get_namespace = vars(type)["__mro__"].__get__, vars(type)["__dict__"].__get__
get_type_name, get_module = vars(type)["__name__"].__get__, vars(type)["__module__"].__get__


def observe_run(
    schedule: Schedule,
    scenario: type[Scenario],
    observer: Observer,
    *tracers: AbstractContextManager[object],
    options: RunOptions = UNPROBED,
) -> Record | None:
    """Call `rerun` inside `tracers`.  Return None if the scenario's own code fails."""

    def replay() -> Record | None:
        with suppress(AuthorError), ExitStack() as stack:
            for context in (ignoring_breakpoints(), *tracers):
                stack.enter_context(context)
            return rerun(schedule, scenario, observer, options)
        return None

    record: Record | None = sys.call_tracing(replay, ())  # Python sends no events at a debugger's prompt
    return record
