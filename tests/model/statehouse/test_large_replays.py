"""The replay of a large commit holds one of its messages at a time."""

import tracemalloc

import pytest
import trio

from killpoint.model.statehouse import messages as m
from killpoint.model.statehouse.engine import Engine, RecordKey, Settings
from killpoint.model.statehouse.server import Service

VALUES, SIZE = 40, 100_000


@pytest.mark.medium
def test_a_replay_needs_little_more_than_the_decoded_commit():
    async def main():
        engine = await Engine.open(Settings(use_memory=True), log=lambda _: None)
        txn = engine.begin()
        for number in range(VALUES):
            engine.write(txn, RecordKey("", "a", str(number)), {"text": "x" * SIZE})
        await engine.commit(txn)
        service = Service(engine)
        service.event_limit = 2 * SIZE
        tracemalloc.start()
        try:
            parts = service._handle_replay(m.encode(m.ReplayRequest("", "a")))
            counts = [len(m.decode_event_part(part)[0].operations) async for part in parts]
            return counts, tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
            await engine.close()

    counts, peak = trio.run(main)
    assert counts == [1] * VALUES
    assert peak < 1.5 * VALUES * SIZE
