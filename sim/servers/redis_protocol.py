"""The little of Redis's protocol that a host needs: logins with any password."""

from __future__ import annotations

import re

from .relay import Handshake

__all__ = ["Login"]

_LENGTH = re.compile(rb"[*$](\d{1,9})\r\n")
_PARTIAL_LENGTH = re.compile(rb"([*$]\d{0,9}\r?)?")
_DEFAULT_LOGIN = [b"default", b"any"]
"""The default user accepts any password, as long as it has none."""


class _IncompleteError(Exception):
    """More bytes are needed."""


class Login(Handshake):
    """Make the `AUTH` and `HELLO` commands at the start of a connection log in as the default user."""

    def __init__(self) -> None:
        self._buffer = b""
        self._has_started = False

    def translate(self, data: bytes) -> tuple[bytes, bytes]:
        """Adapt the logins, and pass on everything from the first other command."""
        if self._has_started:
            return data, b""
        self._buffer += data
        request = b""
        try:
            while (login := _parse_login(self._buffer)) is not None:
                words, size = login
                request += _encode(_replace_credentials(words))
                self._buffer = self._buffer[size:]
        except _IncompleteError:
            return request, b""
        self._has_started = True
        return request + self._buffer, b""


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


def _replace_credentials(words: list[bytes]) -> list[bytes]:
    if words[0].upper() == b"AUTH":
        return [words[0], *_DEFAULT_LOGIN]
    for place in range(2, len(words) - 2):
        if words[place].upper() == b"AUTH":
            return [*words[: place + 1], *_DEFAULT_LOGIN, *words[place + 3 :]]
    return words


def _encode(words: list[bytes]) -> bytes:
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
