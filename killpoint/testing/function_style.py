"""Give a machine under `run_state_machine_as_test` the same test as its `TestCase`.

A factory can be any function, so Hypothesis runs until it has created the first machine.  Other machines than ours are not affected.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from functools import partial, update_wrapper
from typing import TYPE_CHECKING, Any

from hypothesis import Phase, settings

from ..explore.storage.schedule_files import sanitize_name
from ..explore.support.options import current
from .case import run_machine
from .hypothesis_adapter import drop_seed_advice, has_reproduce_failure, intercept_machine_tests, is_users
from .step_player import MachineSource

if TYPE_CHECKING:
    from .base_machine import BaseMachine

__all__ = ["offer_machine"]

__tracebackhide__ = True  # pytest shows the user's frames only

_is_waiting = ContextVar("is_waiting", default=False)


class _MachineFound(BaseException):
    """Stops Hypothesis.  The argument is the class of the machine."""


def offer_machine(machine: BaseMachine) -> None:
    """Stop `run_state_machine_as_test` at a new machine, unless the machine has another scenario or mutant than its class."""
    kind = type(machine)
    if not _is_waiting.get() or not hasattr(kind, "scenario"):
        return
    if (machine.scenario, machine.mutant) != (kind.scenario, kind.mutant):
        return
    with suppress(Exception):  # it may need the cluster, which has not started
        machine.teardown()
    vars(machine)["teardown"] = lambda: None
    _is_waiting.set(False)
    raise _MachineFound(kind)


def _find_kind(test: Callable[[], None], factory: Any, given: settings | None) -> Any:
    """Return the class of the factory's machines.  If they are not ours to run, run Hypothesis's test and return None."""
    is_free = not has_reproduce_failure(factory)
    is_new_class = getattr(factory, "_kp_machine_run", True) is None and hasattr(factory, "scenario")
    if is_free and is_new_class and not is_users(factory.__init__):
        return factory
    token = _is_waiting.set(is_free)
    try:
        if is_free and is_new_class:
            chosen = given or factory.TestCase.settings
            if Phase.generate not in chosen.phases:
                offer_machine(factory())  # Hypothesis would skip the test without creating a machine
        with drop_seed_advice(lambda: is_free and not _is_waiting.get()):
            test()
    except _MachineFound as found:
        return found.args[0]
    finally:
        _is_waiting.reset(token)
    return None


def _run_test(test: Callable[[], None], factory: Any, given: settings | None) -> None:
    kind = _find_kind(test, factory, given)
    if kind is not None:
        options = current()
        # The plugin learns only now which saved files this test replays.
        known = json.loads(options.notes.get("explored", "[]"))
        position = len(known) if options.node else 0
        known.append([sanitize_name(options.test), kind.reference, kind.scenario.label(), kind.mutant])
        options.notes["explored"] = json.dumps(known)
        create = factory if factory is kind else update_wrapper(partial(factory), factory)  # a bound method cannot take a seed
        run_machine(MachineSource(kind, create, options.node, needs_test=True, position=position), given or kind.TestCase.settings)


intercept_machine_tests(_run_test)
