"""Report broken entry points in the commands that list checkers, fault kinds and nemeses."""

import sys

from ..properties._support.plugins import PluginGroup

__all__ = ["load_and_warn"]


def load_and_warn[T](group: PluginGroup[T]) -> dict[str, T]:
    """Return a group's working plugins by name, and print a warning on standard error for each broken one."""
    plugins, errors = group.load_all()
    sys.stderr.writelines(f"warning: {error}\n" for error in errors)
    return plugins
