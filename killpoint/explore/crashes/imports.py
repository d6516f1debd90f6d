"""Make a plain script import its modules afresh at each start, as a new process would.

Otherwise a module that caches what `main` wrote would show it to `check`, although the crash has lost it.  As for an app, an installed
package is imported again only if a script has changed its state.  The others stay loaded, because that is faster and many cannot be
imported twice in one process.
"""

import builtins
import sys
from collections.abc import Callable
from typing import Any

from ...sim.apps.probe import Probe
from ...sim.base.frames import part_of_importlib
from ...sim.interpose import current as running
from ...sim.threaded import as_real_thread
from ..support.sources import is_user_module

__all__ = ["script_imports"]


class _ScriptImports:
    """The top-level names that the hosts of scripts have imported, and the state of the installed packages among them."""

    def __init__(self) -> None:
        self._names: dict[str, None] = {}
        self._probe = Probe(frozenset())
        self._start = self._probe.start(frozenset())
        """One for all starts, because the unchanged packages stay loaded.  It does not watch those in `named` again."""

    @part_of_importlib
    def execute(self, load: Callable[[Any], Any], spec: Any) -> Any:
        """Import a module with `load`, and note it if a host imports it."""
        if running.machine() is None:
            return load(spec)
        if "." not in spec.name:
            self._names[spec.name] = None
        replaced, builtins.__import__ = builtins.__import__, self._start.note_import
        try:
            return self._start.execute(load, spec)
        finally:
            builtins.__import__ = replaced

    def reset(self) -> None:
        """Unload the user's modules that scripts have imported so far, and the packages that they have changed."""
        if self._probe.executed:
            self._start.named = self._find_changed_packages()
        names, self._names = self._names.keys() | self._start.named, {}
        if not names:
            return
        packages: dict[str, dict[str, str | None]] = {}
        for name, module in list(sys.modules.items()):
            if (top := name.partition(".")[0]) in names:
                packages.setdefault(top, {})[name] = getattr(module, "__dict__", {}).get("__file__")
        for package, members in packages.items():
            if package in self._start.named or _is_users_python(members):
                for name in members:
                    del sys.modules[name]

    def _find_changed_packages(self) -> frozenset[str]:
        with as_real_thread(), running.outside():
            self._start.note_changes()
            for module in sorted(self._probe.renewed):  # only an app gets new values for the globals that a fork hook resets
                self._probe.stateful[module.partition(".")[0]] = module
            return frozenset(self._probe.conclude())


def _is_users_python(members: dict[str, str | None]) -> bool:
    """Return True if all files of a package's modules are the user's, and none is compiled."""
    files = {name: path for name, path in members.items() if path is not None}
    return bool(files) and all(path.endswith(".py") and is_user_module(name, path) for name, path in files.items())


script_imports = _ScriptImports()
