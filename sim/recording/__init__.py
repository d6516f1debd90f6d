"""The output of a run: its history, trace, log lines and digest, and the monitors that check the history."""

from .aliases import Aliases
from .digest import encode_detail
from .event_log import Chronicle
from .last_output import is_error_row, list_last_output
from .monitoring import PropertyError, check_events, finish_monitor, property_name

__all__ = [
    "Aliases",
    "Chronicle",
    "PropertyError",
    "check_events",
    "encode_detail",
    "finish_monitor",
    "is_error_row",
    "list_last_output",
    "property_name",
]
