"""Execute a plain script as a module: with its folder first on the import path, and under a name that `pickle` finds."""

import ast
import sys
from importlib.machinery import ModuleSpec, SourceFileLoader
from pathlib import Path
from types import ModuleType

from ..support.sources import is_user_module
from ..support.user_modules import put_first

__all__ = ["ScriptModule"]

_SPARE_NAME = "__script__"
"""The name of a script whose own name belongs to a library."""


class ScriptModule:
    """A compiled script.

    Attributes:
        package: The dotted name of the package that holds it, or "".
        full_name: Its dotted name.
        folders: The start of its import path.
    """

    def __init__(self, file: Path, source: str, tree: ast.Module) -> None:
        self.file = file
        self._code = compile(source, str(file), "exec", dont_inherit=True)
        root = next((folder for folder in file.parents if not (folder / "__init__.py").is_file()), file.parent)
        self.package = ".".join(file.parent.relative_to(root).parts)
        self._name = _SPARE_NAME if _is_taken(file) else file.stem
        self.full_name = f"{self.package}.{file.stem}" if self.package else self._name
        # A script that imports its own package runs only with `python -m`, under which the package's `json.py` hides nothing.
        self.folders = (root,) if _imports_package(tree, self.package) else (file.parent, root)
        if str(file.parent) not in sys.path:
            sys.path.append(str(file.parent))

    def execute(self) -> ModuleType:
        """Return a new module in which the script has run."""
        put_first(*self.folders)
        module = sys.modules[self._name] = ModuleType(self._name)
        module.__file__, module.__package__ = str(self.file), self.package or None
        # Formatting a traceback warns about a module without a loader.
        module.__loader__ = loader = SourceFileLoader(self.full_name, str(self.file))  # type: ignore[assignment]
        module.__spec__ = ModuleSpec(self.full_name, loader, origin=str(self.file))
        exec(self._code, vars(module))  # noqa: S102  # the user asked to run this script
        return module


def _is_taken(file: Path) -> bool:
    """Return True if a script cannot have the name of its file in `sys.modules`."""
    if file.stem in sys.stdlib_module_names or file.stem == "__main__" or "." in file.stem:
        return True
    loaded = sys.modules.get(file.stem)
    return loaded is not None and not is_user_module(file.stem, getattr(loaded, "__file__", None) or "")


def _imports_package(tree: ast.Module, package: str) -> bool:
    """Return True if a script has a relative import, or imports from the top of its package."""
    names = []
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom):
            names.append(package if node.level else node.module or "")
        elif isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
    return bool(package) and any(name.partition(".")[0] == package.partition(".")[0] for name in names)
