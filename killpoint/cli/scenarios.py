"""`killpoint scenarios`: list and describe the installed scenarios."""

from argparse import Namespace

from ..explore.catalog import UnknownScenarioError, find_scenario, scenario_names
from ..sim.scenario import Scenario, ScenarioError
from ..sim.scenario.hash_seed import require_hash_seed
from ..sim.scenario.validation import first_scenario_problem
from .arguments import VALID
from .console import print_json, show, tell
lazy from ..explore.marked.loading import read_machine_options

__all__ = ["about", "find_test_options", "installed", "load_valid_scenario", "run"]


def run(options: Namespace) -> int:
    """List the installed scenarios."""
    found, missing = installed()
    if options.json:
        print_json(
            {
                name: {
                    "about": about(kind),
                    "hosts": list(kind.hosts),
                    "operations": list(kind.operations()),
                    "faults": list(kind.faults.names()),
                    "properties": [prop.name for prop in (*kind.properties, *kind.liveness)],
                    "mutants": list(kind.mutants),
                }
                for name, kind in found.items()
            }
            | {name: {"missing": why} for name, why in missing.items()}
        )
        return VALID
    for name, kind in found.items():
        show(
            [
                f"{name:<14} {about(kind)}",
                f"    hosts       {' '.join(kind.hosts)}",
                f"    operations  {' '.join(kind.operations())}",
                f"    faults      {' '.join(kind.faults.names())}",
                f"    properties  {', '.join(prop.name for prop in (*kind.properties, *kind.liveness))}",
                f"    mutants     {len(kind.mutants)} (killpoint mutants {name})",
            ]
        )
    for name, why in missing.items():
        show([f"{name:<14} {why}"])
    return VALID


def installed() -> tuple[dict[str, type[Scenario]], dict[str, str]]:
    """Return the installed scenarios by name, and the error of each one that cannot be loaded, such as a missing extra."""
    found, missing = {}, {}
    for name in scenario_names():
        try:
            found[name] = find_scenario(name)
        except UnknownScenarioError as error:
            missing[name] = str(error)
    return found, missing


def find_test_options(reference: str) -> dict[str, object]:
    """Return the arguments of `machine()` that change the search, if the reference is the id of such a test."""
    if ".py::" not in reference:
        return {}
    find_scenario(reference)  # it explains a test that cannot be loaded
    return read_machine_options(reference)


def load_valid_scenario(reference: str, mutant: str | None, *, uses_test_options: bool = False) -> type[Scenario]:
    """Find a scenario and validate it with `mutant` applied.  Return the scenario without the mutant.

    Raises:
        UnknownScenarioError: There is no such scenario.
        ScenarioError: The scenario has no such mutant, or is invalid.
    """
    scenario = find_scenario(reference)
    if not uses_test_options and (unused := find_test_options(reference)):
        tell(f"This command takes only the test's scenario.  Repeat these arguments of machine() as options: {', '.join(unused)}.")
    problem = first_scenario_problem(scenario.mutant(mutant))
    if problem is not None:
        raise ScenarioError(problem)
    require_hash_seed(scenario.mutant(mutant))
    return scenario


def about(kind: type) -> str:
    """Return the first line of a class's docstring."""
    return (kind.__doc__ or "").strip().partition("\n")[0].strip()
