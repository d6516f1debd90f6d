"""Order the runnable tasks of a host: oldest first, unless noise shuffles them."""

from typing import TYPE_CHECKING

from ..recording.digest import Tag

if TYPE_CHECKING:
    from ..machine import MachineWorld
    from ..trio_engine.batches import Batch

__all__ = ["arrange"]


def arrange(world: MachineWorld, batch: Batch) -> None:
    """Reorder a batch of the running host's runnable tasks in place.  trio pops tasks from the end."""
    machine = world.running
    if machine is None:
        return
    machine.batches += 1
    order = world.noise.tasks(machine.name, machine.incarnation, machine.batches, len(batch))
    world.event_log.note((Tag.TASK_ORDER, machine.index, len(batch), order))
    if order is not None:
        oldest_first = batch[::-1]
        batch[:] = [oldest_first[place] for place in reversed(order)]
