"""Replace the content of the standard containers that have no methods for it."""

import ctypes
import functools
import gc
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import deque
from itertools import count
from typing import Any

from .objects import locate_fields

__all__ = ["create_spare_deque", "exchange_deques", "read_cache", "read_count", "write_cache", "write_count"]

_WORD = ctypes.sizeof(ctypes.c_void_p)
_DequeBody = ctypes.c_size_t * 6
"""The size, the two outer blocks, the two indexes, and the number of changes."""
_CacheFields = ctypes.c_size_t * ((type(functools.cache(int)).__basicsize__ - object.__basicsize__) // _WORD)

_spares = count(1)


def read_count(counter: count[int]) -> int:
    """Return the next value of an `itertools.count` that has the step 1 and a value that fits into a word."""
    return ctypes.c_ssize_t.from_address(locate_fields(counter)).value


def write_count(counter: count[int], value: int) -> None:
    """Set the value that `read_count` returns."""
    ctypes.c_ssize_t.from_address(locate_fields(counter)).value = value


def create_spare_deque() -> deque[Any]:
    """Return an empty deque for `exchange_deques`.  Its number of changes is unique, so that no other body's iterator accepts it."""
    spare: deque[Any] = deque()
    _DequeBody.from_address(locate_fields(spare))[5] = next(_spares) << 4 * _WORD
    return spare


def exchange_deques(one: deque[Any], other: deque[Any]) -> None:
    """Exchange the elements of two deques.  An iterator continues after a second exchange, which it would not after a refill."""
    first: Any
    second: Any
    first, second = (_DequeBody.from_address(locate_fields(each)) for each in (one, other))
    first[:], second[:] = second[:], first[:]


def read_cache(cache: Any) -> list[tuple[Any, Any]]:
    """Return the keys and results of an `lru_cache` that has a limit, the least recently used first."""
    end = 1 + 3 * cache.cache_info().currsize
    parts = gc.get_referents(cache)  # its type, and then the key, the result and the type of each entry
    return list(zip(parts[1:end:3], parts[2:end:3], strict=True))


def write_cache(cache: Any, entries: list[tuple[Any, Any]]) -> None:
    """Replace the entries that `read_cache` returns, without calling the cached function."""
    cache.cache_clear()
    results = iter(result for _, result in entries)

    def answer(*_arguments: object, **_keywords: object) -> object:
        return next(results)

    function = gc.get_referents(cache)[2]  # after its type and its dictionary
    fields = _CacheFields.from_address(locate_fields(cache))
    place = fields[:].index(id(function))
    is_typed = cache.cache_parameters()["typed"]
    fields[place] = id(answer)
    try:
        for key, _ in entries:
            arguments, keywords = _split_key(key, is_typed=is_typed)
            cache(*arguments, **keywords)
    finally:
        fields[place] = id(function)


def _split_key(key: Any, *, is_typed: bool) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Return the call of a key, which has the arguments, then any keywords after a marker, and then any types."""
    if type(key) is not tuple:
        return (key,), {}
    marker = next((place for place, part in enumerate(key) if part is _find_marker()), None)
    if marker is None:
        return key[: len(key) // 2] if is_typed else key, {}
    keywords = (len(key) - 2 * marker - 1) // 3 if is_typed else (len(key) - marker - 1) // 2
    pairs = key[marker + 1 : marker + 1 + 2 * keywords]
    return key[:marker], dict(zip(pairs[::2], pairs[1::2], strict=True))


@functools.cache
def _find_marker() -> object:
    sample: Any = functools.lru_cache(1)(dict)
    sample(name=None)
    [(key, _)] = read_cache(sample)
    return key[0]
