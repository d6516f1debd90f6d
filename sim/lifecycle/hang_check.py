"""Probe a finished run for a system that has stopped working for good.  `execution/hangs.py` has the rules and their limits.

The probes come after the record is made.  Their calls are therefore in neither its history nor its digest, and no property sees them.
The check can only add one verdict or one doubt.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from msgspec.structs import replace

from ...properties.verdict import Verdict
from ..execution import hangs
from ..execution.catch_up import let_catch_up
from ..execution.clients import Clients
from ..execution.probes import Prober
from ..record import Doubt, Record
from ..scenario import Scenario
from ..schedule import Schedule
from ..world import World
from .dispatcher import Dispatcher
from .injector import Injector
from .recovery import RecoveryPhase

__all__ = ["HangCheck"]

_RunControl = Callable[[Schedule, hangs.Stall], Prober]


class HangCheck:
    """Decides whether one run needs probes, and adds their result to its record."""

    def __init__(
        self, world: World, scenario: Scenario, clients: Clients, injector: Injector, dispatcher: Dispatcher, recovery: RecoveryPhase
    ) -> None:
        self._world = world
        self._scenario = scenario
        self._clients = clients
        self._injector = injector
        self._dispatcher = dispatcher
        self._recovery = recovery

    def is_needed(self) -> bool:
        """Return True if the system may hang: it could have recovered from its faults, or a call went unanswered without any."""
        if not self._scenario.check_hangs:
            return False
        if not self._clients.operations or not self._world.clients:
            return False
        if self._is_disturbed():
            return self._recovery.promise is not hangs.Recovery.IMPOSSIBLE
        return self._clients.last_unanswered >= 0.0 or self._clients.has_open_call()

    def check(self, record: Record, tear_down: Callable[[], None], run_control: _RunControl) -> Record:
        """Return the record, with a verdict or a doubt if the system does not answer.

        Args:
            record: The record of the run, which has no failure.
            tear_down: Tears the run's hosts down.
            run_control: Closes the run, executes the schedule of its control run, and probes that for the stall.
        """
        result: Verdict | Doubt | None = None
        if self._is_disturbed():
            result = self._check_recovery(record, tear_down, run_control)
        elif (silence := hangs.find_silence(record.history)) is not None:
            prober = Prober(self._world, self._clients, self._clients.operations, self._dispatcher.list_used(), since=inf)
            result = hangs.check_silence(self._world, prober, silence)
        if isinstance(result, Verdict):
            return replace(record, verdicts=(*record.verdicts, self._world.errors.doubt(result)))
        if isinstance(result, Doubt):
            return replace(record, doubts=(*record.doubts, result))
        return record

    def create_prober(self) -> Prober:
        """Return a prober for the time since the recovery phase began."""
        return Prober(
            self._world,
            self._clients,
            self._clients.operations,
            self._dispatcher.list_used(),
            self._recovery.began,
            self._recovery.unread.keys,
        )

    def _is_disturbed(self) -> bool:
        """Return True if a fault was injected or a message was lost."""
        return self._world.network.dropped > 0 or self._injector.has_struck()

    def _check_recovery(self, record: Record, tear_down: Callable[[], None], run_control: _RunControl) -> Verdict | Doubt | None:
        calls = self._clients.started

        def catch_up(waited: float) -> None:
            if not record.schedule.catch_up:  # otherwise the system has had that time before the verdicts
                let_catch_up(self._world, self._injector.strikes, calls, self._scenario.calm, waited)

        stall = hangs.find_stall(self._world, self.create_prober(), self._recovery.promise, catch_up, tear_down)
        if stall is None:
            return None
        prober = run_control(hangs.make_control(record, self._recovery.began), stall)
        return hangs.judge_stall(stall, prober, record)
