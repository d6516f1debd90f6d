"""Follow a job from the task or thread that submits it to the worker thread that runs it."""

from collections import defaultdict, deque
from types import FrameType

from ....sim.interpose.inspection import read_job, submits_job
from ...objects.identities import Identities
from .timeline import Actor, Submission

__all__ = ["JobTracker"]


class JobTracker:
    """The jobs of one run.  `running` has the submission of the last job that each worker has started."""

    def __init__(self) -> None:
        self._functions = Identities()
        self._queued: dict[int, deque[Submission]] = defaultdict(deque)
        self.running: dict[Actor, Submission | None] = {}

    def enter(self, frame: FrameType, actor: Actor) -> None:
        """Record the start of a frame in which `actor` submits or runs a job."""
        queue = self._queued[self._functions.number(read_job(frame))]
        if submits_job(frame):
            queue.append(Submission(actor, actor.visits[-1] if actor.visits else None))
        else:
            self.running[actor] = queue.popleft() if queue else None
