"""Name the injection points of disk operations.

Users wait for `disk:write`, which is any write to a file.  A search counts the points that it has seen, so each operation also has a
point of its own.
"""

from functools import cache

__all__ = ["WRITE", "WRITE_AT", "list_disk_points", "name_disk_point"]

WRITE, WRITE_AT = "disk:write", "disk:write_at"


def name_disk_point(operation: str) -> str:
    """Return the injection point that only this operation reaches."""
    return WRITE_AT if operation == "write" else f"disk:{operation}"


@cache
def list_disk_points(operation: str) -> tuple[str, ...]:
    """Return all injection points that an operation reaches, its own last."""
    if operation in ("write", "append"):
        return "disk", WRITE, name_disk_point(operation)
    return "disk", name_disk_point(operation)
