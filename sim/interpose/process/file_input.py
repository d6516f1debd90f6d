"""Give each process its own current input of `fileinput`, which that module keeps in a global."""

import fileinput
from types import FunctionType
from typing import Any

from ...engines.patches import for_hosts_with_real, patch_each
from ...engines.process_state import Incarnation, state_of

__all__ = ["PATCHES"]

_FUNCTIONS = ("input", "close", "nextfile", "filename", "lineno", "filelineno", "fileno", "isfirstline", "isstdin")


def _call(machine: Incarnation, real: FunctionType, /, *args: Any, **kwargs: Any) -> Any:
    """Call a function of `fileinput` with the process's copy of the module's globals."""
    return state_of(machine).bind(real, {"_state": None})(*args, **kwargs)


PATCHES = patch_each(fileinput, for_hosts_with_real, dict.fromkeys(_FUNCTIONS, _call))
