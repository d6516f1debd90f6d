"""Decode a connection to Redis.  Replies come in the order of the commands, and pushes may come between them."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass

from .exchanges import Decoder, Exchange
from .resp import RespValue, format_reply, format_word, parse_value
from .text import BRIEF_WIDTH, HIDDEN, abbreviate

__all__ = ["RedisDecoder"]

_BLOCKING = frozenset(b"BLPOP BRPOP BRPOPLPUSH BLMOVE BLMPOP BZPOPMIN BZPOPMAX BZMPOP WAIT WAITAOF XREAD XREADGROUP".split())
_ONLY_KEYS = frozenset(b"MGET DEL UNLINK EXISTS WATCH SUNION SINTER SDIFF".split())
_MOVES = frozenset(b"LMOVE BLMOVE RPOPLPUSH BRPOPLPUSH SMOVE RENAME COPY".split())
_SETUP = frozenset(b"HELLO AUTH SELECT PING COMMAND QUIT READONLY".split())
_OPTIONAL_SETUP = frozenset(
    (b"CLIENT SETINFO", b"CLIENT SETNAME", b"CLIENT MAINT_NOTIFICATIONS", b"CLIENT TRACKING", b"SCRIPT LOAD", b"SCRIPT EXISTS")
)
"""Set-up whose errors drivers ignore."""
_SUBSCRIPTIONS = frozenset(b"SUBSCRIBE PSUBSCRIBE SSUBSCRIBE UNSUBSCRIBE PUNSUBSCRIBE SUNSUBSCRIBE".split())
_MESSAGES = frozenset(b"MESSAGE PMESSAGE SMESSAGE".split())
_SECRET_SETTINGS = re.compile(rb"(?i).{0,30}(?:pass|auth)")
_NAME = re.compile(rb"[A-Z][A-Z0-9_.-]{0,31}")
_SHOWN_WORDS = 40
_SHOWN_HASH = 8
_BRIEF_WORD = 32


@dataclass
class _Pending:
    """A command that waits for `replies` replies.  If it is `secret`, its reply may contain a password."""

    exchange: Exchange
    name: bytes
    replies: int
    secret: bool
    optional: bool


class RedisDecoder(Decoder):
    """A decoder of one connection to Redis or Valkey."""

    def __init__(self) -> None:
        super().__init__()
        self._pending: deque[_Pending] = deque()
        self._subscribed = False
        self._reply_mode = b"ON"
        self._queued_secret = False

    def _read_request(self) -> bool:
        buffer = self.requests.buffer
        if buffer[:1] == b"*":
            parsed = parse_value(buffer)
            if parsed is None:
                return False
            words, size = [item.data for item in parsed[0].items], parsed[1]
        else:
            size = buffer.find(b"\n") + 1
            if not size:
                return False
            words = bytes(buffer[:size]).split()
        self.requests.consume(size, self._add_command(words))
        return True

    def _add_command(self, words: Sequence[bytes]) -> Exchange:
        if not words:
            return self.add(Exchange("empty", "(empty command)", result="", setup=True))
        name, command = words[0].upper(), b" ".join(words[:2]).upper()
        shown = _format_arguments(name, words[1 : _SHOWN_WORDS + 1])
        if len(words) > _SHOWN_WORDS + 1:
            shown.append(f"\u2026 {len(words) - _SHOWN_WORDS - 1:,} more")
        exchange = self.add(Exchange(name.decode() if _NAME.fullmatch(name) else "command", ""))
        exchange.text = abbreviate(" ".join([format_word(name), *shown]))
        exchange.brief = abbreviate(" ".join(abbreviate(word, _BRIEF_WORD) for word in [format_word(name), *shown]), BRIEF_WIDTH)
        exchange.keys = _find_keys(name, shown)
        exchange.setup = name in _SETUP or command in _OPTIONAL_SETUP
        exchange.sleeps = name in _BLOCKING or command == b"DEBUG SLEEP"
        secret = command in (b"CONFIG GET", b"ACL GENPASS")
        if name == b"EXEC":
            secret = self._queued_secret
        self._queued_secret = name != b"MULTI" and (secret or self._queued_secret)
        if self._expects_reply(command, words):
            replies = max(len(words) - 1, 1) if name in _SUBSCRIPTIONS else 1
            self._pending.append(_Pending(exchange, name, replies, secret, command in _OPTIONAL_SETUP))
        else:
            exchange.result = ""
        return exchange

    def _expects_reply(self, command: bytes, words: Sequence[bytes]) -> bool:
        """Follow `CLIENT REPLY`, and return True if the server will answer this command."""
        mode = self._reply_mode
        if command == b"CLIENT REPLY" and words[-1].upper() in (b"ON", b"OFF", b"SKIP"):
            mode = self._reply_mode = words[-1].upper()
        elif mode == b"SKIP":
            self._reply_mode = b"ON"
        return mode == b"ON"

    def _read_reply(self) -> bool:
        parsed = parse_value(self.replies.buffer)
        if parsed is None:
            return False
        value, size = parsed
        self.replies.consume(size, self._match_reply(value))
        return True

    def _match_reply(self, value: RespValue) -> Exchange:
        """Record a reply or a push, and return its exchange."""
        word = value.items[0].data.upper() if value.items else b""
        confirms = word in _SUBSCRIPTIONS and bool(self._pending) and self._pending[0].name == word
        pushed = value.type == ">" or (self._subscribed and word in _MESSAGES | _SUBSCRIPTIONS)
        if word in _SUBSCRIPTIONS and (confirms or pushed):
            self._subscribed = value.type != ">" and value.items[-1].data != b"0"
        if not self._pending or (pushed and not confirms):
            return self.add(Exchange("message", "", "push", result=_format_push(word, value), setup=word in _SUBSCRIPTIONS))
        pending = self._pending[0]
        exchange = pending.exchange
        exchange.result = "OK" if confirms else abbreviate(format_reply(value))
        pending.replies -= 1
        if value.type in "-!":
            exchange.error = format_word(value.data.partition(b" ")[0])
            # A driver loads the script and tries again.
            exchange.setup = pending.optional or exchange.error == "NOSCRIPT"
        # An error may quote the arguments.
        if (pending.secret and value.type != "+") or (exchange.error and HIDDEN in exchange.text):
            exchange.result = f"{exchange.error} {HIDDEN}".lstrip()
        if not pending.replies or not confirms:
            self._pending.popleft()
        return exchange


def _format_arguments(name: bytes, arguments: Sequence[bytes]) -> list[str]:
    shown = [format_word(argument) for argument in arguments]
    for place in range(len(arguments)):
        if _is_password(name, [argument[:40].upper() for argument in arguments[:place]]):
            shown[place] = HIDDEN
    if name.startswith(b"EVALSHA") and shown:
        shown[0] = f"{shown[0][:_SHOWN_HASH]}\u2026"
    return shown


def _find_keys(name: bytes, arguments: list[str]) -> tuple[str, ...]:
    """Return the keys among the formatted arguments of a command.  Most commands have one, which comes first."""
    if name.startswith((b"EVAL", b"FCALL")):
        count = "".join(arguments[1:2])
        return tuple(arguments[2 : 2 + int(count)]) if count.isdecimal() else ()
    if name in _ONLY_KEYS:
        return tuple(arguments)
    if "STREAMS" in arguments:
        return (*arguments[arguments.index("STREAMS") + 1 :],)[:1]
    return tuple(arguments[: 2 if name in _MOVES else 1])


def _is_password(name: bytes, before: Sequence[bytes]) -> bool:
    """Return True if the argument that follows the arguments `before`, which are in capitals, may be a password."""
    if name == b"AUTH" or (name in (b"HSET", b"HMSET") and b"PASSWORD" in before[-1:]):
        return True
    if name in (b"HELLO", b"MIGRATE"):
        return b"AUTH" in before[-2:] or b"AUTH2" in before[-2:]
    if name == b"CONFIG":
        return len(before) > 1 and before[0] == b"SET" and _SECRET_SETTINGS.match(before[-1]) is not None
    return name == b"ACL" and len(before) > 1 and before[0] == b"SETUSER"


def _format_push(word: bytes, value: RespValue) -> str:
    if word in _MESSAGES and len(value.items) >= 3:
        text = f"message on {format_word(value.items[-2].data)}: {format_reply(value.items[-1])}"
    else:
        text = format_reply(value)
    return abbreviate(text)
