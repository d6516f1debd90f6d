"""The little of Redis's protocol that a host needs: logins with any password, and an `INFO` that repeats."""

import re

from ..processes.links import Handshake

__all__ = ["DEFAULT_USER", "Login", "encode_command"]

DEFAULT_USER = b"default"

_LENGTH = re.compile(rb"[*$](\d{1,9})\r\n")
_PARTIAL_LENGTH = re.compile(rb"([*$]\d{0,9}\r?)?")
_DEFAULT_LOGIN = [DEFAULT_USER, b"any"]
"""The default user accepts any password, as long as it has none."""

_SET_USER = re.compile(rb"(?i)\bacl\s+(?:\$\d+\s+)?setuser\s+(?:\$\d+\s+)?(\S+)\s")
_SET_PASSWORD = re.compile(rb"(?i)\srequirepass\s")
_OVERLAP = 256
"""The bytes of a client's previous data that are searched again, because a command may arrive in pieces."""

_INFO = re.compile(rb"([$=])(\d{1,7})\r\n(?=(?:txt:)?# (?:Server|Clients|Memory)\r\n)")
_REAL_FACTS = re.compile(
    rb"(?m)^(allocator_\w+|used_memory_rss|total_system_memory|mem_fragmentation_\w+|rss_overhead_\w+)(_human)?:[^\r]*"
)
"""The fields of `INFO` that depend on the real machine, or on the addresses that the allocator got."""


class _IncompleteError(Exception):
    """More bytes are needed."""


class Login(Handshake):
    """Make the `AUTH` and `HELLO` commands at the start of a connection log in as the default user.

    A login stays as it is if `defined` has its user or the default one.  The users that a client defines are added to `defined`.
    """

    def __init__(self, defined: set[bytes] | None = None) -> None:
        self._defined = set() if defined is None else defined
        self._buffer = self._recent = b""
        self._has_asked_for_info = False
        self._has_started = False

    def translate(self, data: bytes) -> tuple[bytes, bytes]:
        """Adapt the logins, and pass on everything from the first other command."""
        self._watch_commands(data)
        if self._has_started:
            return data, b""
        self._buffer += data
        request = b""
        try:
            while (login := _parse_login(self._buffer)) is not None:
                words, size = login
                request += encode_command(_replace_credentials(words, self._defined))
                self._buffer = self._buffer[size:]
        except _IncompleteError:
            return request, b""
        self._has_started = True
        return request + self._buffer, b""

    def _watch_commands(self, data: bytes) -> None:
        text = self._recent + data
        self._recent = text[-_OVERLAP:]
        lower = text.lower()
        self._has_asked_for_info |= b"info\r\n" in lower or b"info " in lower
        if b"setuser" in lower:
            self._defined.update(_SET_USER.findall(text))
        if b"config" in lower and b"set" in lower and _SET_PASSWORD.search(text):
            self._defined.add(DEFAULT_USER)

    def translate_reply(self, data: bytes) -> bytes:
        """Set the fields of `INFO` that would not repeat to 0."""
        if not self._has_asked_for_info or b"# Memory\r\n" not in data:
            return data
        parts = []
        end = 0
        for header in _INFO.finditer(data):
            if header.start() >= end and header.end() + int(header[2]) <= len(data):
                parts.append(data[end : header.start()])
                end = header.end() + int(header[2])
                text = _REAL_FACTS.sub(rb"\1\2:0", data[header.end() : end])
                parts.append(b"%s%d\r\n%s" % (header[1], len(text), text))
        return b"".join([*parts, data[end:]])


def _parse_length(data: bytes, start: int) -> tuple[int, int] | None:
    """Return the length at `start` and the position after it, or None if there is something else."""
    if found := _LENGTH.match(data, start):
        return int(found[1]), found.end()
    if _PARTIAL_LENGTH.fullmatch(data, start):
        raise _IncompleteError
    return None


def _parse_login(data: bytes) -> tuple[list[bytes], int] | None:
    """Return the words and the size of the first command, or None if it is not a login."""
    header = _parse_length(data, 0)
    if header is None or not header[0]:
        return None
    count, end = header
    words: list[bytes] = []
    while len(words) < count:
        length = _parse_length(data, end)
        if length is None:
            return None
        size, start = length
        end = start + size + 2
        if end > len(data):
            raise _IncompleteError
        words.append(data[start : start + size])
        if words[0].upper() not in (b"AUTH", b"HELLO"):
            return None
    return words, end


def _replace_credentials(words: list[bytes], defined: set[bytes]) -> list[bytes]:
    if DEFAULT_USER in defined:
        return words
    if words[0].upper() == b"AUTH":
        return words if len(words) == 3 and words[1] in defined else [words[0], *_DEFAULT_LOGIN]
    for place in range(2, len(words) - 2):
        if words[place].upper() == b"AUTH" and words[place + 1] not in defined:
            return [*words[: place + 1], *_DEFAULT_LOGIN, *words[place + 3 :]]
    return words


def encode_command(words: list[bytes]) -> bytes:
    """Return a command as Redis expects it."""
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
