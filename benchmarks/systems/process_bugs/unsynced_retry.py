"""A retry is acknowledged because its file is complete, although the first attempt was killed before it synced the file.

A later power loss then loses the upload.
"""

from service import CORRECTED, DATA, hold_flock, list_files, route, sync


def is_stored(item: int) -> bool:
    """Return True if the upload's file has the right content."""
    path = DATA / f"{item}.upload"
    return path.exists() and path.read_bytes() == b"%d\n" % item


def add(item: int) -> None:
    """Store an upload.  A complete file is never rewritten, because it may have been acknowledged."""
    path = DATA / f"{item}.upload"
    with hold_flock():
        if not is_stored(item):
            path.write_bytes(b"%d\n" % item)
        elif not CORRECTED:
            return
        sync(path)
        sync(DATA)


def read() -> list[int]:
    """Return the complete uploads."""
    items = [int(path.stem) for path in list_files(".upload")]
    return [item for item in items if is_stored(item)]


application = route(add, read)
