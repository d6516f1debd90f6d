"""Let waitress accept a host's connections.

With `select`, waitress closes each connection whose descriptor is 1,024 or more, as every simulated one is.  The simulated `select`
applies that limit to the numbers that a real process would have, so hosts skip waitress's check.
"""

import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from ...engines.patches import Toggle
from .. import current as running
from .private_names import PrivateNames

__all__ = ["PATCHES", "PRIVATE_NAMES", "adapt_waitress"]

PRIVATE_NAMES = (PrivateNames("waitress", "3.1.1", "waitress.server", ("BaseWSGIServer._uses_select",)),)


def _uses_real_select(real: Callable[[Any], bool], server: Any) -> bool:
    return running.machine() is None and real(server)


def _find_server_class() -> Any:
    return getattr(sys.modules.get("waitress.server"), "BaseWSGIServer", None)


def adapt_waitress() -> None:
    """Replace the check if waitress is imported.  A host can import it at any time, so call this whenever one of its sockets listens."""
    kind = _find_server_class()
    real = getattr(kind, "_uses_select", None)
    if real is not None and not isinstance(real, partial):
        kind._uses_select = partial(_uses_real_select, real)


def _restore_waitress() -> None:
    """Undo `adapt_waitress`."""
    kind = _find_server_class()
    adapted = getattr(kind, "_uses_select", None)
    if isinstance(adapted, partial):
        kind._uses_select = adapted.args[0]


PATCHES = (Toggle(adapt_waitress, _restore_waitress),)
