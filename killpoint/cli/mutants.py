"""`killpoint mutants [SCENARIO]`: list the planted bugs and the shortest schedules known to expose them."""

import re
from argparse import Namespace
from contextlib import suppress
from shlex import quote

from ..explore.catalog import find_scenario
from ..report.formatting import format_count
from ..sim.scenario import Scenario, ScenarioError
from .arguments import VALID
from .console import print_json, show
from .scenarios import about, installed

__all__ = ["run"]


def run(options: Namespace) -> int:
    """List the mutants of one scenario, or of all that are installed."""
    if options.scenario is not None:
        found = {options.scenario: _mutants(find_scenario(options.scenario))}
    else:
        found = {}
        for name, scenario in installed()[0].items():
            with suppress(ScenarioError):  # it needs an extra that is not installed
                found[name] = _mutants(scenario)
    if options.json:
        print_json({reference: {name: _to_dict(kind) for name, kind in mutants.items()} for reference, mutants in found.items()})
        return VALID
    for reference, mutants in found.items():
        how = f"; try {'it' if len(mutants) == 1 else 'one'} with killpoint explore {quote(reference)} --mutant NAME" if mutants else ""
        show([f"{reference} has {format_count(len(mutants), 'planted bug') if mutants else 'no planted bugs'}{how}"])
        width = max(map(len, mutants), default=0)
        for name, kind in mutants.items():
            show([f"    {name:<{width}}  {about(kind)}", f"    {'':<{width}}  minimal trigger: {_describe_trigger(kind)}"])
    return VALID


def _mutants(scenario: type[Scenario]) -> dict[str, type[Scenario]]:
    return {name: scenario.mutant(name) for name in scenario.mutants}


def _describe_trigger(kind: type[Scenario]) -> str:
    """Return the "Minimal trigger" paragraph of a mutant's docstring, or else its number of actions."""
    told = re.search(r"Minimal trigger:\s*(.*?)(?:\n\s*\n|\Z)", kind.__doc__ or "", re.DOTALL)
    return " ".join(told[1].split()).rstrip(".") if told is not None else f"{kind.minimal} actions"


def _to_dict(kind: type[Scenario]) -> dict[str, object]:
    story = " ".join((kind.__doc__ or "").split())
    return {"about": about(kind), "story": story, "minimal_actions": kind.minimal, "trigger": _describe_trigger(kind)}
