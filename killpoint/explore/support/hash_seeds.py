"""Carry the hash seed in schedule files, so that a replay iterates over sets of strings in the same order.

The command line reads the seed before it imports the simulator, so this module uses only the standard library.
"""

import json
from collections.abc import Mapping
from pathlib import Path

__all__ = ["HASH_SEED", "SEED_LIMIT", "parse_hash_seed", "read_hash_seed"]

HASH_SEED = "hash seed"
"""The key of the note in a schedule file.  It is stored, and cannot change."""

SEED_LIMIT = 2**32
"""Python refuses to start with this seed or a larger one."""

_MAX_BYTES = 20_000_000
"""The reader of schedules refuses a larger file."""


def parse_hash_seed(notes: Mapping[str, object]) -> int | None:
    """Return the hash seed in the notes of a schedule file, or None if they have no usable one."""
    try:
        seed = int(str(notes.get(HASH_SEED)))
    except ValueError:
        return None
    return seed if 0 <= seed < SEED_LIMIT else None


def read_hash_seed(path: Path) -> int | None:
    """Return the hash seed of a schedule file, or None.  Leave a damaged file to the reader of schedules, which explains the damage."""
    try:
        if not path.is_file() or path.stat().st_size > _MAX_BYTES:  # opening a pipe would block
            return None
        return parse_hash_seed(json.loads(path.read_bytes())["made_by"])
    except OSError, ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return None
