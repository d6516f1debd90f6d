"""Report a program that was to return and does not.

| function       | when                                                    | kind of crash              |
| -------------- | ------------------------------------------------------- | -------------------------- |
| `report_stuck` | nothing is left that could wake the program             | `Deadlock` or `Hang`       |
| `CycleWatch`   | other threads or tasks still run, beside a cycle        | `Deadlock`                 |
| `report_busy`  | the program still runs at a limit that its caller chose | `Deadlock` or `Unfinished` |
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from ..engines.wait_cycles import find_deadlocked, report_cycle
from ..engines.wait_text import WaitText
from ..engines.waits import SLEEP

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["CycleWatch", "describe_call", "describe_waits", "is_answered", "report_busy", "report_stuck"]

PATIENCE = 60.0
"""The virtual seconds for which a cycle must last if a third party could end it, for example by cancelling a task."""


def describe_waits(machines: Iterable[Machine]) -> list[str]:
    """Return lines that say what each thread and task of the hosts' programs waits for, with its stack."""
    lines = []
    for machine in machines:
        if machine.engine is not None and machine.processes is not None:
            lines += machine.processes.describe_stacks()
        elif machine.engine is not None:
            text = WaitText(machine.engine.list_waits())
            lines += text.describe(text.select_relevant(), machine.name)
    return lines


def is_answered(client: Machine, invoked_at: float, *, may_back_off: bool = False) -> bool:
    """Return True if the unsuccessful call that a client ends now has had a reply.

    A call that ends by itself `may_back_off` for any time after the reply to its last request.  Otherwise a call that has waited for most
    of its time since the last data has had only a handshake, or a part of its reply.
    """
    if may_back_off and client.heard_at > max(invoked_at, client.asked_at):
        return True
    return 2 * (client.heard_at - invoked_at) > client.world.now - invoked_at


def describe_call(client: Machine, function: str, *, sleeps: bool = True) -> list[str]:
    """Return the stack of a client's call of the operation `function`, and those of the tasks and threads that it waits for.

    Without `sleeps`, a call that only sleeps has no stack.
    """
    if client.engine is None:
        return []
    text = WaitText(client.engine.list_waits())
    # A decorated or assigned operation runs under another name.
    waits = text.select_call(function) or text.select_relevant()[::-1]
    if not sleeps and all(wait.goal is SLEEP for wait in waits):
        return []
    return text.describe(waits, client.name)


def report_stuck(machine: Machine, *others: Machine, advice: str = "") -> None:
    """Record that the program of a host can never return, because nothing is left that could wake its threads and tasks.

    The report also shows the waits of the hosts in `others`.  It ends with `advice`, unless a cycle of waits is the cause.
    """
    _report(machine, "Hang", [], describe_waits(others), advice)


def report_busy(machine: Machine, reason: str) -> None:
    """Record that the program of a host still runs at a limit.  `reason` is the first line of the report."""
    _report(machine, "Unfinished", [reason], [])


def _report(machine: Machine, kind: str, heading: list[str], footer: list[str], advice: str = "") -> None:
    assert machine.engine is not None
    waits = machine.engine.list_waits()
    if machine.processes is not None:
        heading = [*heading, *machine.processes.describe_stacks()]
    text = WaitText(waits)
    relevant = text.select_relevant()
    deadlocked = find_deadlocked(waits)
    if deadlocked:
        kind = "Deadlock"
        order = {wait.waiter: place for place, wait in enumerate(deadlocked)}
        relevant.sort(key=lambda wait: order.get(wait.waiter, len(order)))
    elif advice:
        footer = [*footer, advice]
    machine.world.crash(machine, kind, "\n".join([*heading, *text.describe(relevant or waits), *footer]), "", ())


class CycleWatch:
    """Finds a cycle of waits in a host whose other threads or tasks keep running."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._since: dict[tuple[Any, ...], float] = {}
        """When each wait of a cycle was first seen, by its waiter and the position of its frames."""

    def check(self) -> bool:
        """Report a cycle that nothing can end, or one that has lasted for `PATIENCE`.  Return True if one was reported.

        Call it between events.  Cost: a look at the stacks of all threads and tasks of the host.
        """
        machine = self._machine
        if machine.engine is None:
            return False
        now = machine.world.now
        deadlocked = find_deadlocked(machine.engine.list_waits())
        keys = [(wait.waiter, *((frame, frame.f_lasti) for frame in wait.frames)) for wait in deadlocked]
        self._since = {key: self._since.get(key, now) for key in keys}
        lasting = [wait for wait, key in zip(deadlocked, keys, strict=True) if wait.is_certain or now - self._since[key] >= PATIENCE]
        if not find_deadlocked(lasting):
            return False
        self._since.clear()
        report_cycle(machine, deadlocked)
        return True
