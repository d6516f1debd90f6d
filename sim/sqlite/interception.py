"""Redirect `sqlite3.connect` for hosts.  The function is patched in place, so every name for it is affected."""

from typing import Any

from ..engines.patches import Patch
from ..interpose import current as running
from ..interpose.native import in_place

__all__ = ["PATCHES"]


def _connect(*args: Any, **kwargs: Any) -> Any:
    with running.outside():
        from .connections import connect  # noqa: PLC0415  # most worlds never need it
    return connect(*args, **kwargs)


try:
    import _sqlite3
except ImportError:  # Python can be built without SQLite
    PATCHES: tuple[Patch, ...] = ()
else:
    PATCHES = (Patch(_sqlite3, "connect", _connect, in_place),)
