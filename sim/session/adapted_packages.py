"""Leave a run undecided if a package has changed so that its adapter no longer works."""

from ..interpose.packages import anyio_backend, cryptography_keys, psutil_calls, waitress_select
from ..interpose.threaded import asyncio_handlers
from ..world import World

__all__ = ["check_private_names"]

NEEDED = tuple(
    names
    for adapter in (anyio_backend, asyncio_handlers, cryptography_keys, psutil_calls, waitress_select)
    for names in adapter.PRIVATE_NAMES
)


def check_private_names(world: World) -> None:
    """Make the run `unknown` if a loaded package lacks a name that the run may have needed."""
    for names in NEEDED:
        problem = names.describe_missing()
        if problem and (not names.are_for_cancellations or any(each.cancellations is not None for each in world.machines.values())):
            world.errors.note_unsupported(problem)
            return
