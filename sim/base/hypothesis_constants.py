"""Keep Killpoint's source out of the constants that Hypothesis draws.

Hypothesis collects the literals of every imported module outside site-packages.  With an editable installation it would parse all of
Killpoint, which takes about ten seconds in each new folder.  A seed would also draw other values than with a wheel, and after each edit.
"""

import sys
from functools import cache
from types import ModuleType

__all__ = ["exclude_own_constants"]

_PACKAGE = __name__.partition(".")[0]
_EMPTY = ModuleType("empty")


@cache
def exclude_own_constants() -> None:
    """Make the imported Hypothesis skip Killpoint's modules from now on.  Do nothing if it has renamed its private function."""
    providers = sys.modules.get("hypothesis.internal.conjecture.providers", _EMPTY)
    collect = getattr(providers, "constants_from_module", None)
    if collect is None:
        return

    def collect_unless_own(module: ModuleType, **options: object) -> object:
        package = str(getattr(module, "__name__", "")).partition(".")[0]
        is_own = package in (_PACKAGE, "_killpoint_pytest")
        return collect(_EMPTY if is_own else module, **options)

    vars(providers)["constants_from_module"] = collect_unless_own
