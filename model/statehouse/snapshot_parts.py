"""Split the members of a large JSON object into batches, because msgspec has no incremental decoder."""

import re
from collections.abc import Callable, Iterable, Iterator

import msgspec

__all__ = ["decode_members", "split_members"]


_TOKEN = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|[{}]', re.DOTALL)


def decode_members[T](parts: Iterable[bytes], opening: bytes, decode: Callable[[bytes], T]) -> Iterator[T]:
    """Yield the result of `decode` for consecutive batches of members, each as an object of its own.

    Args:
        parts: The compact text between the object's braces, cut anywhere.  The value of each member is an object.
        opening: The bytes between a member's name and its content.  They only serve to guess where a batch can end.
        decode: Decodes an object.

    Raises:
        ValueError: The text cannot be decoded.

    Cost: linear time, and memory for a few copies of one part or one member.
    """
    pending: list[bytes] = []
    size = needed = 0
    for part in parts:
        pending.append(part)
        size += len(part)
        if size < needed:
            continue
        text = b"".join(pending)
        end, batch = _decode_whole_members(text, opening, decode)
        if batch is not None:
            yield batch
            text = text[end + 1 :]
        pending, size = [text], len(text)
        needed = 2 * size  # so that a long member is not searched again for each part
    yield decode(b"".join((b"{", *pending, b"}")))


def _decode_whole_members[T](text: bytes, opening: bytes, decode: Callable[[bytes], T]) -> tuple[int, T | None]:
    """Decode the members before a comma between two members.  Return the comma's offset and the result, or None without such a comma.

    A wrong guess does no harm, because text that ends inside a member never decodes.
    """
    last = text.rfind(opening)
    end = text.rfind(b'},"', 0, max(last, 0)) + 1
    if not end:
        return 0, None
    try:
        return end, decode(b"{%b}" % text[:end])
    except msgspec.DecodeError:
        end = _find_last_separator(text)
    if not end:
        return 0, None
    return end, decode(b"{%b}" % text[:end])


def split_members(text: bytes) -> Iterator[bytes]:
    """Yield each member of the compact text between an object's braces, at any depth of nesting.

    Raises:
        msgspec.DecodeError: The text ends inside a member.
    """
    start = 0
    for end in _find_member_ends(text):
        yield text[start:end]
        start = end + 1
    if start < len(text):
        raise msgspec.DecodeError("it ends inside a member")


def _find_last_separator(text: bytes) -> int:
    """Return the offset of the last comma between two members, or 0."""
    return max((end for end in _find_member_ends(text) if end < len(text)), default=0)


def _find_member_ends(text: bytes) -> Iterator[int]:
    """Yield the offset after each whole member.  This is exact, but ten times slower than decoding."""
    depth = 0
    for token in _TOKEN.finditer(text):
        character = text[token.start()]
        if character == ord("{"):
            depth += 1
        elif character == ord("}"):
            depth -= 1
            if depth == 0:
                yield token.end()
