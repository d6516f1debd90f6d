"""Choose the threads and tasks that an unanswered call waits for.

No record says which thread serves which call.  But a thread that serves a call has reached its place after the call began, and a background
thread is where it was before.  A server that has run out of threads has no new waits, but several at one place.
The other threads keep one line each, because this inference can be wrong.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from ...properties.history import INFO, Operation
from ..engines.wait_text import WaitText
from ..engines.waits import JOIN, SLEEP, Wait
from .operations import TIMEOUT
from .stuck import describe_call

if TYPE_CHECKING:
    from ..machine import Machine
    from ..world import World

__all__ = ["Awaited"]


class Awaited:
    """Describes the waits of the calls that begin from now on.  Cost: a look at the stacks of all hosts."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._began = world.now
        self._places = {machine.name: _count_places(_list_waits(machine)) for machine in _list_servers(world)}

    def describe_call(self, client: Machine, call: Operation) -> list[str]:
        """Return the waits of an open call in a traced run: its own, and those on the hosts that its messages have reached."""
        machines = self._world.machines
        reached = {client.name: client}
        for event in self._world.event_log.trace or ():
            if event.kind == "send" and event.index > call.invoked and event.host in reached:
                target = machines.get(str(event.detail["to"]))
                if target is not None and target.role != "client":
                    reached[target.name] = target
        del reached[client.name]
        # A call that gives up by itself has only slept between its retries.
        is_cut_off = call.completed_at is None or call.error == TIMEOUT
        # A call whose connection is refused does not wait, but the stacks of its host show why that host does not listen.
        own = describe_call(client, call.function, sleeps=is_cut_off) if call.outcome is INFO else []
        return own + self._describe(reached.values(), list(reached.values()))

    def describe_unanswered(self) -> list[str]:
        """Return the waits of all hosts, with stacks on those that have received data.  If none has, any host may be the cause."""
        servers = _list_servers(self._world)
        reached = [machine for machine in servers if machine.heard_at >= self._began]
        return self._describe(servers, reached or servers)

    def describe_background(self) -> list[str]:
        """Return the waits of all hosts without stacks, for calls that end with an error."""
        return self._describe(_list_servers(self._world), [])

    def _describe(self, machines: Iterable[Machine], reached: Sequence[Machine]) -> list[str]:
        stacks, others = [], []
        idle: dict[str, list[str]] = {}
        for machine in machines:
            if machine.engine is not None and machine.processes is not None:
                if machine in reached:  # a dump of a process does not show which thread waits for which
                    stacks += machine.processes.describe_stacks()
                continue
            waits = _list_waits(machine)
            text = WaitText(waits)
            busy = []
            for wait in text.select_relevant():
                summary = text.summarize_idle(wait)
                if not summary:
                    busy.append(wait)
                elif machine in reached or wait.goal is SLEEP:  # a loop that sleeps may be retrying in vain
                    idle.setdefault(summary, []).append(machine.name)
            awaited: list[Wait] = []
            if machine in reached:
                awaited = text.select_awaited(self._find_handlers(machine, busy)) or sorted(busy, key=lambda wait: wait.is_timed)
            waiters = {wait.waiter for wait in awaited}
            rest = [wait for wait in busy if wait.waiter not in waiters and wait.goal is not JOIN]
            stacks += text.describe(awaited, machine.name)
            others += text.summarize(rest, prefix=f"{machine.name}: ")
        return stacks + others + [f"{', '.join(dict.fromkeys(hosts))}: {summary}" for summary, hosts in idle.items()]

    def _find_handlers(self, machine: Machine, busy: Sequence[Wait]) -> list[Wait]:
        places = _count_places(busy)
        earlier = self._places.get(machine.name, Counter())
        arrived = [wait for wait in busy if places[_locate(wait)] > earlier[_locate(wait)]]
        return arrived or [wait for wait in busy if places[_locate(wait)] > 1]


def _list_servers(world: World) -> list[Machine]:
    return [machine for machine in world.machines.values() if machine.role != "client"]


def _list_waits(machine: Machine) -> list[Wait]:
    return [] if machine.engine is None else machine.engine.list_waits()


def _locate(wait: Wait) -> tuple[object, ...]:
    """Return the place of a wait.  It refers to no frame, because that would keep the program's objects alive."""
    return tuple((frame.f_code, frame.f_lineno) for frame in wait.frames)


def _count_places(waits: Iterable[Wait]) -> Counter[tuple[object, ...]]:
    return Counter(map(_locate, waits))
