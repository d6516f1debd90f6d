"""Make a plain script import the user's modules afresh at each start, as a new process would.

Otherwise a module that caches what `main` wrote would show it to `check`, although the crash has lost it.  The standard library and
installed packages stay loaded: many of them cannot be imported twice in one process.
"""

import sys

from ...sim.interpose import current as running
from ..support.sources import is_user_module

__all__ = ["script_imports"]


class _ScriptImports:
    """An import finder that finds nothing.  It notes the top-level names that the host of a script imports for the first time."""

    def __init__(self) -> None:
        self._names: dict[str, None] = {}
        self._scripts: tuple[type, ...] = ()

    def find_spec(self, name: str, *_: object, **__: object) -> None:
        """Note the name, and leave the import to the other finders."""
        machine = running.machine()
        if machine is not None and "." not in name and isinstance(machine.world.scenario, self._scripts):
            self._names[name] = None

    def reset(self, scripts: type) -> None:
        """Unload the user's modules that scripts have imported so far.  `scripts` is the base class of their scenarios."""
        self._scripts = (scripts,)
        if self not in sys.meta_path:
            sys.meta_path.insert(0, self)
        if not self._names:
            return
        names, self._names = self._names, {}
        packages: dict[str, dict[str, str | None]] = {}
        for name, module in list(sys.modules.items()):
            if (top := name.partition(".")[0]) in names:
                packages.setdefault(top, {})[name] = getattr(module, "__dict__", {}).get("__file__")
        for members in packages.values():
            files = {name: path for name, path in members.items() if path is not None}
            if files and all(path.endswith(".py") and is_user_module(name, path) for name, path in files.items()):  # no compiled code
                for name in members:
                    del sys.modules[name]


script_imports = _ScriptImports()
