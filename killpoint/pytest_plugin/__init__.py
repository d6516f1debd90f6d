"""The parts of the pytest plugin that `_killpoint_pytest.py` imports once a session uses Killpoint.  PYTEST_DONT_REWRITE"""

from importlib import import_module

import pytest

_HOOKS = "_killpoint_pytest"
"""The module for which this package's name is a released alias.  The parts never load it, and get its state as arguments."""


def pytest_addhooks(pluginmanager: pytest.PytestPluginManager) -> None:
    """Register the plugin if a session asks for it by this module's name."""
    hooks = import_module(_HOOKS)
    if not pluginmanager.is_registered(hooks):  # as an entry point if possible, or pytest would register it again
        pluginmanager.load_setuptools_entrypoints("pytest11", name="killpoint")
    if not pluginmanager.is_registered(hooks):
        pluginmanager.register(hooks)


def __getattr__(name: str) -> object:
    """Return a hook under its released path.  If the hooks were imported here, pytest would call them twice."""
    if name.startswith("pytest_"):
        return getattr(import_module(_HOOKS), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
