"""Recognize the ends of one memory channel.  trio's public interface does not connect them."""

import trio

__all__ = ["resolve_channel"]


def resolve_channel(value: object) -> object:
    """Return the object that all ends of a memory channel share, if `value` is such an end.  Return any other value unchanged."""
    if type(value) is trio.MemorySendChannel or type(value) is trio.MemoryReceiveChannel:
        return value._state
    return value
