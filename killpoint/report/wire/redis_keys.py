"""Find the keys of a Redis command, by the key specifications of Redis 7.0."""

from collections.abc import Sequence

__all__ = ["locate_keys"]


def _assign(positions: slice, names: bytes) -> dict[bytes, slice]:
    return dict.fromkeys(names.split(), positions)


_RANGES = {
    **_assign(
        slice(0),
        b"""ACL ASKING AUTH BGREWRITEAOF BGSAVE CLIENT CLUSTER COMMAND CONFIG DBSIZE DEBUG DISCARD ECHO EXEC FAILOVER FLUSHALL FLUSHDB
        FUNCTION HELLO INFO KEYS LASTSAVE LATENCY LOLWUT MODULE MONITOR MULTI PFSELFTEST PING PSUBSCRIBE PSYNC PUBLISH PUBSUB PUNSUBSCRIBE
        QUIT RANDOMKEY READONLY READWRITE REPLCONF REPLICAOF RESET ROLE SAVE SCAN SCRIPT SELECT SENTINEL SHUTDOWN SLAVEOF SLOWLOG SPUBLISH
        SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE SWAPDB SYNC TIME UNSUBSCRIBE UNWATCH WAIT WAITAOF""",
    ),
    **_assign(slice(None), b"DEL EXISTS MGET PFCOUNT PFMERGE SDIFF SDIFFSTORE SINTER SINTERSTORE SUNION SUNIONSTORE TOUCH UNLINK WATCH"),
    **_assign(slice(2), b"BLMOVE BRPOPLPUSH COPY GEOSEARCHSTORE LCS LMOVE RENAME RENAMENX RPOPLPUSH SMOVE ZRANGESTORE"),
    **_assign(slice(-1), b"BLPOP BRPOP BZPOPMAX BZPOPMIN"),
    **_assign(slice(0, None, 2), b"MSET MSETNX"),
    **_assign(slice(1, 2), b"MEMORY OBJECT PFDEBUG XGROUP XINFO"),
    **_assign(slice(1, None), b"BITOP"),
}
"""The positions of the keys among the arguments.  Any other command has one key, which comes first."""

_STORES = (b"ZDIFFSTORE", b"ZINTERSTORE", b"ZUNIONSTORE")
_COUNTS = {
    **dict.fromkeys(b"LMPOP SINTERCARD ZDIFF ZINTER ZINTERCARD ZMPOP ZUNION".split(), 0),
    **dict.fromkeys((*b"BLMPOP BZMPOP EVAL EVALSHA EVALSHA_RO EVAL_RO FCALL FCALL_RO".split(), *_STORES), 1),
}
"""The position of the argument that counts the keys after it."""

_OPTIONS = {b"SORT": 1, b"GEORADIUSBYMEMBER": 4, b"GEORADIUS": 5, b"XREAD": 0, b"XREADGROUP": 3, b"MIGRATE": 5}
"""The position of the first option, for the commands in which an option introduces keys."""


def locate_keys(name: bytes, arguments: Sequence[bytes]) -> list[int]:
    """Return the positions of the keys among the arguments of a command.  `name` is in capitals."""
    positions = list(range(len(arguments)))
    if name in _COUNTS:
        start = _COUNTS[name] + 1
        count = b"".join(arguments[start - 1 : start])
        counted = positions[start : start + int(count)] if count.isdigit() else []
        return positions[:1] + counted if name in _STORES else counted
    if name not in _OPTIONS:
        return positions[_RANGES.get(name, slice(1))]

    def list_after(*options: bytes) -> list[int]:
        for position in positions[_OPTIONS[name] :]:
            if arguments[position].upper() in options:
                return positions[position + 1 :]
        return []

    if name.startswith(b"XREAD"):
        keys_and_ids = list_after(b"STREAMS")
        return keys_and_ids[: len(keys_and_ids) // 2]
    if name == b"MIGRATE":
        return list_after(b"KEYS") or positions[2:3]
    return positions[:1] + list_after(b"STORE", b"STOREDIST")[:1]
