"""Import a user's module.  This needs no simulator, so checking a recorded history works where the simulator does not."""

from __future__ import annotations

import importlib
import importlib.util
import sys
from pathlib import Path

__all__ = ["module_of", "short_path"]


def module_of(module: str) -> object:
    """Import a module by its dotted name or by the path of its file.  An exception of the module propagates."""
    if not module.endswith(".py"):
        return importlib.import_module(module)
    path = Path(module).resolve()
    known = sys.modules.get(path.stem)
    if known is not None and getattr(known, "__file__", None) == str(path):
        return known
    spec = importlib.util.spec_from_file_location(path.stem, path)
    if spec is None or spec.loader is None or not path.exists():
        raise ImportError(f"there is no file {module}")
    loaded = importlib.util.module_from_spec(spec)
    sys.modules[path.stem] = loaded
    # As under pytest, the file may import its neighbours.
    if str(path.parent) not in sys.path:
        sys.path.insert(0, str(path.parent))
    try:
        spec.loader.exec_module(loaded)
    except ImportError as error:
        del sys.modules[path.stem]
        if "attempted relative import" not in str(error):
            raise
        dotted = ".".join(path.relative_to(Path.cwd()).with_suffix("").parts) if path.is_relative_to(Path.cwd()) else path.stem
        advice = f"give its module name, {dotted}, instead of its path, and run from the folder that contains its package"
        raise ImportError(f"{module} uses relative imports: {advice}") from None
    except BaseException:
        del sys.modules[path.stem]
        raise
    return loaded


def short_path(file: str | Path) -> str:
    """Return a path relative to the working folder if it lies below that folder."""
    path = Path(file)
    return str(path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else file)
