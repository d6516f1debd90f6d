"""Execute the actions of a run in order, and keep the list from which its schedule is made.

The list has each action as it was executed.  A nemesis that draws a schedule by running it may end a load early or change the duration of a
fault.  The run and the list then change together, so that a replay of the list gives the same run.

An action that cannot be executed stays in the list, with the reason in `missed`.  Strikes and reports refer to actions by position, so
dropping one would shift the rest.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from ..record import ENDED
from ..schedule import Action, Call, Inject, Load, Schedule, Trigger
from ..workload.clients import Clients
from ..workload.following_calls import FollowingCalls
from ..workload.loads import LoadCalls, Loads
from ..world import World
from .injector import Injector
from .triggers import TriggerQueue

__all__ = ["Dispatcher"]


class Dispatcher:
    """Passes each call to the clients, and each fault to the injector.

    Attributes:
        actions: The actions that have been applied.
        missed: The reason why an action was not executed, by its position.
    """

    def __init__(self, world: World, clients: Clients, injector: Injector) -> None:
        self._world = world
        self._clients = clients
        self._injector = injector
        self.actions: list[Action] = []
        self.missed: dict[int, str] = {}
        # Both add work to every call, so they exist only once an action needs them.
        self._triggers: TriggerQueue | None = None
        self._loads: Loads | None = None

    def apply(self, action: Action) -> None:
        """Process every event before the action's time, then execute the action.  The caller holds `world.drive`."""
        number = len(self.actions)
        self.actions.append(action)
        world = self._world
        if not world.stopped:
            world.run_to(action.at)
        if self._loads is not None:
            action = self.actions[number] = self._loads.calls.admit(action)
        if world.stopped:
            self.missed[number] = ENDED
        elif isinstance(action, Load):
            self._begin_load(number, action)
        elif isinstance(action, Call):
            if not self._clients.call(action):
                self.missed[number] = self._clients.explain_skip(action.client)
        elif action.boundary is None:
            self._injector.strike(number, action)
        elif isinstance(action.boundary, Trigger):
            self._triggers = self._triggers or self._create_trigger_queue()
            self._triggers.add(number, action, action.boundary)
        else:
            self._injector.arm(number, action)

    def _begin_load(self, number: int, load: Load) -> None:
        for call in load.pattern:
            self._clients.resolve(call)
        if self._loads is None:
            self._loads = Loads(self._world, LoadCalls(self._clients.operations, self.actions[:number]), self._clients)
        self._loads.add(number, load)

    def _create_trigger_queue(self) -> TriggerQueue:
        calls = FollowingCalls(self._world, self._clients.operations, self._clients.list_idle, self._clients.list_open, self._clients.call)
        triggers = TriggerQueue(self._world, self._injector.strike, calls)
        self._clients.listeners.append(triggers.count_outcome)
        return triggers

    def apply_at_hit(self, action: Inject) -> None:
        """Arm a fault for the hit that is being reported."""
        self.actions.append(action)
        self._injector.arm(len(self.actions) - 1, action, hits=1)

    def end_load(self, number: int) -> None:
        """End the load at position `number`, and lower its count to match."""
        if self._loads is not None and number not in self.missed:
            self.actions[number] = self._loads.stop(number)

    def set_duration(self, number: int, duration: float) -> None:
        """Move the end of the active fault at position `number`."""
        action = self.actions[number]
        assert isinstance(action, Inject)
        self.actions[number] = replace(action, fault=replace(action.fault, duration=duration))
        self._world.move_end(number, action.at + duration)

    def list_used(self) -> Sequence[Action]:
        """Return actions among which is the highest `unique` value of the run."""
        loaded = () if self._loads is None else self._loads.calls.latest
        return [*self.actions, *loaded]

    def list_load_calls(self) -> dict[int, tuple[int, ...]]:
        """Return the history ids of the calls of each load, by its position."""
        if self._loads is None:
            return {}
        return {number: tuple(ids) for number, ids in self._loads.started.items()}

    def drain(self, start: float) -> float:
        """Run until no trigger waits.  Return the virtual time at which triggers and loads are over, or `start` if that is later."""
        if self._triggers is not None:
            start = max(start, self._triggers.drain())
        if self._loads is not None:
            start = max(start, self._loads.end)
        return start

    def pin(self, schedule: Schedule, linger: float) -> Schedule | None:
        """Return the result of `TriggerQueue.pin`, or None if the run has no triggers."""
        return None if self._triggers is None else self._triggers.pin(schedule, linger)

    def close(self) -> None:
        """Stop watching for triggers."""
        if self._triggers is not None:
            self._triggers.close()

    def dissolve(self) -> None:
        """Drop all references to the world.  See `World.dissolve`."""
        self._triggers = self._loads = None
        del self._world
