"""Finding scenarios by name.

A reference is the name of an entry point of the group `killpoint.scenarios` (`civictrust`), or `path/to/file.py:ClassName`, or
`package.module:ClassName`, or the path of a plain script with `main` and `check`, or `path/to/file.py:first,second`
for a script whose two functions have other names.  A user's scenario is thereby no different from a bundled one.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..sim.faults import chosen
from ..sim.frames import authored
from ..sim.scenario import Scenario
from .crashes.script import FUNCTIONS, Script, is_script, scripted
from .states import StateSpace
from .user_modules import module_of

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

__all__ = ["UnknownScenarioError", "find_scenario", "find_space", "module_of", "reference_to", "refers_to", "scenario_names", "with_faults"]
__all__ += ["with_persistence"]

SCENARIOS, SPACES = "killpoint.scenarios", "killpoint.spaces"
"""Groups of entry points."""

SCRIPT = ":main"
"""What a reference to a plain script may end with; see `crashes/script.py`."""


class UnknownScenarioError(LookupError):
    """No scenario of that name: says what there is."""

    def __str__(self) -> str:
        return str(self.args[0])


def scenario_names() -> dict[str, EntryPoint]:
    """Installed scenarios by name, sorted."""
    return _installed(SCENARIOS)


def _installed(group: str) -> dict[str, EntryPoint]:
    from importlib.metadata import entry_points  # noqa: PLC0415  # slow, and what is in files needs none

    return {point.name: point for point in sorted(entry_points(group=group), key=lambda point: point.name)}


def find_scenario(reference: str) -> type[Scenario]:
    """The scenario that a reference names.

    Raises:
        UnknownScenarioError: there is none, or its module cannot be imported.
    """
    found = _loaded("scenario", reference, _load)
    if not (isinstance(found, type) and issubclass(found, Scenario)):
        raise UnknownScenarioError(f"{reference!r} is not a Scenario class but {found!r}")
    return found


def find_space(reference: str) -> Callable[..., StateSpace[Any]]:
    """What makes the state space that a reference names: an entry point's name, path/to/file.py:ClassName or package.module:ClassName.

    Raises:
        UnknownScenarioError: there is none, or its module cannot be imported.
    """

    def load(reference: str) -> object:
        file, _, name = reference.rpartition(":")
        if file:
            return getattr(module_of(file), name)
        installed = _installed(SPACES)
        if reference in installed:
            return installed[reference].load()
        have = ", ".join(installed) or "none"
        raise UnknownScenarioError(
            f"there is no state space {reference!r}; installed are {have}; your own is file.py:ClassName or package.module:ClassName"
        )

    found = _loaded("state space", reference, load)
    if not (isinstance(found, type) and issubclass(found, StateSpace)):
        raise UnknownScenarioError(f"{reference!r} is not a StateSpace class but {found!r}")
    return found


def _loaded(what: str, reference: str, load: Callable[[str], object]) -> object:
    """What a reference names; whatever a module raises while it is imported becomes a sentence."""
    try:
        return load(reference)
    except UnknownScenarioError:
        raise
    except Exception as error:
        frame = authored(error)
        where = f" ({frame.filename}, line {frame.lineno})" if frame is not None and frame.filename != __file__ else ""
        said = f"{type(error).__name__}: {error}{where}"
        raise UnknownScenarioError(f"the {what} {reference!r} cannot be loaded: {said}") from error


def with_faults(scenario: type[Scenario], names: str | None) -> type[Scenario]:
    """The scenario with other faults: `all`, or kinds by name with commas between; as it is for None.

    Raises:
        FaultError: there is no such kind.
    """
    return scenario if names is None else _variant(scenario, {"faults": chosen(names, scenario.cast()), "chosen_faults": True})


def with_persistence(scenario: type[Scenario], persistence: str | None) -> type[Scenario]:
    """Return the scenario with another persistence model, or as it is for None."""
    return scenario if persistence in (None, scenario.persistence) else _variant(scenario, {"persistence": persistence})


def _variant(scenario: type[Scenario], changed: dict[str, object]) -> type[Scenario]:
    def mutant(kind: type[Scenario], name: str | None) -> type[Scenario]:
        return kind if name is None else scenario.mutant(name)

    members = {**changed, "mutant": classmethod(mutant), "__doc__": scenario.__doc__}
    members |= {"__module__": scenario.__module__, "__qualname__": scenario.__qualname__}
    return type(scenario.__name__, (scenario,), members)


def reference_to(scenario: type[Scenario]) -> str:
    """A reference by which `find_scenario` finds a scenario again, from the same folder."""
    if issubclass(scenario, Script):
        return scenario.file if scenario.functions == FUNCTIONS else f"{scenario.file}:{','.join(scenario.functions)}"
    for name, point in scenario_names().items():
        if point.value == f"{scenario.__module__}:{scenario.__qualname__}":
            return name
    source = getattr(sys.modules.get(scenario.__module__), "__file__", None)
    if source is None or "." in scenario.__module__:
        return f"{scenario.__module__}:{scenario.__qualname__}"
    path = Path(source)
    return f"{path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path}:{scenario.__qualname__}"


def refers_to(reference: str, scenario: type[Scenario], near: Path) -> bool:
    """Whether a reference in the file `near` means this very scenario.

    A reference to a Python file is looked for as `killpoint replay` does: from the working folder, then from the folders above
    that file; so a schedule serves whatever folder one stands in.
    """
    if reference == reference_to(scenario):
        return True
    source, _, name = reference.rpartition(":")
    own = getattr(sys.modules.get(scenario.__module__), "__file__", None)
    same_name = name == scenario.__qualname__
    if issubclass(scenario, Script):
        source, functions = _split_script(reference)
        own, same_name = scenario.file, functions == scenario.functions
    if own is None or not source.endswith(".py") or not same_name:
        return False
    places = (folder / source for folder in (Path.cwd(), *near.resolve().parents))
    return next((place.resolve() for place in places if place.is_file()), None) == Path(own).resolve()


def _split_script(reference: str) -> tuple[str, tuple[str, str]]:
    """Return the file and the two function names that a reference means if it names a plain script."""
    named = re.fullmatch(r"(.+\.py):(\w+),(\w+)", reference)
    return (named[1], (named[2], named[3])) if named else (reference.removesuffix(SCRIPT), FUNCTIONS)


def _load(reference: str) -> object:
    """Whatever a reference names."""
    installed = scenario_names()
    if reference in installed:
        return installed[reference].load()
    file, functions = _split_script(reference)
    if file.endswith(".py") and is_script(file, functions):
        return scripted(file, functions)
    if functions != FUNCTIONS:
        problem = f"{file} does not define both {' and '.join(functions)} with `def` at its top level"
        raise UnknownScenarioError(problem if Path(file).is_file() else f"there is no file {file}")
    if ":" not in reference and reference.endswith(".py"):
        raise UnknownScenarioError(_which_of(reference))
    if ":" not in reference:
        have = ", ".join(installed) or "none"
        raise UnknownScenarioError(
            f"there is no scenario {reference!r}; installed are {have}; your own is file.py:ClassName or package.module:ClassName"
        )
    file, _, name = reference.rpartition(":")
    module = module_of(file)
    if not hasattr(module, name):
        have = ", ".join(_scenarios_of(module)) or "none"
        raise UnknownScenarioError(f"{file} has nothing called {name!r}; its scenarios: {have}")
    return getattr(module, name)


def _which_of(file: str) -> str:
    """What to say to a file without a class: which scenarios are in it."""
    if not Path(file).is_file():
        return f"there is no file {file}"
    own = _scenarios_of(module_of(file))
    if not own:
        return f"{file} defines no class that derives from Scenario, and is no plain script either, which has functions main() and check()"
    return f"{file} is a file; say which of its scenarios: {', '.join(f'{file}:{name}' for name in own)}"


def _scenarios_of(module: object) -> list[str]:
    """The scenarios that a module defines, in order."""
    classes = [kind for kind in vars(module).values() if isinstance(kind, type) and issubclass(kind, Scenario)]
    return list(dict.fromkeys(kind.__qualname__ for kind in classes if kind.__module__ == getattr(module, "__name__", None)))
