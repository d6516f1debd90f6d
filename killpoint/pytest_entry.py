"""The entry point that pytest loads in every project of the environment.  PYTEST_DONT_REWRITE

A project that does not use Killpoint must keep working, whatever its version of pytest.  So the plugin proper is loaded only if it can be.
Otherwise a session that does use Killpoint stops with the reason, because its tests would silently lose their options and checks.
"""

from __future__ import annotations

import sys
from importlib import import_module

import pytest

OLDEST = 8


def _problem() -> str:
    major = pytest.__version__.partition(".")[0]
    if major.isdigit() and int(major) < OLDEST:
        return f"Killpoint needs pytest {OLDEST} or later, and this is pytest {pytest.__version__}: upgrade pytest"
    try:
        import_module(f"{__package__}.pytest_plugin")
    except Exception as error:  # noqa: BLE001  # no error of ours may stop another project's tests
        return f"Killpoint's pytest plugin cannot be loaded ({type(error).__name__}: {error}): reinstall Killpoint"
    return ""


_PROBLEM = _problem()

pytest_plugins = [] if _PROBLEM else [f"{__package__}.pytest_plugin"]


def pytest_collection_finish() -> None:
    """Stop a session whose test modules have imported Killpoint's clusters or machines without the plugin.

    Raises:
        UsageError: the plugin could not be loaded.
    """
    if _PROBLEM and f"{__package__}.testing" in sys.modules:
        raise pytest.UsageError(_PROBLEM)
