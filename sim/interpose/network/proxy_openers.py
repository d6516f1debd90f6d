"""Keep hosts from the real machine's proxy in an opener of `urllib` that was built outside them, as by an earlier call of `urlopen`."""

import os
from collections.abc import Callable, Iterable
from typing import Any

from ...base.proxies import INHERITED_PROXIES
from ...engines.patches import Patch, for_hosts_with_real, patch_each

__all__ = ["PATCHES"]


def _uses_real_proxy(handler: object, scheme: str) -> bool:
    proxies = getattr(handler, "proxies", None)
    if not isinstance(proxies, dict) or not isinstance(proxies.get(scheme), str):
        return False
    name, address = os.fsencode(f"{scheme}_proxy"), os.fsencode(proxies[scheme])
    is_real = address in (INHERITED_PROXIES.get(name), INHERITED_PROXIES.get(name.upper()))
    return is_real and address not in (os.environb.get(name), os.environb.get(name.upper()))


def _call_chain(_machine: object, real: Callable[..., Any], opener: object, chain: dict[str, list[object]], kind: str, *rest: Any) -> Any:
    handlers = [handler for handler in chain.get(kind, ()) if not _uses_real_proxy(handler, kind)]
    return real(opener, {kind: handlers}, kind, *rest)


def _create_patches() -> Iterable[Patch]:
    if not INHERITED_PROXIES:
        return ()
    from urllib.request import OpenerDirector  # noqa: PLC0415  # it is slow to import, and few machines have a proxy

    return patch_each(OpenerDirector, for_hosts_with_real, {"_call_chain": _call_chain})


PATCHES = tuple(_create_patches())
