"""Import Killpoint and Hypothesis from their bytecode under pytest.  PYTEST_DONT_REWRITE

pytest rewrites the assertions of every package whose distribution has a plugin, wherever the plugin's module is.  It parses and compiles
each module again: in every new environment, and in every session that cannot write bytecode.  That takes longer than finding and shrinking
a simple bug.  `PYTEST_DONT_REWRITE` does not avoid the parsing, and pytest has no public way to unmark a package.  So a finder ahead of
pytest's import hook gives these modules the ordinary loader.

The top-level modules stay with pytest.  Otherwise a second session in the process would warn that it cannot rewrite them.
"""

import sys
from collections.abc import Sequence
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

__all__ = ["install"]


def _is_spared(name: str) -> bool:
    """Return True for a submodule of Killpoint, and for one of Hypothesis once the project uses Killpoint.  Others see no change."""
    if name.startswith("hypothesis."):
        return f"{__package__}.sim" in sys.modules or f"{__package__}.testing" in sys.modules
    return name.startswith(f"{__package__}.")


class _Finder(MetaPathFinder):
    def find_spec(self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        return PathFinder.find_spec(fullname, path, target) if _is_spared(fullname) else None  # pytest looks modules up in the same way


def install() -> None:
    """Add the finder just ahead of pytest's import hook.  Do nothing if there is no hook, as outside pytest."""
    for place, finder in enumerate(sys.meta_path):
        if type(finder).__module__.startswith("_pytest."):
            sys.meta_path.insert(place, _Finder())
            return
