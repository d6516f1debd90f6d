"""Import Killpoint's modules with the original standard library, even while a test has replaced parts of it.

The simulator keeps and patches the clocks, sockets and entropy that it finds at import.  freezegun, pytest-socket and `mock.patch` replace
those for a while, so the simulator would keep a fake for the rest of the process.  The originals are therefore put back during each import.
"""

import gc
import sys
from collections.abc import Sequence
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from types import BuiltinFunctionType, FunctionType, ModuleType

__all__ = ["install"]

_NAMES = {
    "datetime": "date datetime",
    "os": "getloadavg getpid getrandom urandom",
    "random": "getrandbits random",
    "socket": "getaddrinfo gethostbyname gethostname socket",
    "sqlite3": "connect",
    "time": "asctime clock_gettime clock_gettime_ns ctime gmtime localtime monotonic monotonic_ns perf_counter perf_counter_ns "
    "process_time process_time_ns sleep strftime thread_time thread_time_ns time time_ns",
}
"""The attributes that must be original, by module."""

_HEAP_TYPE = 1 << 9

_originals: dict[tuple[str, str], object] = {}


def _is_original(value: object, module: ModuleType, name: str) -> bool:
    """Return True if `value` is the object that a standard module defines under `name`."""
    home = module.__name__
    if type(value) is FunctionType:
        return value.__globals__ is vars(module) and value.__qualname__ == name
    if type(value) is BuiltinFunctionType:
        if home == "random":
            return value.__self__ is module._inst and value.__name__ == name
        return value.__module__ in (home, f"_{home}", "posix", "nt") and value.__name__ == name
    if type(value) is type and (value.__module__, value.__qualname__) == (home, name):
        return home != "datetime" or not value.__flags__ & _HEAP_TYPE  # the module also defines unused classes in Python
    return False


def _find_original(module: ModuleType, name: str) -> object:
    """Return the original of an attribute, or its present value if the original is gone.  Whoever replaced it has usually kept it."""
    present = vars(module)[name]
    if _is_original(present, module, name):
        return present
    bases = object.__subclasses__()
    kept = getattr(sys.modules.get("_killpoint_pytest"), "ORIGINALS", {}).get(module.__name__, ())
    candidates = [*kept, *bases, *(kind for base in bases for kind in type.__subclasses__(base)), *gc.get_objects()]
    return next((each for each in candidates if _is_original(each, module, name)), present)


def _list_replaced() -> list[tuple[dict[str, object], str, object]]:
    """Return the namespace, the name and the original of each attribute that is replaced now."""
    replaced = []
    for home, names in _NAMES.items():
        namespace = getattr(sys.modules.get(home), "__dict__", {})
        for name in filter(namespace.__contains__, names.split()):
            if (home, name) not in _originals:
                _originals[home, name] = _find_original(sys.modules[home], name)
            if namespace[name] is not _originals[home, name]:
                replaced.append((namespace, name, _originals[home, name]))
    return replaced


class _UnpatchedLoader(Loader):
    """A loader that puts the originals back while `real` executes a module."""

    def __init__(self, real: Loader) -> None:
        self._real = real

    def __getattr__(self, name: str) -> object:
        """Pass on the loader's other methods, such as the `get_code` that `python -m` calls."""
        return getattr(self._real, name)

    def exec_module(self, module: ModuleType) -> None:
        assert module.__spec__ is not None
        module.__loader__ = module.__spec__.loader = self._real  # type: ignore[assignment]
        replaced = _list_replaced()
        fakes = [(namespace, name, namespace[name]) for namespace, name, _ in replaced]
        try:
            for namespace, name, original in replaced:
                namespace[name] = original
            self._real.exec_module(module)
        finally:
            for namespace, name, fake in fakes:
                namespace[name] = fake


class _Finder(MetaPathFinder):
    def find_spec(self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if not fullname.startswith(f"{__package__}.") or not _list_replaced():
            return None
        spec = PathFinder.find_spec(fullname, path, target)
        if spec is not None and spec.loader is not None:
            spec.loader = _UnpatchedLoader(spec.loader)
        return spec


def install() -> None:
    """Add the finder.  It does nothing while all attributes are original."""
    sys.meta_path.insert(0, _Finder())
