"""Hide the real machine's proxy settings on macOS, where `urllib` and its users read them through `_scproxy` and not from variables."""

import sys
from importlib import import_module

from ...engines.patches import Patch, for_hosts, patch_each

__all__ = ["PATCHES"]

_FUNCTIONS = {
    "_get_proxies": lambda _machine: {},
    "_get_proxy_settings": lambda _machine: {"exclude_simple": False, "exceptions": ()},
}


def _list_patches() -> tuple[Patch, ...]:
    if sys.platform != "darwin":
        return ()
    modules = ("_scproxy", "urllib.request")  # the second keeps its own references
    return tuple(patch for name in modules for patch in patch_each(import_module(name), for_hosts, _FUNCTIONS))


PATCHES = _list_patches()
