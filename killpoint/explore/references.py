"""Find the scenario that a schedule file names."""

from pathlib import Path

from ..sim import codec
from ..sim.codec import Filed
from ..sim.scenario import Scenario
from .catalog import UnknownScenarioError, find_scenario
from .support.import_path import restore_import_path
lazy from ..report.cells import find_redefinition
lazy from .marked.machines import load_machine

__all__ = ["read", "reference_from", "scenario_of"]


def read(path: Path, scenario: type[Scenario] | None = None) -> tuple[Filed, type[Scenario]]:
    """Read a schedule file and find its scenario, without running it.  `killpoint.load` describes the search and the errors."""
    header = codec.header(path)
    if header.machine is not None:
        restore_import_path(path)
        own = load_machine(header.machine, reference_from(header.machine.reference, path), may_run_test=scenario is None)
        if scenario is None and own is not None and find_redefinition(own) is None:
            scenario = own.fitted(header.settings)
    if scenario is None:
        scenario = scenario_of(reference_from(header.scenario, path), path)
    return codec.read(path, scenario), scenario


def reference_from(reference: str, path: Path) -> str:
    """Resolve the scenario reference of the schedule at `path`, so that it works from the working directory.  See `killpoint.load`."""
    source, colon, name = (reference, "", "") if reference.endswith(".py") else reference.rpartition(":")
    if ".py::" in reference:  # a pytest test
        source, colon, name = reference.partition("::")
    if source.endswith(".py") and not Path(source).exists():
        for folder in path.resolve().parents:
            if (folder / source).exists():
                return f"{folder / source}{colon}{name}"
    return reference


def scenario_of(reference: str, path: Path) -> type[Scenario]:
    """Find the scenario for `reference`, configured with the settings and the import path of the schedule at `path`.

    Raises:
        UnknownScenarioError: The scenario cannot be found.
    """
    restore_import_path(path)
    try:
        return find_scenario(reference).fitted(codec.header(path).settings)
    except UnknownScenarioError as error:
        raise UnknownScenarioError(f"{path}{codec.locate_field(path, 'scenario')}: {error}") from None
