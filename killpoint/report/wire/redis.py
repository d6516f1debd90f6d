"""Decode a connection to Redis.  Replies come in the order of the commands, and pushes may come between them."""

import re
from collections import defaultdict, deque
from collections.abc import Sequence
from dataclasses import dataclass

from .exchanges import Decoder, Exchange
from .redis_keys import locate_keys
from .redis_peers import ReplicationReader
from .resp import RespValue, format_reply, format_word, parse_value, split_inline
from .text import BRIEF_WIDTH, HIDDEN, abbreviate, extract_content

__all__ = ["RedisDecoder"]

_BLOCKING = frozenset(b"BLPOP BRPOP BRPOPLPUSH BLMOVE BLMPOP BZPOPMIN BZPOPMAX BZMPOP WAIT WAITAOF XREAD XREADGROUP".split())
_SETUP = frozenset(b"HELLO AUTH SELECT PING COMMAND QUIT READONLY".split())
_OPTIONAL_SETUP = frozenset(
    (b"CLIENT SETINFO", b"CLIENT SETNAME", b"CLIENT MAINT_NOTIFICATIONS", b"CLIENT TRACKING", b"SCRIPT LOAD", b"SCRIPT EXISTS")
)
"""Set-up whose errors drivers ignore."""
_SUBSCRIPTIONS = frozenset(b"SUBSCRIBE PSUBSCRIBE SSUBSCRIBE UNSUBSCRIBE PUNSUBSCRIBE SUNSUBSCRIBE".split())
_MESSAGES = frozenset(b"MESSAGE PMESSAGE SMESSAGE".split())
_SYNCS = (b"SYNC", b"PSYNC")
_QUEUED = RespValue("+", b"QUEUED")
_MONITORED = re.compile(rb"\d+\.\d+ \[")
_SECRET_SETTINGS = re.compile(rb"(?i).{0,30}(?:pass|auth)")
_NAME = re.compile(rb"[A-Z][A-Z0-9_.-]{0,31}")
_SHOWN_WORDS = 40
_SHOWN_HASH = 8
_BRIEF_WORD = 32


@dataclass
class _Pending:
    """A command that waits for its reply.

    Attributes:
        channels: The number of its arguments that are not confirmed, if it is a subscription.
        secret: Whether its reply may contain a password.
        optional: Whether drivers ignore its errors.
    """

    exchange: Exchange
    name: bytes
    channels: int
    secret: bool
    optional: bool


class RedisDecoder(Decoder):
    """A decoder of one connection to Redis or Valkey."""

    def __init__(self) -> None:
        super().__init__()
        self._pending: deque[_Pending] = deque()
        self._queued: list[_Pending] = []
        self._channels: defaultdict[bytes, set[bytes]] = defaultdict(set)  # by the command that subscribes
        self._is_resp3 = False
        self._monitors = False
        self._reply_mode = b"ON"
        self._in_multi = False
        self._queued_secret = False
        self._replication: ReplicationReader | None = None

    # -- requests ---------------------------------------------------------------------------------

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
            words = split_inline(bytes(buffer[:size]))
        self.requests.consume(size, self._add_command(words))
        return True

    def _add_command(self, words: Sequence[bytes]) -> Exchange:
        if not words:
            return self.add(Exchange("empty", "(empty command)", result="", setup=True))
        name, command = words[0].upper(), b" ".join(words[:2]).upper()
        exchange = self.add(_describe_command(words))
        secret = command in (b"CONFIG GET", b"ACL GENPASS")
        if name == b"EXEC":
            secret = self._queued_secret
        self._queued_secret = name != b"MULTI" and (secret or self._queued_secret)
        # The confirmations of a subscription are pushes, which `CLIENT REPLY` does not suppress.
        if self._expects_reply(name, command, words) or name in _SUBSCRIPTIONS:
            self._pending.append(_Pending(exchange, name, len(words) - 1, secret, command in _OPTIONAL_SETUP))
        else:
            exchange.result = ""
        if name in (b"MULTI", b"EXEC", b"DISCARD", b"RESET"):
            self._in_multi = name == b"MULTI"
        return exchange

    def _expects_reply(self, name: bytes, command: bytes, words: Sequence[bytes]) -> bool:
        """Follow `CLIENT REPLY`, and return True if the server will answer this command."""
        if self.replicates or command in (b"REPLCONF ACK", b"REPLCONF GETACK"):
            return False
        mode = self._reply_mode
        if mode == b"SKIP":
            self._reply_mode = b"ON"
        if name == b"RESET" and len(words) == 1:
            self._reply_mode = b"ON"
            return mode != b"SKIP"
        wanted = words[-1].upper()
        if command != b"CLIENT REPLY" or len(words) != 3 or wanted not in (b"ON", b"OFF", b"SKIP") or self._in_multi:
            return mode == b"ON"
        if wanted != b"SKIP" or mode != b"OFF":
            self._reply_mode = wanted
        return wanted == b"ON"

    # -- replies ----------------------------------------------------------------------------------

    def _read_reply(self) -> bool:
        buffer = self.replies.buffer
        if self._replication is None and self._pending and self._pending[0].name in _SYNCS and buffer.startswith((b"\n", b"$")):
            if buffer[:1] == b"\n":  # the server is preparing a snapshot
                self.replies.consume(1, self._pending[0].exchange, aside=True)
                return True
            self._pending.popleft().exchange.result = ""  # SYNC has no reply before the snapshot
            self._begin_replication()
        if self._replication is not None:
            return self._read_replication(self._replication)
        parsed = parse_value(buffer)
        if parsed is None:
            return False
        value, size = parsed
        self.replies.consume(size, self._match_reply(value))
        return True

    def _begin_replication(self) -> None:
        self.replicates, self._replication = True, ReplicationReader()

    def _read_replication(self, reader: ReplicationReader) -> bool:
        part = reader.read(self.replies.buffer)
        if part is None:
            return False
        text = f"replicate {_describe_command(part.words).text}" if part.words else part.name
        self.replies.consume(part.size, self.add(Exchange(part.name, "", "push", result=text, setup=True)))
        return True

    def _match_reply(self, value: RespValue) -> Exchange:
        """Record a reply or a push, and return its exchange."""
        word = value.items[0].data.upper() if value.items else b""
        confirms = word in _SUBSCRIPTIONS and bool(self._pending) and self._pending[0].name == word
        pushed = self._is_push(word, value)
        if confirms or pushed:
            self._track_subscription(value)
        if not self._pending or (pushed and not confirms):
            return self.add(Exchange("message", "", "push", result=_format_push(word, value), setup=word in _SUBSCRIPTIONS))
        pending = self._pending[0]
        if confirms:
            pending.exchange.result = "OK"
            pending.channels -= 1
            # Without arguments, the server confirms the end of each subscription.
            if pending.channels > 0 or (pending.channels < 0 and self._channels[word.replace(b"UN", b"")]):
                return pending.exchange
        else:
            _record_reply(pending, value)
            self._track_state(pending, value)
        return self._pending.popleft().exchange

    def _is_push(self, word: bytes, value: RespValue) -> bool:
        if value.type == "+":
            return self._monitors and _MONITORED.match(value.data) is not None
        in_subscribed_mode = not self._is_resp3 and any(self._channels.values())
        return value.type == ">" or (in_subscribed_mode and (word in _MESSAGES or word in _SUBSCRIPTIONS))

    def _track_subscription(self, value: RespValue) -> None:
        word = value.items[0].data.upper() if len(value.items) == 3 else b""
        if word not in _SUBSCRIPTIONS:
            return
        self._is_resp3 = value.type == ">"
        if b"UN" in word:
            self._channels[word.replace(b"UN", b"")].discard(value.items[1].data)
        else:
            self._channels[word].add(value.items[1].data)

    def _track_state(self, pending: _Pending, value: RespValue) -> None:
        """Follow the changes of the connection's mode that a reply confirms."""
        if value == _QUEUED:
            self._queued.append(pending)
        elif pending.name == b"EXEC":
            for queued, item in zip(self._queued, value.items, strict=False):
                queued.exchange.outcome = HIDDEN if queued.secret else abbreviate(format_reply(item))
                if queued.name in _SUBSCRIPTIONS:
                    self._track_subscription(item)
            self._queued.clear()
        elif pending.exchange.error:
            return
        elif pending.name == b"MULTI":
            self._queued.clear()
        elif pending.name == b"MONITOR":
            self._monitors = True
        elif pending.name == b"HELLO":
            self._is_resp3 = value.type == "%"
        elif pending.name == b"RESET":
            self._monitors = False
            self._channels.clear()
        elif pending.name in _SYNCS:
            self._begin_replication()


def _describe_command(words: Sequence[bytes]) -> Exchange:
    name, command = words[0].upper(), b" ".join(words[:2]).upper()
    shown = _format_arguments(name, words[1 : _SHOWN_WORDS + 1])
    if len(words) > _SHOWN_WORDS + 1:
        shown.append(f"\u2026 {len(words) - _SHOWN_WORDS - 1:,} more")
    exchange = Exchange(name.decode() if _NAME.fullmatch(name) else "command", abbreviate(" ".join([format_word(name), *shown])))
    exchange.brief = abbreviate(" ".join(_shorten_word(word) for word in [format_word(name), *shown]), BRIEF_WIDTH)
    exchange.content = extract_content(words)
    exchange.keys = tuple(shown[place] for place in locate_keys(name, words[1:]) if place < _SHOWN_WORDS)
    exchange.setup = name in _SETUP or command in _OPTIONAL_SETUP
    exchange.sleeps = name in _BLOCKING or command == b"DEBUG SLEEP"
    return exchange


def _shorten_word(word: str) -> str:
    """Shorten an argument for a table.  Of a message in an envelope, the start of its body is kept."""
    _, marker, body = word.partition("base64:")
    if marker and len(word) > _BRIEF_WORD:
        return f"'\u2026 {marker}{body[: _BRIEF_WORD // 2]} \u2026'"
    return abbreviate(word, _BRIEF_WORD)


def _record_reply(pending: _Pending, value: RespValue) -> None:
    exchange = pending.exchange
    exchange.result = abbreviate(format_reply(value))
    exchange.content += f" {extract_content(item.data for item in (value, *value.items))}"
    if value.type in "-!":
        exchange.error = format_word(value.data.partition(b" ")[0])
        # A driver loads the script and tries again.
        exchange.setup = pending.optional or exchange.error == "NOSCRIPT"
    # An error may quote the arguments.
    if (pending.secret and value.type != "+") or (exchange.error and HIDDEN in exchange.text):
        exchange.result = f"{exchange.error} {HIDDEN}".lstrip()


def _format_arguments(name: bytes, arguments: Sequence[bytes]) -> list[str]:
    shown = [format_word(argument) for argument in arguments]
    for place in range(len(arguments)):
        if _is_password(name, [argument[:40].upper() for argument in arguments[:place]]):
            shown[place] = HIDDEN
    if name.startswith(b"EVALSHA") and shown:
        shown[0] = f"{shown[0][:_SHOWN_HASH]}\u2026"
    return shown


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
