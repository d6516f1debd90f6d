"""The HTTP error that a call got.  It stays out of the history and the call's exception, so it changes neither a digest nor a verdict."""

import re
from typing import NamedTuple

from ...properties._secrets.masking import mask
from ...properties.verdict import type_line

__all__ = ["KEPT_BYTES", "ErrorReply"]

KEPT_BYTES = 2000
"""More is kept than shown, because a secret is recognized only as a whole."""
_SHOWN = 160


class ErrorReply(NamedTuple):
    """The status of a reply, the start of its body, and whether the request's `accept` names that status."""

    status: int
    body: bytes
    is_accepted: bool = False

    def describe(self, operation: str) -> str:
        """Return a line of evidence, without secrets."""
        text = " ".join(mask(self.body.decode(errors="replace")).split())
        if len(text) > _SHOWN:
            # The last word may be the start of a secret that only the report knows.
            text = re.sub(r'[^ ",<>]*$', "", text[:_SHOWN]) + "\u2026"
        return type_line(f"{operation} got status {self.status}: {text}", "reply")
