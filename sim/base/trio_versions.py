"""Check the version of trio."""

import re

import trio

from .platform import UnsupportedPlatformError

__all__ = ["TRIO", "require_trio"]

TRIO = (0, 35)


def require_trio() -> None:
    """Check that the simulator knows the private parts of this trio.  Installers can override the bounds of the dependency.

    Raises:
        UnsupportedPlatformError: trio is too old or too new.  The message names the version.
    """
    version = tuple(map(int, re.findall(r"\d+", trio.__version__)[:2]))
    if version == TRIO:
        return
    known = "{}.{}".format(*TRIO)
    advice = f"run `pip install 'trio=={known}.*'`"
    if version > TRIO:
        advice += ", or look for a newer Killpoint"
    raise UnsupportedPlatformError(f"the simulator needs trio {known}, and this is trio {trio.__version__}: {advice}")
