"""Give each incarnation its own `disabled`, `propagate` and `filters` of every logger.  `interpose/process/logs.py` does that for handlers.

`logging.config` disables the loggers that already exist.  Loggers are never deleted, so a restarted program would find the loggers of its
earlier start, and silence itself.  Here a logger counts as existing only if the incarnation has asked for it.
"""

import logging
import logging.config
from copy import copy
from typing import Any

from ...engines.patches import Patch
from .. import current as running
from ..process.logs import state_of

__all__ = ["PATCHES"]

_get_logger = logging.Manager.getLogger
_handle_existing = logging.config._handle_existing_loggers  # type: ignore[attr-defined]


class _HostAttribute:
    """A descriptor whose value belongs to the running incarnation.  It starts as the value outside the simulation."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __get__(self, logger: logging.Logger | None, _owner: type | None = None) -> Any:
        if logger is None:
            return self
        shared, machine = vars(logger)[self._name], running.machine()
        if machine is None:
            return shared
        if isinstance(shared, list):
            return state_of(machine).setdefault((logger, self._name), copy(shared))
        return state_of(machine).get((logger, self._name), shared)

    def __set__(self, logger: logging.Logger, value: object) -> None:
        machine = running.machine()
        if machine is None or self._name not in vars(logger):  # a new logger sets its defaults
            vars(logger)[self._name] = value
        else:
            state_of(machine)[logger, self._name] = value


def _note_request(manager: logging.Manager, name: str) -> logging.Logger:
    logger = _get_logger(manager, name)
    if (machine := running.machine()) is not None:
        state_of(machine)[name, "requested"] = True
    return logger


def _handle_requested(existing: list[str], children: list[str], disable: bool) -> None:
    if (machine := running.machine()) is not None:
        existing = [name for name in existing if name in children or (name, "requested") in state_of(machine)]
    _handle_existing(existing, children, disable)


PATCHES = (
    *(Patch(logging.Logger, name, _HostAttribute(name)) for name in ("disabled", "propagate", "filters")),
    Patch(logging.Manager, "getLogger", _note_request),
    Patch(logging.config, "_handle_existing_loggers", _handle_requested),
)
