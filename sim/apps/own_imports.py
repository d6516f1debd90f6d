"""Choose the app's own modules that its zygote imports for `preload="all"`.  `processes/guest/killpoint_own_imports.py` is the other side.

These modules act on each other, so their order matters.  The zygote therefore imports them in the order of the learning run, and stops at
the first that it cannot share.
"""

from collections.abc import Mapping
from contextlib import suppress

import msgspec

from ..state.packages import is_checkout_path
from .command import Command

__all__ = ["OwnImports", "read_own_imports"]


class ImportResult(msgspec.Struct, frozen=True):
    """One import of a module in the learning run.  See `processes/guest/killpoint_import_results.py`."""

    environment: Mapping[str, int]
    values: Mapping[str, int]
    imported: tuple[str, ...]


class OwnImports(msgspec.Struct, frozen=True):
    """The app's own modules in a zygote.

    Attributes:
        modules: The modules to import, in order.
        origins: The file of each module that those may import, by name.
        excluded: Why another module must not be imported, as a clause, by name.
        results: The distinct results that the import of each module had in hosts.
        inputs: The other files of the project that the imports read.
        loaded: All modules that the zygote has afterwards.
        obstacle: Why `modules` does not have all of them, as a clause, or "".
    """

    modules: tuple[str, ...] = ()
    origins: Mapping[str, str] = {}
    excluded: Mapping[str, str] = {}
    results: Mapping[str, tuple[ImportResult, ...]] = {}
    inputs: tuple[str, ...] = ()
    loaded: tuple[str, ...] = ()
    obstacle: str = ""

    def limit(self, output: str) -> OwnImports:
        """Return the imports that have succeeded, given the output of a zygote that has tried them."""
        try:
            tried = msgspec.json.decode(output.rpartition("\n")[2], type=OwnImports)
        except msgspec.DecodeError:
            return OwnImports(obstacle="each start imports your modules, because an import has ended the zygote")
        return msgspec.structs.replace(self, modules=tried.modules, inputs=tried.inputs, loaded=tried.loaded, obstacle=tried.obstacle)


def read_own_imports(command: Command, notes: Mapping[tuple[str, str], None], sources: Mapping[str, str]) -> OwnImports:
    """Return the imports that the notes of a learning run show.  `sources` has the paths of the project's modules."""
    results = _read_results(notes)
    modules: dict[str, None] = {}
    origins: dict[str, str] = {}
    excluded: dict[str, str] = {}
    for kind, text in notes:
        name, _, origin = text.partition(" ")
        if kind not in ("import", "late-import") or name.endswith("__main__"):
            continue
        if name.partition(".")[0] in command.reload:
            excluded[name] = "is named in `reload`"
            continue
        if name == "uvloop":
            excluded[name] = "each start must replace"
            continue
        if origin.startswith("/") and is_checkout_path(origin):
            modules[name] = None
        if kind == "late-import":
            excluded[name] = "is imported after gevent or eventlet"
        elif origins.setdefault(name, origin) != origin:
            excluded[name] = "the app imports from two different files"
        elif name in modules and origin not in sources:
            excluded[name] = "is not a source file of the project"
        elif name in modules and name not in results:
            excluded[name] = "does not finish its import in a run without faults"
    if not modules:
        return OwnImports(obstacle=f"{command.argv[0]} shares no module of yours, because it imports none outside `reload`")
    return OwnImports(tuple(modules), {name: origin for name, origin in origins.items() if name not in excluded}, excluded, results)


def _read_results(notes: Mapping[tuple[str, str], None]) -> dict[str, tuple[ImportResult, ...]]:
    results: dict[str, tuple[ImportResult, ...]] = {}
    for name, _, fields in (text.partition(" ") for kind, text in notes if kind == "import-result"):
        with suppress(msgspec.DecodeError):  # the notes of two processes can interleave
            results[name] = (*results.get(name, ()), msgspec.json.decode(fields, type=ImportResult))
    return results
