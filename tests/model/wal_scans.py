"""Parse one file of a write-ahead log with the functions that recovery uses."""

from pathlib import Path

from killpoint.model.wal import framing
from killpoint.model.wal.reading import Segment, judge
from killpoint.model.wal.segment import VERSION, Ending, Header, survey


def scan(data: bytes) -> framing.Scan:
    """Parse a single log file and return its records and how it ends.  Accept the output of `WalFile` and format version 1."""
    header = Header.decode(data)
    if header is None or header.version != VERSION:
        return framing.scan(data)
    segment = Segment(Path(), header.epoch, header.first)
    found = survey(data, header.first, segment.seed)
    damaged = judge(segment, data, found)
    segment.stretches = found.stretches[:1] if found.stretches and found.stretches[0].first == header.first else ()
    records = tuple(record for _, record in segment.records(data, 0))
    if damaged:
        missing = 0 if damaged[0].first is None or damaged[0].last is None else damaged[0].last + 1 - damaged[0].first
        return framing.Scan(records, framing.Ending.CORRUPT, damaged[0].offset, damaged[0].reason, missing)
    if data[found.end :].strip(b"\0") and found.ending is Ending.TORN:
        reason = f"the last {len(data) - found.end} bytes are not a whole record, and none follows"
        return framing.Scan(records, framing.Ending.TORN, found.end, reason)
    return framing.Scan(records, framing.Ending.CLEAN, len(data))
