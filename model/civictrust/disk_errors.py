"""Handling of a full or failing disk: the node stops, waits and restarts from the disk.

The node discards its in-memory state, because it cannot know how much of it is durable.  Its peers treat it as down meanwhile.
"""

import errno

import trio

from ...properties.history import Value
from ...sim.host import Host
from .health import Mode

__all__ = ["describe_disk_error", "wait_for_disk"]

PAUSE = 1.0
"""Seconds before the node restarts."""

TROUBLE = frozenset({errno.EIO, errno.ENOSPC, errno.EDQUOT, errno.EROFS, errno.EMFILE, errno.ENFILE})
"""The disk errors that may be temporary.  Any other error is treated as a bug."""


def describe_disk_error(error: BaseException) -> str | None:
    """Return the message of a temporary disk error, or None for other errors.  A group must contain only temporary disk errors."""
    if isinstance(error, BaseExceptionGroup):
        messages = [describe_disk_error(part) for part in error.exceptions]
        return None if None in messages else messages[0]
    return str(error) if isinstance(error, OSError) and error.errno in TROUBLE else None


async def wait_for_disk(host: Host, trouble: str) -> None:
    """Report the `disk-error` mode and refuse requests for `PAUSE` seconds."""
    host.observe(mode=Mode.DISK_ERROR.value, trouble=trouble)
    with trio.move_on_after(PAUSE):
        while True:
            message = await host.receive()
            if isinstance(message.body, tuple):
                message.reply(answer(host.name, message.body, trouble))


def answer(name: str, body: tuple[Value, ...], trouble: str) -> Value:
    """Answer a status request and refuse all other requests."""
    if body == ("status",):
        return (("name", name), ("mode", Mode.DISK_ERROR.value), ("trouble", trouble))
    return ("refused", f"the disk of {name} does not work: {trouble}")
