"""Show an ended session to `recovery/judge.py`, and make the reruns that it asks for."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from typing import TYPE_CHECKING

from ..base.thread_observer import observe_threads
from ..engines.debugging import ignoring_breakpoints
from ..recovery.spacing import Plan, Spacer
from ..schedule import Call, Schedule

if TYPE_CHECKING:
    from .session import Session

__all__ = ["EndedSession"]


class EndedSession:
    """Implements `EndedRun`.  `plan` has the changes to the schedule, if the session is a rerun of an experiment."""

    def __init__(self, session: Session, plan: Plan | None = None) -> None:
        self._session = session
        self._plan = plan
        self.caller = session._caller
        self.scenario = session.scenario
        self.phase = session._recovery
        self.has_properties = bool(session.properties)
        self.is_cut_short = session._is_cut_short
        self.make_record = session._make_record
        self.tear_down = session._tear_down

    def is_disturbed(self) -> bool:
        """Return True if a fault was injected or a message was lost."""
        return self.caller.world.network.dropped > 0 or self._session._injector.has_struck()

    @contextmanager
    def replay(self, schedule: Schedule, *, is_control: bool = False) -> Iterator[EndedSession]:
        """Close this run, and execute a schedule with its recovery phase.  Only a control run leaves an experiment's plan out."""
        if self._plan is not None and not is_control:
            with self.replay_plan(self._plan) as (planned, _):
                yield planned
            return
        with self._reopen(schedule) as other:
            with other.world.drive:
                for action in schedule.actions:
                    if is_control and isinstance(action, Call):  # every call must be made, although its timing differs
                        other.world.run_to(action.at)
                        other._caller.await_idle(action.client)
                    other.apply(action)
                other.calm()
            yield EndedSession(other)

    @contextmanager
    def replay_plan(self, plan: Plan) -> Iterator[tuple[EndedSession, Spacer]]:
        """Close this run, and execute the plan of an experiment with its recovery phase."""
        with self._reopen(plan.schedule) as other:
            spacer = Spacer(plan, other._caller, partial(other._recovery.end_faults_early, other._header))
            with other.world.drive:
                spacer.play(other.apply)
                other._header = other._header.replace(calm_at=other._header.calm_at + spacer.delay)
                other.linger()
                spacer.finish()
                if not other.stopped:
                    other._recovery.run(other._header)
            yield EndedSession(other, plan), spacer

    @contextmanager
    def _reopen(self, schedule: Schedule) -> Iterator[Session]:
        self._session.close()  # the other run needs the modules in their original state
        with observe_threads(None), ignoring_breakpoints(), closing(self._session._open_rerun(schedule)) as other:
            yield other
