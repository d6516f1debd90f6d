"""What a run leaves behind: its history, trace, log lines and digest, and the monitors that check the history."""

from .digest import encode_detail
from .event_log import Chronicle
from .last_output import list_last_output
from .monitoring import PropertyError, check_events

__all__ = ["Chronicle", "PropertyError", "check_events", "encode_detail", "list_last_output"]
