"""Load a user's sequential specification from a reference: `package.module:Name` or `path/to/file.py:Name`.

`Name` is a specification, its class, a plain class, or a `Linearizable`.  `properties/models/user_model.py` wraps it during the check,
so an exception in it becomes an error message with the line number instead of a verdict.
"""

import traceback
from pathlib import Path

from ..explore.support.user_modules import module_of
from ..properties.linearizability.checker import Linearizable
from ..properties.models.plain.model import PlainModel, is_plain_class
from ..properties.registry import is_installed
from ..properties.specification import Specification
from .catalog import UnknownModelError

__all__ = ["is_reference", "is_user_model", "load_user_model", "unwrap_model"]

_BASE = "killpoint.properties.Specification"


def is_reference(name: str) -> bool:
    """Return True if `name` refers to a file or module instead of a registered model."""
    return ":" in name or name.endswith(".py")


def is_user_model(name: str) -> bool:
    """Return True if the named model is not Killpoint's code: a reference, or a checker from another package."""
    return is_reference(name) or is_installed(name)


def load_user_model(reference: str) -> Specification:
    """Import and return the specification that `reference` names.

    Raises:
        UnknownModelError: It does not exist, is not a specification, or raises while being imported or constructed.
    """
    place, _, name = reference.rpartition(":")
    if not place or not name:
        raise UnknownModelError(f"{reference!r} does not name a class: give your specification as file.py:Name or package.module:Name")
    try:
        module = module_of(place)
    except Exception as error:  # a module may raise anything while it is imported
        raise UnknownModelError(f"the model {reference!r} cannot be loaded: {_describe_error(error, place)}") from error
    found: object = module
    for part in name.split("."):
        if not hasattr(found, part):
            own = [each for each in dir(module) if _is_specification(getattr(module, each)) and not each.startswith("_")]
            have = f"its specifications: {', '.join(own)}" if own else f"nothing in it derives from {_BASE}"
            raise UnknownModelError(f"{place} has nothing called {name!r}; {have}")
        found = getattr(found, part)
    has_members = any(not member.startswith("_") for member in dir(found))
    if is_plain_class(found) and has_members and not hasattr(found, "step"):
        return PlainModel(found)
    if isinstance(found, Linearizable):
        return unwrap_model(found)
    if isinstance(found, type) and not getattr(found, "__abstractmethods__", None):
        try:
            found = found()
        except Exception as error:
            needs = f"{name}() fails"
            if isinstance(error, TypeError) and _user_frame(error, place) is None:
                needs = f"{name} needs arguments: create an instance, such as `mine = {name}(...)`, and name that instead"
            raise UnknownModelError(f"the model {reference!r}: {needs}: {_describe_error(error, place)}") from error
    missing = [each for each in ("initial", "step") if not _defines_attribute(found, each)]
    if missing:
        what = f"{name} is not a specification, because it has no {' and no '.join(missing)}"
        advice = f"derive it from {_BASE}"
        if _is_specification(found):
            advice = f"define {'them' if len(missing) > 1 else 'it'} in the class"
        raise UnknownModelError(f"the model {reference!r}: {what}: {advice}")
    return found  # type: ignore[return-value]  # it has `initial` and `step`, and `guarded` checks the rest


def unwrap_model(model: Linearizable | Specification | type) -> Specification:
    """Return the specification of a model, of a plain class, or of a `Linearizable`, which can give the class `per`."""
    prop = model if isinstance(model, Linearizable) else Linearizable(model)
    if prop.functions is not None:
        raise UnknownModelError(f"{prop.name} has functions=, but a recorded history is checked as a whole: leave it out")
    return prop.specification


def _is_specification(found: object) -> bool:
    """Return True if `found` is a `Specification` subclass defined outside Killpoint, or an instance of one."""
    kind = found if isinstance(found, type) else type(found)
    return Specification in kind.__mro__ and not kind.__module__.startswith("killpoint.")


def _defines_attribute(found: object, name: str) -> bool:
    """Return True if `found` defines the attribute, without evaluating it.  The protocol's own declaration does not count."""
    kinds = (found if isinstance(found, type) else type(found)).__mro__
    if any(name in vars(kind) for kind in kinds if kind is not Specification):
        return True
    return name in getattr(found, "__dict__", {})


def _describe_error(error: Exception, place: str) -> str:
    frame = _user_frame(error, place)
    where = f" ({frame.filename}, line {frame.lineno})" if frame is not None else ""
    said = f"{type(error).__name__}: {error}" if str(error) else type(error).__name__
    return f"{said}{where}"


def _user_frame(error: Exception, place: str) -> traceback.FrameSummary | None:
    """Return the innermost traceback frame that is in the user's module, or None."""
    stem = Path(place).stem if place.endswith(".py") else place.rpartition(".")[2]
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if Path(frame.filename) != Path(__file__)]
    return next((frame for frame in reversed(frames) if Path(frame.filename).stem == stem), None)
