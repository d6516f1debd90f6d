"""Decide which files are observed, and name them for a report."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from ....sim.base.frames import is_installed, is_program, strip_site_packages

__all__ = ["is_observed", "shorten_path"]

_ROOTS = Path(__file__).parents[3], Path(__file__).resolve().parents[3]
_OURS = tuple(f"{root.as_posix()}/{name}/" for root in _ROOTS for name in ("explore", "properties", "report", "testing", "killpoint"))
_MODELS = tuple(f"{root.as_posix()}/model/" for root in _ROOTS)
_TOOLS = ("_pytest/", "pluggy/", "pytest_", "hypothesis/", "coverage/", "sniffio/", "attr/", "sortedcontainers/", "killpoint/")
"""The installed packages that run tests, or that trio's scheduler calls."""


@cache
def is_observed(filename: str) -> bool:
    """Return True for a file of the user or of an installed package that the program uses."""
    if filename.startswith(_MODELS):
        return True
    if not is_program(filename) or filename.startswith(_OURS):
        return False
    return not (is_installed(filename) and shorten_path(filename).startswith(_TOOLS))


def shorten_path(filename: str) -> str:
    """Return the path of an installed file below `site-packages`, and the name of any other file as schedules give it."""
    if is_installed(filename):
        return strip_site_packages(filename)
    parts = filename.split("/")
    return "/".join(parts[-2:]) if parts[-1] == "__init__.py" else parts[-1]
