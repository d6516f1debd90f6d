"""The content store: signed documents by digest, on the host's disk.

Documents stored at the same time share one file, a **pack**, and so one write and one sync.  A pack has a version line, then one line per
document with its digest and its `content_of` bytes.  A document stored alone gets its own file, named after its digest.

A file is written under a temporary name, synced and renamed, and then its directory is synced.  So a crash never leaves a partial file
under a final name.  Reads check the content against the digest.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from hashlib import sha256

import trio

from ...sim.host import Disk
from ..wal.file import removing_after_error
from .document import Signed, content_of, holds, parse_signed
from .sharing import SharedSync

__all__ = ["ContentStore", "StoreCorruptionError"]

PACK = ".pack"
PARTIAL = ".partial"

OWN_NAME = re.compile(r"[0-9a-f]{64}(\.pack)?(\.partial)?")
"""The names of the store's files.  Other files in its directory are left alone."""

HEADER = b"civictrust-pack 1\n"

PACK_BYTES = 1 << 20
"""Maximum size of a pack's documents in bytes.  A larger document gets its own file."""


class StoreCorruptionError(ValueError):
    """A stored file does not match its document's digest."""


class ContentStore:
    """The documents in one directory of a disk."""

    def __init__(self, disk: Disk, directory: str = "store") -> None:
        self._disk = disk
        self._directory = directory
        self._files: dict[str, str] = {}  # file name by digest
        self._waiting: dict[str, Signed] = {}
        self.unlogged: dict[str, None] = {}
        """The digests of stored documents that have not been passed to `mark_logged` yet."""
        # Retries, peers' copies and recovery may put and remove the same document concurrently.
        self._changing = trio.Lock()
        self._written = SharedSync(self._write_waiting)

    def __contains__(self, digest: object) -> bool:
        """Return True if the document is in the in-memory index.  The disk is not read."""
        return digest in self._files

    async def put(self, signed: Signed) -> None:
        """Store a document durably, unless it is already stored."""
        await self.put_all((signed,))

    async def put_all(self, documents: Iterable[Signed]) -> None:
        """Store several documents durably."""
        new = [signed for signed in documents if signed.digest not in self._files]
        for signed in new:
            self.unlogged[signed.digest] = None
            self._waiting[signed.digest] = signed
        if new:
            await self._written()

    async def _write_waiting(self) -> None:
        """Write the queued documents.  After an error or cancellation, unwritten ones stay queued for the next call."""
        for batch in _split_into_batches(tuple(self._waiting.values())):
            async with self._changing:
                documents = [signed for signed in batch if signed.digest in self._waiting]  # others were removed meanwhile
                if not documents:
                    continue
                name, content = _build_file(documents)
                await self.write_file(name, content)
                for signed in documents:
                    self._files[signed.digest] = name
                    self._waiting.pop(signed.digest, None)

    async def write(self, signed: Signed) -> None:
        """Write a document to its own file, even if it is already stored."""
        await self.write_file(*_build_file((signed,)))

    async def write_file(self, name: str, content: bytes) -> None:
        """Write a file atomically and durably."""
        path = f"{self._directory}/{name}"
        async with removing_after_error(self._disk, path + PARTIAL):
            await self._disk.write(path + PARTIAL, content)
            await self._disk.fsync(path + PARTIAL)
        await self._disk.rename(path + PARTIAL, path)
        await self._disk.fsync_directory(self._directory)

    async def get(self, digest: str) -> Signed | None:
        """Return the document with this digest, or None if it is not stored.

        Raises:
            StoreCorruptionError: The stored content does not match the digest.
        """
        content = await self.read_content(digest)
        return None if content is None else parse_signed(content)

    async def read_content(self, digest: str) -> bytes | None:
        """Like `get`, but return the stored bytes without parsing them."""
        name = self._files.get(digest, digest)
        if "." in digest or not OWN_NAME.fullmatch(digest):
            return None  # a client's text must not name another file, which would be quarantined as damaged
        try:
            content = await self._disk.read(f"{self._directory}/{name}")
        except FileNotFoundError:
            if self._files.get(digest) == name:
                raise StoreCorruptionError(f"{self._directory}/{name} is missing") from None
            return None
        if name.endswith(PACK):
            content = _find_in_pack(content, digest)
        if not holds(content, digest):
            raise StoreCorruptionError(f"{self._directory}/{name} does not hold document {digest}")
        return content

    async def check(self) -> tuple[dict[str, bytes], tuple[str, ...]]:
        """Like `scan`, but return the contents of the intact documents by digest."""
        whole: dict[str, bytes] = {}

        def keep(digest: str, content: bytes) -> bool:
            whole[digest] = content
            return True

        _, damaged = await self.scan(keep)
        return whole, damaged

    async def scan(self, is_signed: Callable[[str, bytes], bool]) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Read every file.  Return the digests of the intact documents, and the digests of the damaged or missing documents.

        Cost: one disk read per file, and one file in memory.
        """
        whole = []
        damaged = []
        members: dict[str, list[str]] = {}
        for digest, name in self._files.items():
            members.setdefault(name, []).append(digest)
        for name, digests in members.items():
            try:
                content = await self._disk.read(f"{self._directory}/{name}")
            except FileNotFoundError:
                content = b""
            lines = {line[:64]: line[65:] for line in content.split(b"\n")} if name.endswith(PACK) else {name.encode(): content}
            for digest in digests:
                line = lines.get(digest.encode(), b"")
                if holds(line, digest) and is_signed(digest, line):
                    whole.append(digest)
                elif self._files.get(digest) == name:  # otherwise it was removed meanwhile
                    damaged.append(digest)
        return tuple(whole), tuple(damaged)

    async def digests(self) -> tuple[str, ...]:
        """Return the sorted digests of all documents."""
        return tuple(sorted(self._files))

    def mark_logged(self, digest: str) -> None:
        """Record that the document has a log entry."""
        self.unlogged.pop(digest, None)

    async def quarantine(self, digest: str) -> None:
        """Quarantine a damaged document by moving its remains to `damaged/DIGEST`."""
        async with self._changing:
            name = self._files.pop(digest, digest)
            with suppress(FileNotFoundError):  # a deleted file has no remains
                if name.endswith(PACK):
                    content = await self._disk.read(f"{self._directory}/{name}")
                    await self._disk.write(f"damaged/{digest}", _find_in_pack(content, digest))
                    await self._rewrite_pack(name, content, digest)
                else:
                    await self._disk.rename(f"{self._directory}/{digest}", f"damaged/{digest}")
                    await self._disk.fsync_directory(self._directory)

    async def remove(self, digest: str) -> None:
        """Remove a document durably."""
        async with self._changing:
            self.unlogged.pop(digest, None)
            self._waiting.pop(digest, None)
            name = self._files.pop(digest, digest)
            path = f"{self._directory}/{name}"
            if not await self._disk.exists(path):
                return
            if name.endswith(PACK):
                await self._rewrite_pack(name, await self._disk.read(path), digest)
            else:
                await self._disk.remove(path)
                await self._disk.fsync_directory(self._directory)

    async def _rewrite_pack(self, name: str, content: bytes, without: str) -> None:
        """Rewrite a pack without the document whose digest is `without`."""
        gone = without.encode() + b" "
        await self.write_file(name, b"".join(line for line in content.splitlines(keepends=True) if not line.startswith(gone)))

    async def rebuild_index(self) -> tuple[tuple[str, str], ...]:
        """Rebuild the index after a restart.  Delete temporary files and sync the directory, since callers will rely on its files.

        Return a (path, problem) pair for each pack with a bad header or a line that has no readable digest.
        """
        damaged = []
        for name in filter(OWN_NAME.fullmatch, await self._disk.list(self._directory)):
            path = f"{self._directory}/{name}"
            if name.endswith(PARTIAL):
                await self._disk.remove(path)
            elif name.endswith(PACK):
                content = await self._disk.read(path)
                lines = content.splitlines(keepends=True)
                digests = [digest for digest in map(_parse_line_digest, lines[1:]) if digest]
                self._files.update(dict.fromkeys(digests, name))
                self.unlogged.update(dict.fromkeys(digests))
                if content[: len(HEADER)] != HEADER or len(digests) != len(lines) - 1:
                    damaged.append((path, f"there are lines that are no document, or the first is not {HEADER.decode().strip()!r}"))
            else:
                self._files[name] = name
                self.unlogged[name] = None
        with suppress(FileNotFoundError):  # an empty store has no directory
            await self._disk.fsync_directory(self._directory)
        return tuple(damaged)


def _split_into_batches(documents: Sequence[Signed]) -> Iterator[Sequence[Signed]]:
    """Split documents into groups that each fit in one file."""
    first = size = 0
    for place, signed in enumerate(documents):
        size += len(content_of(signed))
        if size > PACK_BYTES and place > first:
            yield documents[first:place]
            first, size = place, len(content_of(signed))
    if documents:
        yield documents[first:]


def _build_file(documents: Sequence[Signed]) -> tuple[str, bytes]:
    """Return the file name and content for these documents.  The name depends on their digests, so no other file is overwritten."""
    if len(documents) == 1:
        return documents[0].digest, content_of(documents[0])
    name = sha256("".join([signed.digest for signed in documents]).encode()).hexdigest()
    return name + PACK, HEADER + b"".join([b"%b %b\n" % (signed.digest.encode(), content_of(signed)) for signed in documents])


def _find_in_pack(pack: bytes, digest: str) -> bytes:
    """Return a document's content from a pack, or empty bytes if it is not found."""
    name = b"\n" + digest.encode() + b" "
    start = pack.find(name) + len(name)
    return b"" if start < len(name) else pack[start : pack.find(b"\n", start)]


def _parse_line_digest(line: bytes) -> str:
    """Return the digest at the start of a pack's line, or "" if the line is malformed."""
    digest = line[:64].decode("ascii", "replace")
    return digest if line[64:65] == b" " and line.endswith(b"\n") and all(letter in "0123456789abcdef" for letter in digest) else ""
