"""Snapshots, which store the current state as JSON so that recovery need not replay the whole history.

`snapshots/snapshot-<commit_ts>.json` has these fields:

- `version`, which is 1.
- `created_at`, in seconds since 1970.
- `commit_ts`.
- `state`, which maps `namespace:agent:key` to `value` (null if deleted), `version` and `commit_ts`.
- `checksum`, which comes last and covers all preceding bytes.  A value with a flipped bit could still be valid JSON.

In namespaces and agent ids, `:` is written as `%3A` and `%` as `%25`.  Otherwise (`a:b`, `c`) and (`a`, `b:c`) would collide.

The latest two snapshots are kept.  An unreadable snapshot costs only time: recovery uses the previous one, or replays the whole history.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from zlib import crc32

import msgspec

from ..wal.ordinary import make_directory, read_file, replace_file_atomically
from .records import Cell, RecordKey, Records

__all__ = ["Snapshots", "decode_snapshot", "encode_snapshot"]

KEPT = 2
PORTION = 5000
"""Records to encode in one call.  No other thread runs during the call."""

_NAME = re.compile(r"snapshot-(\d{1,19})\.json")
_END = re.compile(rb',"checksum":"crc32:([0-9a-f]{8})"}\s*\Z')
_END_SIZE = 40

_text = msgspec.json.Encoder().encode
_DELETED = msgspec.Raw(b"null")


class _Entry(msgspec.Struct, frozen=True, gc=False):
    value: msgspec.Raw
    version: int
    commit_ts: int


class _Snapshot(msgspec.Struct, frozen=True):
    version: int
    commit_ts: int
    state: dict[str, _Entry]


_decode = msgspec.json.Decoder(_Snapshot).decode


def encode_snapshot(records: Records, created_at: int, commit_ts: int) -> bytes:
    """Return the content of a snapshot file for `records`."""
    parts: list[bytes] = []
    entries: dict[str, _Entry] = {}
    agent, name = None, ""
    for owner, key, cell in records.cells():
        if len(entries) == PORTION:
            parts.append(_text(entries)[1:-1])
            entries = {}
        if owner != agent:
            agent, name = owner, ":".join(map(_escape_name, owner))
        entries[f"{name}:{key}"] = _Entry(_DELETED if cell.value is None else msgspec.Raw(cell.value), cell.version, cell.commit_ts)
    if entries:
        parts.append(_text(entries)[1:-1])
    data = b'{"version":1,"created_at":%d,"commit_ts":%d,"state":{%b}' % (created_at, commit_ts, b",".join(parts))
    return data + b',"checksum":"crc32:%08x"}' % crc32(data)


def decode_snapshot(data: bytes, commit_ts: int) -> Records:
    """Parse a snapshot file, which must be the one for `commit_ts`, and return its state.

    Raises:
        ValueError: The data is damaged, or is not that snapshot.
    """
    end = _END.search(data, max(len(data) - _END_SIZE, 0))
    if end is None:
        raise ValueError("it has no checksum at its end, so it is incomplete or another program wrote it")
    if crc32(memoryview(data)[: end.start()]) != int(end[1], 16):
        raise ValueError("its checksum is wrong")
    found = _decode(data)
    if found.version != 1:
        raise ValueError(f"it has version {found.version} of the format, but this program reads version 1: use a newer Killpoint")
    if found.commit_ts != commit_ts:
        raise ValueError(f"it holds the state at transaction {found.commit_ts}, but its name says {commit_ts}")
    records = Records()
    for name, entry in found.state.items():
        namespace, agent_id, key = name.split(":", 2)
        value = bytes(entry.value)
        cell = Cell(None if value == b"null" else value, entry.version, entry.commit_ts)
        records.put(RecordKey(_unescape_name(namespace), _unescape_name(agent_id), key), cell)
    records.commit_ts = found.commit_ts
    return records


def _escape_name(name: str) -> str:
    return name.replace("%", "%25").replace(":", "%3A")


def _unescape_name(name: str) -> str:
    return name.replace("%3A", ":").replace("%25", "%")


class Snapshots:
    """The snapshot files of a data directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory / "snapshots"

    def open(self) -> None:
        """Create the snapshot directory if necessary."""
        make_directory(self._directory)

    def list_newest_first(self) -> list[int]:
        """Return the `commit_ts` of each snapshot file, latest first."""
        return sorted((int(match[1]) for path in self._directory.iterdir() if (match := _NAME.fullmatch(path.name))), reverse=True)

    def path(self, commit_ts: int) -> Path:
        """Return the path of the snapshot for `commit_ts`."""
        return self._directory / f"snapshot-{commit_ts}.json"

    def load_newest_first(self, problems: list[str]) -> Iterator[tuple[Path, Records]]:
        """Yield (path, state) for each readable snapshot, latest first.  Append a message to `problems` for each skipped one."""
        for commit_ts in self.list_newest_first():
            path = self.path(commit_ts)
            try:
                records = decode_snapshot(read_file(path), commit_ts)
            except (OSError, ValueError) as error:
                problems.append(f"{path} is not used: {error}")
            else:
                yield path, records

    def write(self, commit_ts: int, data: bytes) -> None:
        """Write a snapshot atomically and durably.

        Raises:
            OSError: The file cannot be written.
        """
        replace_file_atomically(self.path(commit_ts), data)

    def remove_old(self) -> None:
        """Remove all but the latest two snapshots."""
        for commit_ts in self.list_newest_first()[KEPT:]:
            self.path(commit_ts).unlink()
