"""Replace the calls of a generated schedule with a steady client load.

Generated schedules place a few calls where they are likely to expose bugs.  Latency, throughput and availability need calls at a constant
rate instead.  The faults, the noise and the settings of the schedule stay as they are.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count
from math import ceil
from random import Random

from ..explore.inspection.arguments import draw_value
from ..sim.noise import keyed_integer
from ..sim.scenario import CLIENTS, Scenario, ScenarioError
from ..sim.schedule import Call, Inject, Schedule, pin_choices

__all__ = ["Load"]

RECOVERY = 2.0
"""Virtual seconds for which the load continues after the last fault is due to end."""

CALLS_PER_CLIENT = 4.0
"""Calls per virtual second that one client makes at most, unless the number of clients is given."""


@dataclass(frozen=True)
class Load:
    """`rate` calls per virtual second, dealt to `clients` in turn, for at least `duration` virtual seconds."""

    rate: float
    clients: int | None = None
    duration: float = 0.0

    def apply(self, schedule: Schedule, scenario: type[Scenario]) -> Schedule:
        """Return the schedule with this load in place of its calls.

        Raises:
            ScenarioError: the scenario has no operation with a weight above 0.
        """
        kind = scenario.mutant(schedule.mutant)
        faults = [action for action in pin_choices(schedule.actions) if isinstance(action, Inject)]
        until = max(self.duration, RECOVERY + max((action.at + action.fault.duration for action in faults), default=0.0))
        clients = self.clients or max(kind.clients, ceil(self.rate / CALLS_PER_CLIENT))
        actions: list[Call | Inject] = [*self._calls(kind, schedule.seed, clients, until), *faults]
        settings = {**schedule.settings, CLIENTS: clients} if clients != kind.clients else schedule.settings
        return schedule.replace(actions=tuple(sorted(actions, key=lambda action: action.at)), settings=settings)

    def _calls(self, scenario: type[Scenario], seed: int, clients: int, until: float) -> Iterator[Call]:
        specs = [spec for spec in scenario.operations().values() if spec.weight > 0]
        if not specs:
            raise ScenarioError(f"{scenario.label()} has no operation with a weight above 0, so it cannot be put under load")
        random, fresh = Random(keyed_integer(seed, "load")), count(1)
        for number in range(ceil(until * self.rate)):
            (spec,) = random.choices(specs, [spec.weight for spec in specs])
            arguments = {name: draw_value(random, source, fresh) for name, source in spec.arguments.items()}
            yield Call(round(number / self.rate, 6), f"c{number % clients + 1}", spec.name, arguments)
