"""Follow a job from the task or thread that submits it to the worker thread that runs it."""

from __future__ import annotations

from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import defaultdict, deque
from types import FrameType

from ....sim.cpython.operands import read_slot
from ....sim.interpose.threaded import jobs
from ....sim.runtime import DelayedDeadlines
from ...objects.identities import Identities
from .timeline import Actor, Submission

__all__ = ["JobTracker"]

_SUBMITTING = {id(jobs.slow_job.__code__): "function", id(DelayedDeadlines.slow_job.__code__): "call"}
_RUNNING = {id(jobs._run_job.__code__): "function", id(DelayedDeadlines._run_job.__code__): "call"}
"""The simulator's functions that delay a job, by the address of their code, each with the parameter that holds the job's function."""


class JobTracker:
    """The jobs of one run.  `running` has the submission of the last job that each worker has started."""

    def __init__(self) -> None:
        self._functions = Identities()
        self._queued: dict[int, deque[Submission]] = defaultdict(deque)
        self.running: dict[Actor, Submission | None] = {}

    @staticmethod
    def concerns(frame: FrameType) -> bool:
        """Return True if a frame submits or runs a job."""
        return id(frame.f_code) in _SUBMITTING or id(frame.f_code) in _RUNNING

    def enter(self, frame: FrameType, actor: Actor) -> None:
        """Record the start of such a frame in `actor`."""
        code = frame.f_code
        parameter = _SUBMITTING.get(id(code)) or _RUNNING[id(code)]
        queue = self._queued[self._functions.number(read_slot(frame, code.co_varnames.index(parameter)))]
        if id(code) in _SUBMITTING:
            queue.append(Submission(actor, actor.steps[-1] if actor.steps else None))
        else:
            self.running[actor] = queue.popleft() if queue else None
