"""CivicTrust's properties hold when its logs span many segments, and ended intents are compacted away."""

import pytest
import trio

from killpoint.explore.campaign import search
from killpoint.explore.catalog import find_scenario
from killpoint.model.civictrust.document import Document
from killpoint.model.civictrust.intents import IntentLog
from killpoint.model.wal import file
from killpoint.real.disk import RealDisk


@pytest.mark.slow
def test_no_schedule_breaks_a_property(monkeypatch):
    monkeypatch.setattr(file, "SEGMENT_SIZE", 1500)
    records = []
    assert search(find_scenario("civictrust"), seed=3, examples=25, each=lambda _number, record: records.append(record)) is None
    assert sum(any(strike.fault == "power-loss" and strike.struck for strike in record.strikes) for record in records) > 10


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
