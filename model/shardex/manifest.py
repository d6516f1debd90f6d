"""The manifest, which lists the shards, their removed postings, and the last transaction that they include.

It is stored in two files.  Each is replaced by a rename, and the second only after the first is durable.  Shards and log segments that an
older manifest needs are removed only after both are durable.  Each file therefore describes a complete index at all times, and damage to
one loses nothing.
"""

import struct
from pathlib import Path
from zlib import crc32

import msgspec

from ..wal.ordinary import read_file, replace_file_atomically
from .errors import DamageError, DirectoryError, StorageError
from .settings import Config

__all__ = ["FILES", "Entry", "Lost", "Manifest", "check_manifests", "is_written", "read_manifest", "write_manifest"]

FILES = ("manifest", "manifest.copy")
VERSION = 1
MAGIC = b"SHARDEX\n"
_HEAD = struct.Struct("<8sII")


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """The manifest's entry for a shard.

    `count` includes removed postings.  `removed` is a bitmap of those, or empty if there are none.  `centroid` covers only the remaining
    postings.
    """

    file: str
    count: int
    removed: bytes
    centroid: bytes


class Lost(msgspec.Struct, frozen=True, array_like=True):
    """Data that a recovery dropped: either transactions `first` to `last`, or a number of `postings` from a shard.

    `last` is 0 if the number of lost transactions is unknown.  `file` is the damaged file, and `why` describes the damage.
    """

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
    """The state of an index, apart from its log.

    `generation` increases with each new manifest.  `applied` is the last transaction that the shards include.  `sequence` is the first log
    record that may hold a later one.
    """

    config: Config
    generation: int = 0
    applied: int = 0
    sequence: int = 1
    shards: tuple[Entry, ...] = ()
    lost: tuple[Lost, ...] = ()

    def transaction_number(self, sequence: int) -> int:
        """Return the number of the transaction in log record `sequence`.  From `self.sequence` on, each record holds one transaction."""
        return self.applied + 1 + sequence - self.sequence

    def encode(self) -> bytes:
        """Return the content of a manifest file."""
        body = msgspec.msgpack.encode(self)
        return _HEAD.pack(MAGIC, VERSION, crc32(body)) + body

    @classmethod
    def decode(cls, data: bytes) -> Manifest:
        """Parse the content of a manifest file.

        Raises:
            DirectoryError: A newer version wrote it.
            ValueError: It is damaged.
        """
        if len(data) < _HEAD.size:
            raise ValueError("it is empty" if not data else "it is cut off")
        magic, version, checksum = _HEAD.unpack_from(data)
        if magic != MAGIC:
            raise ValueError("it does not start with a manifest header")
        if version > VERSION:
            raise DirectoryError(
                f"the index has version {version} of the format, but this program reads version {VERSION}: use a newer Killpoint"
            )
        if crc32(data[_HEAD.size :]) != checksum:
            raise ValueError("its checksum does not match")
        return msgspec.msgpack.decode(data[_HEAD.size :], type=cls)


def write_manifest(directory: Path, manifest: Manifest) -> None:
    """Write the manifest durably to both files.

    Raises:
        OSError: A write failed.  Either the old manifest or the new one is in effect.
    """
    data = manifest.encode()
    for name in FILES:
        replace_file_atomically(directory / name, data)


def is_written(directory: Path, manifest: Manifest) -> bool:
    """Return whether a manifest may be on disk although writing it failed."""
    for name in FILES:
        try:
            if read_file(directory / name) == manifest.encode():
                return True
        except FileNotFoundError:
            continue
        except OSError:
            return True
    return False


def read_manifest(directory: Path) -> tuple[Manifest, tuple[str, ...]]:
    """Return the latest manifest, and a message for each problem with its two files.

    Raises:
        DirectoryError: There is no manifest, or a newer version wrote it.
        DamageError: Neither file is valid.
        StorageError: Neither file is usable, and at least one had a read error.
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
    if not found and unreadable:  # a read error does not prove damage
        raise StorageError(f"{'; '.join(wrong)}: check the disk for errors, then try again")
    if not found:
        raise DamageError(f"{'; '.join(wrong)}: restore either manifest file from a copy")
    return max(found, key=lambda manifest: manifest.generation), tuple(wrong), found[0].generation != found[-1].generation
