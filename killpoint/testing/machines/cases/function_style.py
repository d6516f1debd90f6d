"""Give a machine under `run_state_machine_as_test` the same test as its `TestCase`.

A factory can be any function, so Hypothesis runs until it has created the first machine.  That machine then serves the first run.
"""

import json
from collections.abc import Callable
from contextlib import closing, suppress
from contextvars import ContextVar
from typing import Any
from unittest import SkipTest

from hypothesis import settings

from ....explore.storage.schedule_files import sanitize_name
from ....explore.support.options import current
from ...hypothesis_adapter.machine_tests import drop_seed_advice, intercept_machine_tests, is_empty_test
from ...hypothesis_adapter.manual_engine import ManualEngine
from ..replays.source import MachineSource
from ..runs.core import MachineCore
from ..runs.members import is_users
from ..runs.own_scenario import find_kind
lazy from .case import run_machine

__all__ = ["offer_machine"]

__tracebackhide__ = True  # pytest shows the user's frames only

_waiting: ContextVar[Callable[[], None] | None] = ContextVar("waiting", default=None)
"""Hypothesis's test, until it has created a machine of ours."""


class _MachineFound(KeyboardInterrupt):
    """Stops Hypothesis.  The argument is the machine.  Hypothesis would store an example in the database for any other base class."""


def offer_machine(machine: MachineCore) -> None:
    """Stop `run_state_machine_as_test` at its first machine."""
    test = _waiting.get()
    if test is None or not hasattr(machine, "scenario"):
        return
    _waiting.set(None)
    drop_seed_advice(test)
    vars(machine)["teardown"] = lambda: None  # Hypothesis calls it on its way out, but the machine has yet to run
    raise _MachineFound(machine)


def _take_machine(test: Callable[[], None], factory: Any) -> MachineCore | None:
    """Return the factory's first machine.  If it is not ours to run, finish Hypothesis's test and return None."""
    token = _waiting.set(test)
    try:
        test()
    except _MachineFound as found:
        machine: MachineCore = found.args[0]
        del vars(machine)["teardown"]
        return machine
    except SkipTest as skipped:
        # Without Phase.generate, Hypothesis skips the test before it creates a machine.  Saved schedules must still run.
        if not is_empty_test(skipped):
            raise
        with ManualEngine().activate():
            other = factory()
            if isinstance(other, MachineCore) and hasattr(other, "scenario"):
                return other
            with suppress(Exception):  # it may need a step to have run
                other.teardown()
        raise
    finally:
        _waiting.reset(token)
    return None


def _run_test(test: Callable[[], None], factory: Any, given: settings | None) -> None:
    is_class = isinstance(factory, type)
    if is_class and not issubclass(factory, MachineCore):
        test()
    elif is_class and hasattr(factory, "scenario") and not is_users(factory.__init__):
        _run_machine(factory, factory, None, given or factory.TestCase.settings)
    elif (machine := _take_machine(test, factory)) is not None:
        _run_machine(find_kind(machine), factory, machine, given or machine.TestCase.settings)


def _run_machine(kind: type[MachineCore], factory: Any, spare: MachineCore | None, chosen: settings) -> None:
    options = current()
    # The plugin learns only now which saved files this test replays.
    known = json.loads(options.notes.get("explored", "[]"))
    position = len(known) if options.node else 0
    known.append([sanitize_name(options.test), kind.reference, kind.scenario.label(), kind.mutant])
    options.notes["explored"] = json.dumps(known)
    source = MachineSource(kind, factory, options.node, needs_test=True, position=position, spare=spare)
    with closing(source):
        run_machine(source, chosen)


intercept_machine_tests(_run_test)
