"""Keep facts about this machine in the user's cache, so that a shared file needs only their name.

The facts are the digests of data files, the environment, and the folders outside the project.

The name is a hash with a random key that stays in the cache.  Equal records therefore get equal names, but a reader of the name cannot
confirm a guess at the content.  The cache is outside the project, because CI jobs upload all of `.killpoint/`.
"""

import hmac
import json
import re
import secrets
from contextlib import suppress
from pathlib import Path

import msgspec

from ...properties._support.atomic_write import write_atomically
from ...sim.base.c_library import BuildError, find_cache_folder

__all__ = ["load_record", "store_record"]

_FOLDER = "records-1"
"""The folder in the cache.  Its number is the version of the format."""
_KEY_BYTES = 32
_NAME = re.compile(r"[0-9a-f]{32}")


def store_record(record: object) -> str:
    """Store a value, and return its name.  Return "" if the cache cannot be written."""
    content = json.dumps(msgspec.to_builtins(record)).encode()
    try:
        folder = find_cache_folder(_FOLDER)
        name = hmac.new(_ensure_key(folder / "key"), content, "sha256").hexdigest()[:32]
        path = folder / name
        if not path.is_file() or path.read_bytes() != content:
            write_atomically(path, [content])
    except OSError, BuildError:
        return ""
    return name


def load_record[Kind](name: str, kind: type[Kind]) -> Kind | None:
    """Return a stored value, or None if this machine lacks it or it is damaged."""
    if _NAME.fullmatch(name):
        with suppress(OSError, BuildError, ValueError, RecursionError, msgspec.ValidationError):
            return msgspec.convert(json.loads((find_cache_folder(_FOLDER) / name).read_bytes()), kind)
    return None


def _ensure_key(path: Path) -> bytes:
    """Read the key, or create it.  Two processes may both create one, which is harmless because loading needs no key."""
    key = path.read_bytes() if path.is_file() else b""
    if len(key) != _KEY_BYTES:
        key = secrets.token_bytes(_KEY_BYTES)
        write_atomically(path, [key])
    return key
