"""CivicTrust's properties hold when its logs span many segments, and ended intents are compacted away."""

import pytest
import trio

from killpoint.explore.campaign.batch import Campaign, run_batch
from killpoint.model.civictrust.document import Document
from killpoint.model.civictrust.intents import IntentLog
from killpoint.model.wal import file
from killpoint.real.disk import RealDisk


@pytest.mark.slow
def test_no_schedule_breaks_a_property(monkeypatch):
    monkeypatch.setattr(file, "SEGMENT_SIZE", 1500)
    batch = run_batch(Campaign("civictrust", 3), 0, 25)
    assert not batch.failures
    assert sum(tally.struck["power-loss"] != {} for tally in batch.tallies) > 10


def test_a_log_of_intents_does_not_grow_for_ever(monkeypatch, tmp_path):
    monkeypatch.setattr(file, "SEGMENT_SIZE", 2000)
    disk = RealDisk(tmp_path, lambda *_: None)

    async def issue_many():
        log = IntentLog(disk)
        await log.recover()
        await log.begin(Document("still open", "court", "", 0.0), "d")
        for number in range(100):
            await log.begin(Document(f"{number}", "court", "", 0.0), f"{number}")
            await log.end(f"{number}", "issued")
        await log.flush()

    async def read():
        log = IntentLog(disk)
        await log.recover()
        return [intent.digest for intent in log.open_intents]

    trio.run(issue_many)
    assert sum(path.stat().st_size for path in tmp_path.iterdir()) < 4000
    assert trio.run(read) == ["d"]
