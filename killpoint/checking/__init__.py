"""Check recorded histories.  This is the library behind `killpoint check`.

`catalog` describes the registered checkers, `request` parses what the user asks for, and `runner` performs the check.  `user_models`
loads user specifications, and `limits` enforces the time and memory limits.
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
