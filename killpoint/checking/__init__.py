"""Checking a recorded history: what `killpoint check` does, without the terminal.

`catalog` names everything that a history can be held to, `question` is what somebody asks of one, `examined` answers it.  `own` finds
specifications of the user's own, `limits` ends what takes too long or too much.
"""

from ..properties.isolation import LEVELS, WORKLOADS
from ..properties.readers import ReadError
from .catalog import CHECKERS, CONSISTENCY, ISOLATION, MODELS, UnknownModelError, fitting, functions_known, functions_of, models, none_fits
from .request import Question
from .runner import Examined, as_meant, check, examine
from .user_models import is_reference

__all__ = [
    "CHECKERS",
    "CONSISTENCY",
    "ISOLATION",
    "LEVELS",
    "MODELS",
    "WORKLOADS",
    "Examined",
    "Question",
    "ReadError",
    "UnknownModelError",
    "as_meant",
    "check",
    "examine",
    "fitting",
    "functions_known",
    "functions_of",
    "is_reference",
    "models",
    "none_fits",
]
