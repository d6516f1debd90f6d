"""A JSON file is rewritten in place under a lock, so a kill after the truncation leaves it empty."""

import json

from service import CORRECTED, DATA, hold_flock, load, replace, route

ITEMS = DATA / "items.json"


def add(item: int) -> None:
    """Store an item."""
    with hold_flock():
        items = [*load(ITEMS, []), item]
        if CORRECTED:
            replace(ITEMS, items)
        else:
            ITEMS.write_text(json.dumps(items))


def read() -> object:
    """Return all items."""
    with hold_flock():
        return load(ITEMS, [])


application = route(add, read)
