"""Check that a package still has the private names that its adapter needs.

Most such packages are not dependencies, so no bound on their versions protects a user.  After a renaming, an adapter would silently do
nothing, which can pass a broken system or fail a correct one.
"""

import re
import sys
from dataclasses import dataclass
from functools import lru_cache
from types import FunctionType

__all__ = ["PrivateNames"]


@dataclass(frozen=True)
class PrivateNames:
    """The names that one adapter uses.

    Attributes:
        package: The name of the distribution.
        tested: The version that has all the names.  An adapter knows the earlier versions, so they may lack some.
        module: The module that has them.
        names: Paths of attributes.  The last part may be one that a class's methods assign to `self`.
        are_for_cancellations: Whether only a run with a cancellation needs them.
    """

    package: str
    tested: str
    module: str
    names: tuple[str, ...]
    are_for_cancellations: bool = False

    def describe_missing(self) -> str:
        """Return a sentence if the module is loaded and lacks a name, or else ""."""
        module = sys.modules.get(self.module)
        if module is None or getattr(getattr(module, "__spec__", None), "_initializing", False):
            return ""
        return _check(self, module)


@lru_cache(maxsize=64)
def _check(needed: PrivateNames, module: object) -> str:
    missing = next((name for name in needed.names if not _has_name(module, name)), None)
    if missing is None:
        return ""
    from importlib.metadata import PackageNotFoundError, version  # noqa: PLC0415  # slow to import

    try:
        installed = version(needed.package)
    except PackageNotFoundError:
        return ""  # a module of the user's has the same name
    if _parse(installed) < _parse(needed.tested):
        return ""
    problem = f"{needed.package} {installed} has no {needed.module}.{missing}, which Killpoint needs to simulate it"
    return f"{problem}: upgrade Killpoint, or install the tested {needed.package}=={needed.tested}"


def _has_name(owner: object, path: str) -> bool:
    for name in path.split("."):
        if name in getattr(owner, "__static_attributes__", ()):
            return True
        if not hasattr(owner, name):
            return False
        owner = getattr(owner, name)
    # Frames are recognized by the name of their code.
    return type(owner) is not FunctionType or hasattr(owner, "__wrapped__") or owner.__code__.co_name == name


def _parse(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)[:3]]
