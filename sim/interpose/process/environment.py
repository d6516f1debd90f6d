"""Give an incarnation its own copy of `os.environ` when it first changes a variable, as Flask's server does.

A host never sees the real machine's proxy variables.

Other hosts, later starts and C code do not see the copy.  `os.putenv` itself changes only the real environment, so it remains an escape.
"""

import os
import sys
from collections.abc import MutableMapping
from typing import Any

from ...base.frames import walk_host_frames
from ...base.proxies import INHERITED_PROXIES, drop_real_proxies
from ...engines.patches import Patch, for_hosts, patch_each
from ...engines.process_state import ProcessState, state_of
from .. import current as running
from ..escapes import allows_escapes

__all__ = ["PATCHES"]

_ENVIRON: Any = type(os.environ)
_real_set, _real_delete, _real_putenv = _ENVIRON.__setitem__, _ENVIRON.__delitem__, os.putenv


def _find_process() -> ProcessState | None:
    """Return the state of the calling host.  Return None in an app or a marked test, which has replaced the whole environment."""
    machine = running.machine()
    if machine is None or os.putenv is not _real_putenv:
        return None
    return state_of(machine)


def _get_variables(environ: object) -> Any:
    process = _find_process()
    real = vars(environ)["_data"]
    if process is None:
        return real
    if process.environment is not None:
        return process.environment
    return drop_real_proxies(real) if INHERITED_PROXIES else real


def _set_variables(environ: object, variables: object) -> None:
    vars(environ)["_data"] = variables


def _is_real_change() -> bool:
    """Return True if a change must reach the real environment.  An import runs only once, so later starts would lack its variables."""
    frames = walk_host_frames(sys._getframe())
    return allows_escapes() or any(frame.f_code.co_name == "<module>" and frame.f_globals.get("__name__") != "__main__" for frame in frames)


def _copy_once(process: ProcessState, environ: object) -> dict[bytes, bytes]:
    if process.environment is None:
        process.environment = drop_real_proxies(vars(environ)["_data"])
    return process.environment


def _set(environ: Any, key: object, value: object) -> None:
    process = _find_process()
    if process is None:
        _real_set(environ, key, value)
        return
    name, content = environ.encodekey(key), environ.encodevalue(value)
    if _is_real_change():
        _real_set(environ, key, value)
        vars(environ)["_data"][name] = content
    else:
        _copy_once(process, environ)[name] = content


def _delete(environ: Any, key: object) -> None:
    process = _find_process()
    name = environ.encodekey(key)
    if process is None or _is_real_change():
        _real_delete(environ, key)
        vars(environ)["_data"].pop(name, None)
    elif _copy_once(process, environ).pop(name, None) is None:
        raise KeyError(key)


PATCHES = (
    Patch(_ENVIRON, "_data", property(_get_variables, _set_variables)),
    Patch(_ENVIRON, "__setitem__", _set),
    Patch(_ENVIRON, "__delitem__", _delete),
    Patch(_ENVIRON, "clear", MutableMapping.clear),  # Python would clear the real environment in one call
    # Only C code could have changed a host's variables unseen, so reloading would just replace them with the real process's.
    *patch_each(os, for_hosts, {"reload_environ": lambda _machine: None}),
)
