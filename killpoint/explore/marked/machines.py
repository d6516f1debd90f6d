"""Load the state machine that a schedule file names."""

import sys
import warnings
from typing import Any

from ...report.cells import find_redefinition, is_cell_reference
from ...report.formatting import clean
from ...sim.base.user_errors import describe_user_error
from ...sim.scenario import Scenario
from ...sim.schedule import MachineSteps
from ...sim.session import PLAYERS, Player
from ..support.user_modules import module_of
lazy from .loading import load_test_machine


def load_machine(saved: MachineSteps, reference: str, *, may_run_test: bool = True) -> type[Scenario] | None:
    """Let runs play a machine, and return its scenario.  If it cannot be loaded from `reference`, return None: runs then say why."""
    key = saved.reference, saved.name
    player: Any = PLAYERS.get(key)
    is_top_level = ".py::" not in reference and "<locals>" not in reference
    needs_test = not is_top_level and getattr(player, "position", None) != saved.position  # unless it has run in this process
    problem = _check_cell(reference, saved.name, player) if is_cell_reference(reference) else ""
    if not problem and needs_test and not may_run_test:
        problem = f"only the test {saved.reference} creates {saved.name}; to let it run, call killpoint.load(FILE) without a scenario"
        warnings.warn(clean(f"{saved.check} is not checked, because {problem}", 1000), stacklevel=2)  # `failure` would be None
    if problem:
        PLAYERS[key] = lambda steps: Player(steps, problem)
        return None
    try:
        if is_top_level:
            module, _, name = reference.rpartition(":")
            player = getattr(module_of(module), name)._kp_make_source()
        elif needs_test:
            player = load_test_machine(reference, saved.name, saved.position)
    except Exception as error:  # noqa: BLE001  # importing runs the user's code
        problem = f"the machine {saved.reference} cannot be loaded: {describe_user_error(error)}"
        PLAYERS[key] = lambda steps: Player(steps, problem)
        return None
    PLAYERS[key] = player
    scenario: type[Scenario] = player.kind.scenario
    return scenario


def _check_cell(reference: str, name: str, player: Any) -> str:
    """Return the reason why this process cannot play the current version of a notebook's machine, or an empty string."""
    if "<locals>" not in reference:
        if hasattr(sys.modules["__main__"], name):
            return ""
        return f"{name} was defined in a notebook or at a prompt; run its cell, and call killpoint.load(FILE) there"
    if not hasattr(player, "kind") or find_redefinition(player.kind) is not None:
        return f"a function in a notebook creates {name}; run its test again there, which replays this file"
    return ""
