"""An upload is synced and renamed, but its directory is not synced, so a power loss can remove its name."""

from service import CORRECTED, DATA, read, replace, route, sync


def add(item: int) -> None:
    """Store an upload."""
    replace(DATA / f"{item}.done", item)
    if CORRECTED:
        sync(DATA)


application = route(add, read)
