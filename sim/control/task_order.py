"""Order the runnable tasks of a host: oldest first, unless noise shuffles them."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ..runtime.trio_driver import Batch
    from ..world import World

__all__ = ["arrange"]


def arrange(world: World, batch: Batch) -> None:
    """Reorder a batch of the running host's runnable tasks in place.  trio pops tasks from the end."""
    machine = world.running
    if machine is None:
        return
    machine.batches += 1
    order = world.noise.tasks(machine.name, machine.incarnation, machine.batches, len(batch))
    world.note((5, machine.index, len(batch), order))
    if order is not None:
        oldest_first = batch[::-1]
        batch[:] = [oldest_first[place] for place in reversed(order)]
