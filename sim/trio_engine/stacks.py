"""List the stacks of trio's tasks, under names that are the same in every run."""

from collections.abc import Iterable, Iterator
from types import FrameType

from trio._core._run import Task

from ..base.frames import list_stack
from ..engines.host_threads import frames_awaited_by
from ..engines.stacks import TaskStack, list_program_entries, list_running_frames

__all__ = ["list_task_stacks"]


def list_task_stacks(tasks: Iterable[Task]) -> list[TaskStack]:
    """Return the stack of each task that runs the program's code."""
    stacks = []
    for task in tasks:
        entries = list_program_entries(_list_task_frames(task))
        if entries:
            stacks.append(TaskStack(_name_task(task.name, entries[0].frame), entries))
    return stacks


def _name_task(given: str, outermost: FrameType) -> str:
    """Return the name to show for a task that trio calls `given`."""
    # The simulator starts clients and some programs, and trio names those tasks after the simulator's functions.
    if given.startswith(("killpoint.sim.", "<")):
        return outermost.f_code.co_qualname
    # trio unwraps only one `partial`, and Python does not always flatten nested ones.  The repr contains an address.
    if given.startswith("functools.partial("):
        return f"{outermost.f_globals.get('__name__')}.{outermost.f_code.co_qualname}"
    return given


def _list_task_frames(task: Task) -> Iterator[FrameType]:
    if getattr(task.coro, "cr_running", False):
        yield from list_running_frames()
        return
    for frame in list_stack(task.coro):
        yield frame
        yield from frames_awaited_by(frame)
