"""A task that is cancelled keeps the slot of a semaphore.

The marker lets the timeout expire, because it lasts at most a second.

    pytest examples/guides/leaked_slot.py    # fails
"""

import asyncio
from contextlib import suppress

import pytest


async def use(slots):
    await slots.acquire()
    await asyncio.sleep(0.01)
    slots.release()  # belongs in a finally block


@pytest.mark.killpoint
async def test_a_timeout_frees_the_slot():
    slots = asyncio.Semaphore(1)
    with suppress(TimeoutError):
        async with asyncio.timeout(1):
            await use(slots)
    assert not slots.locked()
