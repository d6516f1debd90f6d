"""Run the numbered schedules of a scenario on one process or many, and store the results."""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .loop import search

__all__ = ["search"]


def __getattr__(name: str) -> object:
    """Import a public name on first use, so that importing a small module of this package does not load the rest."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(".loop", __name__), name)
