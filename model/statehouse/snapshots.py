"""Snapshots, which store the current state as JSON so that recovery need not replay the whole history.

`snapshots/snapshot-<commit_ts>.json` has these fields:

- `version`, which is 1.
- `created_at`, in seconds since 1970.
- `commit_ts`.
- `state`, which maps `namespace:agent:key` to `value` (null if deleted), `version` and `commit_ts`.
- `checksum`, which comes last and covers all preceding bytes.  A value with a flipped bit could still be valid JSON.

In namespaces and agent ids, `:` is written as `%3A` and `%` as `%25`.  Otherwise (`a:b`, `c`) and (`a`, `b:c`) would collide.

The latest two snapshots are kept.  An unreadable snapshot costs only time: recovery uses the previous one, or replays the whole history.
Retention therefore keeps the history after the previous one, and counts only snapshots whose checksum is right.
"""

import errno
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from io import BytesIO
from pathlib import Path
from typing import BinaryIO
from zlib import crc32

import msgspec

from ...properties._support.syncing import sync_path
from ..wal.ordinary import make_directory, read_file, replace_file_atomically
from .records import Cell, RecordKey, Records
from .snapshot_parts import decode_members, split_members
from .storage import is_shortage

__all__ = ["Snapshots", "check_snapshot", "decode_snapshot", "encode_snapshot_parts"]

KEPT = 2
PORTION = 5000
"""Records to encode in one call.  No other thread runs during the call."""

READ_BYTES = 2**18
"""Bytes of a snapshot to read at once."""

_NAME = re.compile(r"snapshot-(0|[1-9][0-9]{0,18})\.json")
_START = b'{"version":1,"created_at":'
_PART_BYTES = 2**15  # the allocator reuses buffers of this size, while larger ones cause page faults
_END = re.compile(rb',"checksum":"crc32:([0-9a-f]{8})"}\s*\Z')
_END_SIZE = 40
_STATE = b',"state":{'
_MEMBER = re.compile(rb'("(?:[^"\\]|\\.)*+"):\{"value":(.*),"version":(\d+),"commit_ts":(\d+)\}', re.DOTALL)

_text = msgspec.json.Encoder().encode


class _Entry(msgspec.Struct, frozen=True, gc=False):
    value: msgspec.Raw
    version: int
    commit_ts: int


class _Snapshot(msgspec.Struct, frozen=True):
    version: int
    commit_ts: int
    state: dict[str, _Entry]


_decode = msgspec.json.Decoder(_Snapshot).decode
_decode_shallow_entries = msgspec.json.Decoder(dict[str, _Entry]).decode


def encode_snapshot_parts(records: Records, created_at: int, commit_ts: int) -> Iterator[bytes]:
    """Yield the content of a snapshot file in parts, so that the state is never in memory twice."""
    prefix = _START + b'%d,"commit_ts":%d,"state":{' % (created_at, commit_ts)
    entries: dict[str, _Entry] = {}
    checksum = size = 0
    for agent, cells in records.cells_by_agent():
        name = ":".join(map(_escape_name, agent)) + ":"
        for key, cell in cells.items():
            if size >= _PART_BYTES or len(entries) == PORTION:
                part = prefix + memoryview(_text(entries))[1:-1]
                checksum = crc32(part, checksum)
                yield part
                prefix, entries, size = b",", {}, 0
            value = cell.value or b"null"
            size += len(value)
            entries[name + key] = _Entry(msgspec.Raw(value), cell.version, cell.commit_ts)
    part = prefix + memoryview(_text(entries))[1:]
    yield part + b',"checksum":"crc32:%08x"}' % crc32(part, checksum)


def decode_snapshot(data: bytes, commit_ts: int) -> Records:
    """Parse a snapshot file, which must be the one for `commit_ts`, and return its state.

    Raises:
        ValueError: The data is damaged, or is not that snapshot.
    """
    end, checksum = _find_checksum(data[-_END_SIZE:], len(data))
    _compare_checksum(checksum, [memoryview(data)[:end]])
    try:
        return _build_records(_decode(data), commit_ts)
    except RecursionError:
        return read_snapshot(BytesIO(data), commit_ts)


def check_snapshot(file: BinaryIO) -> int:
    """Check a snapshot file in parts, and return the offset of its checksum.

    Raises:
        ValueError: The file is damaged.
    """
    size = file.seek(0, os.SEEK_END)
    file.seek(max(size - _END_SIZE, 0))
    end, checksum = _find_checksum(file.read(), size)
    _compare_checksum(checksum, _read_parts(file, 0, end))
    return end


def read_snapshot(file: BinaryIO, commit_ts: int) -> Records:
    """Parse a snapshot file like `decode_snapshot`, but in parts, so that the state is never in memory twice."""
    end = check_snapshot(file)
    file.seek(0)
    head = file.read(200).partition(_STATE)[0] + _STATE
    records = _build_records(_decode(head + b"}}"), commit_ts)
    for entries in decode_members(_read_parts(file, len(head), end - 1), b'":{"value":', _decode_entries):
        _put_entries(records, entries)
    return records


def _decode_entries(text: bytes) -> dict[str, _Entry]:
    """Decode an object of entries.  Earlier releases could store a value that is nested too deeply for msgspec to skip."""
    with suppress(RecursionError):
        return _decode_shallow_entries(text)
    entries = {}
    for member in split_members(text[1:-1]):
        found = _MEMBER.fullmatch(member)
        if found is None:
            raise msgspec.DecodeError("it has an invalid entry")
        entries[msgspec.json.decode(found[1])] = _Entry(msgspec.Raw(found[2]), int(found[3]), int(found[4]))
    return entries


def _read_parts(file: BinaryIO, start: int, end: int) -> Iterator[bytes]:
    file.seek(start)
    while start < end:
        part = file.read(min(READ_BYTES, end - start))
        if not part:
            raise ValueError("it became shorter while it was read")
        start += len(part)
        yield part


def _find_checksum(ending: bytes, size: int) -> tuple[int, int]:
    """Return the offset and the value of the checksum, given the last bytes of a file and its size."""
    found = _END.search(ending)
    if found is None:
        raise ValueError("it has no checksum at its end, so it is incomplete or another program wrote it")
    return size - len(ending) + found.start(), int(found[1], 16)


def _compare_checksum(expected: int, parts: Iterable[bytes | memoryview]) -> None:
    checksum = 0
    for part in parts:
        checksum = crc32(part, checksum)
    if checksum != expected:
        raise ValueError("its checksum is wrong")


def _build_records(found: _Snapshot, commit_ts: int) -> Records:
    if found.version != 1:
        raise ValueError(f"it has version {found.version} of the format, but this program reads version 1: use a newer Killpoint")
    if found.commit_ts != commit_ts:
        raise ValueError(f"it holds the state at transaction {found.commit_ts}, but its name says {commit_ts}")
    records = Records()
    records.commit_ts = commit_ts
    _put_entries(records, found.state)
    return records


def _put_entries(records: Records, entries: dict[str, _Entry]) -> None:
    for name, entry in entries.items():
        namespace, agent_id, key = name.split(":", 2)
        value = bytes(entry.value)
        cell = Cell(None if value == b"null" else value, entry.version, entry.commit_ts)
        records.put(RecordKey(_unescape_name(namespace), _unescape_name(agent_id), key), cell)


def _escape_name(name: str) -> str:
    return name.replace("%", "%25").replace(":", "%3A")


def _unescape_name(name: str) -> str:
    return name.replace("%3A", ":").replace("%25", "%")


class Snapshots:
    """The snapshot files of a data directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory / "snapshots"
        self._unfinished: list[Path] = []
        self._checked = 0
        """The `commit_ts` of the snapshot whose checksum was last found right."""
        self.size = 0
        """The size in bytes of the snapshot that was last loaded or written."""

    def open(self) -> None:
        """Create the snapshot directory if necessary."""
        make_directory(self._directory)

    def list_newest_first(self) -> list[int]:
        """Return the `commit_ts` of each snapshot file, latest first."""
        paths = sorted(self._directory.iterdir())
        self._unfinished = [path for path in paths if path.suffix == ".partial" and _NAME.fullmatch(path.stem)]
        return sorted((int(match[1]) for path in paths if (match := _NAME.fullmatch(path.name))), reverse=True)

    def path(self, commit_ts: int) -> Path:
        """Return the path of the snapshot for `commit_ts`."""
        return self._directory / f"snapshot-{commit_ts}.json"

    def load_newest_first(self, problems: list[str]) -> Iterator[tuple[Path, Records]]:
        """Yield (path, state) for each readable snapshot, latest first.  Append a message to `problems` for each skipped one."""
        for commit_ts in self.list_newest_first():
            path = self.path(commit_ts)
            try:
                size = path.stat().st_size
                records = _load_snapshot(path, size, commit_ts)
            except (OSError, ValueError) as error:
                if is_shortage(error):
                    raise
                problems.append(f"{path} is not used: {error}")
            else:
                self.size = size
                yield path, records

    def write(self, commit_ts: int, data: bytes | Iterable[bytes]) -> None:
        """Write a snapshot atomically and durably.

        Raises:
            OSError: The file cannot be written.
        """
        path = self.path(commit_ts)
        if path.exists() and not _is_snapshot(path):
            raise FileExistsError(errno.EEXIST, "another program's file has the snapshot's name", str(path))
        replace_file_atomically(path, data)
        self.size = path.stat().st_size

    def remove_old(self) -> None:
        """Remove all but the latest two snapshots.  Leave files that only have the name of a snapshot."""
        paths = [path for path in map(self.path, self.list_newest_first()) if _is_snapshot(path)]
        for path in paths[KEPT:]:
            path.unlink()

    def remove_damaged(self, commit_ts: int) -> list[str]:
        """Remove the damaged snapshots that would displace the last sound one before `commit_ts`, which was just written.

        Return a message for each.  Cost: reads one sound snapshot.
        """
        messages = []
        for number in self.list_newest_first():
            path = self.path(number)
            if number == commit_ts or not _is_snapshot(path):
                continue
            problem = self._find_damage(number)
            if not problem:
                break
            path.unlink()
            messages.append(f"repair: {path} is removed: {problem}")
        return messages

    def _find_damage(self, commit_ts: int) -> str:
        """Return why a snapshot is unreadable, or an empty string."""
        try:
            with self.path(commit_ts).open("rb") as file:
                check_snapshot(file)
        except (OSError, ValueError) as error:
            if is_shortage(error):
                raise
            return str(error)
        self._checked = commit_ts
        return ""

    def remove_unfinished(self) -> None:
        """Remove the unfinished snapshots that the last listing found.  Ignore errors, because such a file only wastes space."""
        while self._unfinished:
            with suppress(OSError):
                self._unfinished.pop().unlink()

    def find_fallback(self, commit_ts: int, trimmed: int) -> int:
        """Return the `commit_ts` of the snapshot before the sound one at `commit_ts`.  Both are durable on return.

        Return 0 unless those are the latest two, and the earlier one is sound and later than transaction `trimmed`.
        """
        latest = [number for number in self.list_newest_first() if _is_snapshot(self.path(number))]
        if len(latest) < KEPT or latest[0] != commit_ts or latest[1] <= trimmed:
            return 0
        if latest[1] != self._checked and self._find_damage(latest[1]):
            return 0
        sync_path(self._directory)  # after a process kill, a name may be only in the page cache
        return latest[1]


def _load_snapshot(path: Path, size: int, commit_ts: int) -> Records:
    if size <= READ_BYTES:
        return decode_snapshot(read_file(path), commit_ts)
    with path.open("rb", buffering=0) as file:  # it is read in large parts
        return read_snapshot(file, commit_ts)


def _is_snapshot(path: Path) -> bool:
    """Return whether a file starts or ends like a snapshot.  One end suffices, so that a damaged snapshot counts too."""
    if not path.is_file():
        return False
    with path.open("rb") as file:
        if file.read(len(_START)) == _START:
            return True
        file.seek(max(file.seek(0, os.SEEK_END) - _END_SIZE, 0))
        return _END.search(file.read()) is not None
