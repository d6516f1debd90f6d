"""Look for secrets in the content of a file that cannot be masked, because masking would change its meaning."""

import os
from base64 import b64encode
from collections.abc import Iterable

from .masking import LONGEST_SECRET, list_configured, list_secrets, mask_for_storage, note_settings
from .secret_patterns import is_distinctive

__all__ = ["describe_secret", "find_content_secret", "has_configured_secret"]

_WINDOW = 1 << 20
"""The bytes that are searched at once.  It bounds the memory."""
_LONGEST_NAME = 60
_FEWEST_GROUPS = 2
"""Fewer groups of base64 would occur in a large file by chance."""


def find_content_secret(parts: Iterable[bytes]) -> str:
    """Describe the first secret that a report would mask in a stream, or return "".

    Cost: 0.1 s for each megabyte, or up to 0.7 s if it is encoded.
    """
    note_settings(os.environ)
    window = bytearray()
    for part in parts:
        for start in range(0, len(part), _WINDOW):
            window += part[start : start + _WINDOW]
            if len(window) < _WINDOW:
                continue
            if secret := _search_window(window):
                return secret
            del window[:-LONGEST_SECRET]  # a secret may span two windows
    return _search_window(window)


def has_configured_secret(contents: Iterable[bytes]) -> bool:
    """Return True if a content has a secret from the environment, or from an app's settings, arguments or files.

    Unlike `find_content_secret`, this is fast enough for a database's files, and does not take a program's code for a secret.
    """
    note_settings(os.environ)
    spellings = list_configured()
    spellings += [part for spelling in spellings for part in _list_base64_parts(spelling)]
    return any(spelling in content for content in contents for spelling in spellings)


def describe_secret(secret: str, field: str = "") -> str:
    """Name the origin of a secret without revealing it, as in `the value of $API_KEY`.  `field` is the name of its field."""
    for name, value in sorted(os.environ.items()):
        if secret == value:
            return f"the value of ${_quote(name)}"
        if is_distinctive(secret) and secret in value:
            return f"a secret from ${_quote(name)}"
    if field:
        return f"a secret in `{_quote(mask_for_storage(field))}`"
    return "a secret"


def _list_base64_parts(secret: bytes) -> list[bytes]:
    """Return the characters that encode only bytes of the secret, for each of its three alignments in a longer text."""
    parts = []
    for start in range(3):
        groups = (len(secret) - start) // 3
        if groups >= _FEWEST_GROUPS:
            parts.append(b64encode(secret[start : start + 3 * groups]))
    return parts


def _search_window(window: bytearray) -> str:
    secrets = list_secrets(window.decode(errors="surrogateescape"))
    return describe_secret(secrets[0]) if secrets else ""


def _quote(name: str) -> str:
    return repr(name[:_LONGEST_NAME])[1:-1]
