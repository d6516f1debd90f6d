"""Guess what the data of a TCP segment or UDP datagram says, without knowing the program's protocol.

The forms are tried in this order: MQTT, HTTP/1, the Redis protocol, JSON, MessagePack, pickle and plain text.  Length prefixes are skipped.
Other data is shown in hexadecimal.  A pickle is only scanned for its strings and numbers, and never loaded.
"""

import json
import pickletools
import re
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from itertools import product
from typing import Any, Literal, NamedTuple

import msgspec

from ..properties._secrets.masking import mask_bytes
from ..properties.history import Value
from ..properties.rendering import render

__all__ = ["Payload", "read_payload", "strip_interim"]

_TYPE_KEYS = ("type", "kind", "op", "cmd", "command", "method", "action", "rpc", "msg_type", "t", "msg")
"""The keys that usually hold a message's type, the most likely first."""

_NAME = r"[A-Za-z][A-Za-z0-9_.-]{0,31}"
_TYPE_FIELD = re.compile(rf"""["'](?:{"|".join(_TYPE_KEYS)})["']\s*:\s*["']({_NAME})["']""")
_FIRST_WORD = re.compile(r"""[\[("'+\-\s]*(?:\d+[ :|,])?([A-Za-z][A-Za-z_-]{0,23})(?![A-Za-z0-9_-])(?!["']\s*:)""")
_TOKEN = re.compile(r"(?:([A-Za-z_]+)[\"']?\s*[=:]\s*)?(?:(\d+\.\d+)|(\d+))|[A-Za-z_]+")
_HTTP_REQUEST = re.compile(r"((?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|TRACE) (?:/|\*|http://)\S*) HTTP/1\.")
_HTTP_RESPONSE = re.compile(r"HTTP/1\.[01] (\d{3}(?: [^\r\n]*)?)")
_HTTP_INTERIM = re.compile(rb"\A(?:HTTP/1\.[01] 1(?!01)\d\d\b.*?\r\n\r\n)+", re.DOTALL)
_ID_IN_PATH = re.compile(r"/(?!v\d+(?:/|$))[^/]*\d[^/]*")
_REDIS_ARRAY = re.compile(r"\*\d+\r\n\$\d+\r\n")
_REDIS_LENGTH = re.compile(r"[*$]\d+\r\n")
_DECIMAL_PREFIX = re.compile(rb"\d{1,10}[:\n ]?(?=[\[{])")
_MQTT = {
    0x10: "CONNECT",
    0x20: "CONNACK",
    0x40: "PUBACK",
    0x50: "PUBREC",
    0x62: "PUBREL",
    0x70: "PUBCOMP",
    0x82: "SUBSCRIBE",
    0x90: "SUBACK",
}
_MQTT |= {0xA2: "UNSUBSCRIBE", 0xB0: "UNSUBACK", 0xC0: "PINGREQ", 0xD0: "PINGRESP", 0xE0: "DISCONNECT"}
_MQTT |= dict.fromkeys((0x30, 0x31, 0x32, 0x33, 0x34, 0x35, 0x3A, 0x3B, 0x3C, 0x3D), "PUBLISH")
"""The packets of MQTT by their first byte, which includes the flags."""
_MQTT_HEADER = re.compile(rb"(?s).([\x80-\xff]{0,3}[\0-\x7f])")
_LONGEST_ACK = 8
"""A longer acknowledgement is more likely text, whose second character happens to be its length."""
_SHOWN_BYTES = 16
_BYTE_ORDERS: tuple[Literal["big", "little"], ...] = "big", "little"

Fields = tuple[tuple[str, Value], ...]


class Payload(NamedTuple):
    """The meaning of some data.

    Attributes:
        name: The message type, such as `heartbeat` or `GET /users/*`, or "" if the data shows none.
        text: The data for a reader, such as `accept(slot=1, value=2)`.  It may hold any character.
        fields: The names and values in the data, for comparing two messages.  A value without a name has the name "".
        complete: Whether the data ends where a message ends.
        is_cut_dump: Whether no form fits, and `text` has only the first bytes in hexadecimal.
    """

    name: str
    text: str
    fields: Fields
    complete: bool
    is_cut_dump: bool = False


def read_payload(data: bytes) -> Payload:
    """Return the most likely meaning of `data`, which may be only the start of a message."""
    payload = _decode(data)
    if payload is not None:
        return payload
    shown = mask_bytes(data)
    more = " ..." if len(shown) > _SHOWN_BYTES else ""
    return Payload("", shown[:_SHOWN_BYTES].hex(" ") + more, (("", data),), complete=False, is_cut_dump=bool(more))


def strip_interim(data: bytes) -> bytes:
    """Return the data after any interim HTTP responses (RFC 9110, section 15.2).  No further response follows a 101."""
    return _HTTP_INTERIM.sub(b"", data)


@lru_cache(maxsize=4096)
def _decode(data: bytes) -> Payload | None:
    return _read_mqtt(data) or _read_frames(data) or _read_message(strip_interim(data) or data)


def _read_frames(data: bytes) -> Payload | None:
    """Read several length-prefixed messages that were sent together.  The last one may be cut off."""
    for size, order in product((4, 2, 8, 1), _BYTE_ORDERS):
        if data[:size].decode("latin-1").isprintable():
            continue
        frames: list[Payload] = []
        start = 0
        while (end := start + size + int.from_bytes(data[start : start + size], order)) <= len(data):
            body = data[start + size : end]
            if (frame := _read_structured(body) or _read_text(body)) is None:
                break
            frames.append(frame)
            start = end
        is_cut = start < len(data) < end
        if len(frames) + is_cut > 1 and (start == len(data) or (is_cut and frames[0].complete)):
            text = "; ".join(frame.text for frame in frames) + ("; ..." if is_cut else "")
            return Payload(frames[0].name, text, tuple(field for frame in frames for field in frame.fields), complete=not is_cut)
    return None


def _read_mqtt(data: bytes) -> Payload | None:
    """Read MQTT packets whose lengths fill the data exactly.  A CONNECT shows only its name, because it may hold a password."""
    packets = []
    while data:
        header, name = _MQTT_HEADER.match(data), _MQTT.get(data[0])
        if header is None or name is None:
            return None
        end = header.end() + sum((byte & 0x7F) << 7 * place for place, byte in enumerate(header[1]))
        body, qos = data[header.end() : end], data[0] >> 1 & 3
        number = int.from_bytes(body[:2])
        fields: list[tuple[str, Any]] = [] if name in ("CONNECT", "CONNACK", "DISCONNECT") or not body else [("id", number)]
        if name == "PUBLISH":
            topic, rest = body[2 : 2 + number], body[2 + number :]
            fields = [("qos", qos), ("id", int.from_bytes(rest[:2]))] if qos else []
            fields = [("", topic.decode(errors="replace")), *fields, ("", rest[2 * bool(qos) :])]
        starts_with_string = name in ("CONNECT", "PUBLISH")
        if end > len(data) or (starts_with_string and not 0 < number <= len(body) - 2) or (not body and data[0] < 0xC0):
            return None
        if (name == "CONNECT" and body[2:4] != b"MQ") or (
            not starts_with_string and not name.endswith("SUBSCRIBE") and len(body) > _LONGEST_ACK
        ):
            return None
        packets.append(_describe_call(name, fields))
        data = data[end:]
    return packets[0]._replace(text="; ".join(each.text for each in packets)) if packets else None


def _read_message(data: bytes) -> Payload | None:
    for body in _strip_prefixes(data):
        payload = _read_structured(body) or _read_text(body)
        if payload is not None:
            return payload
    return None


def _strip_prefixes(data: bytes) -> Iterator[bytes]:
    """Yield the data without each length prefix that it may have, the most certain first."""
    for size in (4, 2, 8, 1):
        lengths = int.from_bytes(data[:size], "big"), int.from_bytes(data[:size], "little")
        if len(data) > size and len(data) - size in lengths and not data[:size].decode("latin-1").isprintable():
            yield data[size:]
    if prefix := _DECIMAL_PREFIX.match(data):
        yield data[prefix.end() :]
    yield data
    # The length does not match if the message is cut off, or if the header also has a checksum.
    for size in (4, 2, 8):
        if len(data) > size + 2:
            yield data[size:]


# -- structured data --------------------------------------------------------------------------------


def _read_structured(data: bytes) -> Payload | None:
    if data[:1] == b"\x80" and data[1:2] in (b"\x02", b"\x03", b"\x04", b"\x05"):
        return _read_pickle(data)
    decode = json.loads if data[:1] in (b"{", b"[") else msgspec.msgpack.decode
    try:
        value = decode(data)
    except ValueError, TypeError, OverflowError, RecursionError, msgspec.DecodeError:  # not a ValueError in an old msgspec
        return None
    if isinstance(value, dict) and value and all(isinstance(key, str) for key in value):
        return _describe_object(value)
    if isinstance(value, list) and value and _is_name(value[0]):
        return _describe_call(value[0], [("", item) for item in value[1:]])
    return None


def _is_name(value: object) -> bool:
    return isinstance(value, str) and re.fullmatch(_NAME, value) is not None


def _describe_object(value: dict[str, Any]) -> Payload:
    """Describe a mapping.  Its type may also be one level down, as in Maelstrom's `{"src": ..., "body": {"type": ...}}`."""
    key = _find_type_key(value)
    if key is not None:
        return _describe_call(value[key], _other_fields(value, key))
    for inner in value.values():
        if not isinstance(inner, dict):
            continue
        key = _find_type_key(inner)
        if key is not None:
            outer = [(name, item) for name, item in value.items() if item is not inner]
            return _describe_call(inner[key], _other_fields(inner, key) + outer)
    return _describe_call("", list(value.items()))


def _find_type_key(mapping: dict[str, Any]) -> str | None:
    for key in _TYPE_KEYS:
        if _is_name(mapping.get(key)):
            return key
    return None


def _other_fields(mapping: dict[str, Any], key: str) -> list[tuple[str, Any]]:
    return [(str(name), item) for name, item in mapping.items() if name != key]


def _describe_call(name: str, fields: list[tuple[str, Any]]) -> Payload:
    arguments = ", ".join(f"{key}={render(value)}" if key else render(value) for key, value in fields)
    if not name:
        text = f"{{{arguments}}}"
    elif fields:
        text = f"{name}({arguments})"
    else:
        text = name
    return Payload(name, text, tuple(fields), complete=True)


def _read_pickle(data: bytes) -> Payload | None:
    values = []
    with suppress(ValueError):  # the pickle is cut off
        for opcode, argument, _ in pickletools.genops(data):
            if argument is not None and opcode.name not in ("PROTO", "FRAME") and not opcode.name.endswith(("PUT", "GET")):
                values.append(argument)
    places = [place + 1 for place, value in enumerate(values[:-1]) if value in _TYPE_KEYS] or range(len(values))
    place = next((place for place in places if _is_name(values[place]) and values[place] != "__main__"), None)
    if place is None:
        return None
    return _describe_call(values[place], [("", value) for value in values[place + 1 :]])


# -- text -------------------------------------------------------------------------------------------


def _read_text(data: bytes) -> Payload | None:
    text = data.decode(errors="replace")
    if request := _HTTP_REQUEST.match(text):
        return Payload(_ID_IN_PATH.sub("/*", request[1].partition("?")[0]), request[1], _http_fields(request[1], text), complete=False)
    if response := _HTTP_RESPONSE.match(text):
        status = response[1].rstrip()
        return Payload(status, status, _http_fields(status, text), complete=False)
    complete = text.endswith("\n")
    if _REDIS_ARRAY.match(text):
        text = _REDIS_LENGTH.sub("", text).replace("\r\n", " ")
    text = text.rstrip("\ufffd")  # the last character may be cut off
    if not text or "\ufffd" in text or not "".join(text.split()).isprintable():
        return None
    name = _TYPE_FIELD.search(text) or _FIRST_WORD.match(text)
    return Payload(name[1] if name else "", text.strip() or repr(text), _tokenize(text), complete)


def _http_fields(first_line: str, text: str) -> Fields:
    """Return the fields of an HTTP message.  Its headers are left out, because dates and lengths say nothing new."""
    return ("", first_line), *_tokenize(text.partition("\r\n\r\n")[2])


def _tokenize(text: str) -> Fields:
    """Split text into its words and numbers.  The number in `term=3` has the name `term`."""
    fields: list[tuple[str, Value]] = []
    for token in _TOKEN.finditer(text):
        name, decimal, integer = token.groups("")
        if decimal:
            fields.append((name, float(decimal)))
        elif integer:
            fields.append((name, int(integer)))
        else:
            fields.append(("", token[0]))
    return tuple(fields)
