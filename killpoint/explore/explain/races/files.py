"""Decide which files are observed, and name them for a report."""

from ....sim.base.frames import is_installed, is_module, is_program
from ....sim.base.origins import cache_per_project, find_origin
from ....sim.threaded import name_own_file

__all__ = ["is_observed", "shorten_path"]

_TOOLS = ("_pytest", "pluggy", "hypothesis", "coverage", "sniffio", "attr", "sortedcontainers", "killpoint", "_killpoint_pytest")
"""The packages that run tests, or that trio's scheduler calls."""


@cache_per_project
def is_observed(filename: str) -> bool:
    """Return True for a file of the user or of an installed package that the program uses."""
    if not is_program(filename) or is_module(filename, *_TOOLS):
        return False
    return not (is_installed(filename) and find_origin(filename).package.startswith("pytest_"))


def shorten_path(filename: str) -> str:
    """Return the path of an installed file below `site-packages`, and the name of any other file as schedules give it."""
    return find_origin(filename).path if is_installed(filename) else name_own_file(filename)
