"""Each worker caches a file by its modification time in whole seconds, so it misses a second change within that second.

The correction compares the content, because Linux can give two writes the same `st_mtime_ns` too.
"""

import json

from service import CORRECTED, DATA, replace, route

SETTINGS = DATA / "settings.json"
parsed: dict[object, int] = {}


def write(value: int) -> None:
    """Replace the settings."""
    replace(SETTINGS, value)
    parsed.clear()


def read() -> int | None:
    """Return the settings, and parse them only if they have changed."""
    if not SETTINGS.exists():
        return None
    with SETTINGS.open() as file:
        version = file.read() if CORRECTED else int(SETTINGS.stat().st_mtime)
        if version not in parsed:
            file.seek(0)
            parsed[version] = json.load(file)
    return parsed[version]


application = route(write, read)
