"""List the subclasses of a class, so that `gc.get_referrers` can find their instances and bound methods."""

__all__ = ["list_subclasses"]


def list_subclasses(kind: type) -> list[type]:
    """Return a class and all its descendants."""
    children: list[type] = type.__subclasses__(kind)
    return [kind, *(each for child in children for each in list_subclasses(child))]
