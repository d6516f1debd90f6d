"""All workers stage their uploads under one name, so a document can get another document's content."""

import json
import os

from service import CORRECTED, DATA, load, route


def put(key: str, value: int) -> None:
    """Replace a document."""
    temporary = DATA / (f"upload-{os.getpid()}.tmp" if CORRECTED else "upload.tmp")
    temporary.write_text(json.dumps(value))
    temporary.replace(DATA / key)


def get(key: str) -> object:
    """Return a document, or None."""
    return load(DATA / key)


application = route(put, get)
