"""The manifest: which shards there are, what was removed from them, and up to which transaction they hold everything.

It stands in two files.  Each is replaced by rename, the second when the first is durable, and whatever an older manifest needs (shards,
log) is removed only when both are.  So each of the two is a whole index at every moment, and damage to one loses nothing.
"""

from __future__ import annotations

import struct
from pathlib import Path
from zlib import crc32

import msgspec

from ..wal.ordinary import read_file, replace_ordinary
from .errors import DamageError, DirectoryError, StorageError
from .settings import Config

__all__ = ["FILES", "Entry", "Lost", "Manifest", "check_manifests", "is_written", "read_manifest", "write_manifest"]

FILES = ("manifest", "manifest.copy")
VERSION = 1
MAGIC = b"SHARDEX\n"
_HEAD = struct.Struct("<8sII")


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """A shard: its file, how many postings it has, one bit for each that was removed (empty for none), and the centroid of the others."""

    file: str
    count: int
    removed: bytes
    centroid: bytes


class Lost(msgspec.Struct, frozen=True, array_like=True):
    """What a recovery gave up: transactions `first` to `last` (0 if nobody can tell how many), or so many `postings` of a shard."""

    first: int
    last: int
    postings: int
    file: str
    why: str

    def __str__(self) -> str:
        if self.postings:
            what = f"{self.postings} postings are lost"
        elif not self.last:
            what = f"transaction {self.first} and what followed it are lost, if there was any"
        else:
            what = f"transaction {self.first} is lost" if self.first == self.last else f"transactions {self.first} to {self.last} are lost"
        return f"{self.file}: {self.why}; {what}"


class Manifest(msgspec.Struct, frozen=True):
    """An index but for its log.

    `generation` counts manifests.  `applied` is the last transaction whose effects are in the shards, `sequence` the first record of the
    log that may hold a later one.
    """

    config: Config
    generation: int = 0
    applied: int = 0
    sequence: int = 1
    shards: tuple[Entry, ...] = ()
    lost: tuple[Lost, ...] = ()

    def number_of(self, sequence: int) -> int:
        """The transaction in a record of the log: from `sequence` on each has one."""
        return self.applied + 1 + sequence - self.sequence

    def encode(self) -> bytes:
        """As a file."""
        body = msgspec.msgpack.encode(self)
        return _HEAD.pack(MAGIC, VERSION, crc32(body)) + body

    @classmethod
    def decode(cls, data: bytes) -> Manifest:
        """From a file.

        Raises:
            DirectoryError: a newer version wrote it.
            ValueError: it is damaged.
        """
        if len(data) < _HEAD.size:
            raise ValueError("it is empty" if not data else "it is cut off")
        magic, version, checksum = _HEAD.unpack_from(data)
        if magic != MAGIC:
            raise ValueError("it does not begin as a manifest does")
        if version > VERSION:
            raise DirectoryError(f"the index has version {version} of the format, and this reads version {VERSION}: use a newer Killpoint")
        if crc32(data[_HEAD.size :]) != checksum:
            raise ValueError("it is not what was written")
        return msgspec.msgpack.decode(data[_HEAD.size :], type=cls)


def write_manifest(directory: Path, manifest: Manifest) -> None:
    """Make it the index's manifest, durable in both files.

    Raises:
        OSError: it cannot be written; the old one or this one holds.
    """
    data = manifest.encode()
    for name in FILES:
        replace_ordinary(directory / name, data)


def is_written(directory: Path, manifest: Manifest) -> bool:
    """Whether a manifest whose writing has failed may be there nevertheless."""
    try:
        return any(read_file(directory / name) == manifest.encode() for name in FILES)
    except OSError:
        return True


def read_manifest(directory: Path) -> tuple[Manifest, tuple[str, ...]]:
    """The latest manifest, and what is wrong with either file, as sentences.

    Raises:
        DirectoryError: there is none, or a newer version wrote it.
        DamageError: both files are damaged.
        StorageError: the disk does not give them.
    """
    manifest, damaged, interrupted = check_manifests(directory)
    stale = (f"{directory / FILES[1]} is of another generation: a crash came between the two",) if interrupted else ()
    return manifest, damaged + stale


def check_manifests(directory: Path) -> tuple[Manifest, tuple[str, ...], bool]:
    """Return the latest manifest, the damage to either file, and whether a write stopped between the two.  Raises as `read_manifest`."""
    found: list[Manifest] = []
    wrong = []
    missing = 0
    unreadable = False
    for name in FILES:
        path = directory / name
        try:
            found.append(Manifest.decode(read_file(path)))
        except FileNotFoundError:
            missing += 1
            wrong.append(f"{path} is missing")
        except ValueError as error:
            wrong.append(f"{path} is damaged: {error}")
        except OSError as error:
            unreadable = True
            wrong.append(f"{path} cannot be read: {error.strerror or error}")
    if missing == len(FILES):
        raise DirectoryError(f"there is no index in {directory}: create one with `shardex build`")
    if not found and unreadable:  # that says nothing of what is stored
        raise StorageError(f"{'; '.join(wrong)}: look at the disk")
    if not found:
        raise DamageError(f"{'; '.join(wrong)}: restore one of the two from a copy")
    return max(found, key=lambda manifest: manifest.generation), tuple(wrong), found[0].generation != found[-1].generation
