"""Distinguish the real machine's proxy variables from those that a scenario or a test has set.  No host can reach a real proxy."""

import os
import re
from collections.abc import Mapping
from pathlib import Path

__all__ = ["INHERITED_PROXIES", "drop_real_proxies", "mark_real_proxies"]

_MARK = "_KILLPOINT_SET_PROXIES"
"""The variable that names, for a child process, the proxy variables that did not come from the real machine."""
_PROXY = re.compile(rb"(?i)(?:https?|ftps?|wss?|socks\w*|grpc|no_grpc|all|no)_proxy")


def _is_proxy(name: bytes) -> bool:
    """Return True for `http_proxy`, `NO_PROXY` and their relatives, but not for a program's own setting such as `BEHIND_PROXY`."""
    return _PROXY.fullmatch(name) is not None


def _read_initial(process: object) -> dict[bytes, bytes]:
    """Return the environment with which a process started.  If `/proc` does not have it, return the present one."""
    try:
        entries = Path(f"/proc/{process}/environ").read_bytes().split(b"\0")
    except OSError:
        entries = []
    initial = {name: value for name, equals, value in (entry.partition(b"=") for entry in entries) if equals}
    return initial or dict(os.environb)  # `setproctitle` erases the initial one


def _find_inherited() -> dict[bytes, bytes]:
    initial = _read_initial("self")
    if "PYTEST_XDIST_WORKER" in os.environ:  # the controller has run `conftest.py` before it started this process
        initial = dict(initial.items() & _read_initial(os.getppid()).items())
    chosen = os.fsencode(os.environ.get(_MARK, "")).split()
    return {name: value for name, value in initial.items() if _is_proxy(name) and name not in chosen}


INHERITED_PROXIES = _find_inherited()
"""The real machine's proxy variables."""


def drop_real_proxies(variables: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
    """Return a copy of an environment without the proxy variables that still have the real machine's values."""
    return {name: value for name, value in variables.items() if INHERITED_PROXIES.get(name) != value}


def mark_real_proxies(variables: Mapping[str, str]) -> dict[str, str]:
    """Return the environment for a child process that must give its hosts the same proxy variables as this one."""
    encoded = {os.fsencode(name): os.fsencode(value) for name, value in variables.items()}
    chosen = b" ".join(name for name in drop_real_proxies(encoded) if _is_proxy(name))
    return {**variables, _MARK: os.fsdecode(chosen)} if chosen else dict(variables)
