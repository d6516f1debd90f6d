"""Load the checkers, fault kinds and nemeses that installed packages declare as entry points.

Scanning the installed packages takes tens of milliseconds, so callers do it only for listings and for names that are not built in.
"""

import sys
from collections.abc import Callable
from functools import cache
lazy from importlib.metadata import EntryPoint, entry_points

from .phrases import escape_unprintable

__all__ = ["PluginError", "PluginGroup", "list_entry_points"]


class PluginError(ValueError):
    """An entry point cannot be used."""


class PluginGroup[T]:
    """The entry points of one group, each imported on first use.

    Args:
        group: The group's name, such as `killpoint.checkers`.
        convert: Takes an entry point's name and object, and returns the plugin.  Raises `PluginError` if the object is unsuitable.
        is_reserved: Returns True for an entry point that would replace something built in.  Such an entry point is never imported.
    """

    def __init__(self, group: str, convert: Callable[[str, object], T], is_reserved: Callable[[EntryPoint], bool]) -> None:
        self._group = group
        self._convert = convert
        self._is_reserved = is_reserved
        self._loaded: dict[tuple[str, str], T] = {}

    def names(self) -> list[str]:
        """Return the declared names, sorted, without importing anything."""
        return list(list_entry_points(self._group))

    def find(self, name: str) -> T | None:
        """Return the named plugin, or None if no package declares it.

        Raises:
            PluginError: It cannot be imported, is unsuitable, or its name is taken.
        """
        points = list_entry_points(self._group).get(name)
        if points is None:
            return None
        point = points[0]
        try:
            return self._load_entry_point(*points)
        except (Exception, SystemExit) as error:  # importing a package can raise anything
            reason = str(error) if isinstance(error, PluginError) else f"{type(error).__name__}: {error}"
            message = " ".join(f"the entry point {name!r} in {self._group} ({point.value}) cannot be used: {reason}".split())
            raise PluginError(escape_unprintable(message)) from error

    def _load_entry_point(self, point: EntryPoint, *duplicates: EntryPoint) -> T:
        if duplicates:
            raise PluginError(f"{duplicates[0].value} has the same name, so uninstall or rename one of them")
        if (point.name, point.value) not in self._loaded:
            if self._is_reserved(point):
                raise PluginError("its name is built into Killpoint, so rename it")
            self._loaded[point.name, point.value] = self._convert(point.name, point.load())
        return self._loaded[point.name, point.value]

    def load_all(self) -> tuple[dict[str, T], list[str]]:
        """Return the working plugins by name, and an error message for each broken one."""
        plugins, errors = {}, []
        for name in self.names():
            try:
                plugin = self.find(name)
            except PluginError as error:
                errors.append(str(error))
            else:
                assert plugin is not None
                plugins[name] = plugin
        return plugins, errors


def list_entry_points(group: str) -> dict[str, list[EntryPoint]]:
    """Return a group's entry points, sorted by name.  The installed packages are read once for each `sys.path`."""
    return _scan_entry_points(group, tuple(sys.path))


@cache
def _scan_entry_points(group: str, _path: tuple[str, ...]) -> dict[str, list[EntryPoint]]:
    """Return a group's entry points by name.  `_path` makes a change of `sys.path` miss the cache."""
    found: dict[str, list[EntryPoint]] = {}
    unique = {(point.name, point.value): point for point in entry_points(group=group)}
    for key in sorted(unique):
        found.setdefault(key[0], []).append(unique[key])
    return found
