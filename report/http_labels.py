"""Recognise the TCP segments that start an HTTP/1 request or response.  Encrypted segments cannot be read."""

from __future__ import annotations

import re
from typing import NamedTuple

__all__ = ["HttpLabel", "http_label"]

_SEGMENT = re.compile(r"data (\d+ > \d+, \d+ bytes) from \d+: (['\"])(.*)\2(\.\.\.)?")
"""A data segment in a trace.  It shows the `repr` of the first bytes, so a line break is a backslash and a letter."""
_REQUEST = re.compile(r"((?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|TRACE) (?:/|\*|http://)[^ ]*)( .*)?")
_RESPONSE = re.compile(r"HTTP/1\.[01] (\d{3}(?: [^\\]*)?)(\\r\\n.*|\\n.*|\\r)?")


class HttpLabel(NamedTuple):
    """The label of a segment, such as `GET /x` or `200 OK`, and its ports and size."""

    text: str
    segment: str


def http_label(body: object) -> HttpLabel | None:
    """Return the label for the body of a traced message, or None if the message does not start a request or response."""
    segment = _SEGMENT.fullmatch(body) if isinstance(body, str) and body.startswith("data ") else None
    if segment is None:
        return None
    where, _, data, more = segment.groups()
    if found := _REQUEST.fullmatch(data):
        rest = found[2] or ""
        if not rest.startswith(" HTTP/1.") and not (more and " HTTP/1.".startswith(rest)):
            return None
    elif not (found := _RESPONSE.fullmatch(data)):
        return None
    return HttpLabel(found[1].rstrip() + ("..." if more and not found[2] else ""), where)
