"""Choose the milestone at which an election or a write is interrupted, by a crash or by the next hand-over."""

from collections.abc import Callable
from random import Random

from ....sim.schedule import Boundary
from . import tuning
from .milestones import Stage
from .style import Style

__all__ = ["Interruptions"]


class Interruptions:
    """Plans the interruptions of one sort of stage.  It learns their lengths from those that have run to their end."""

    def __init__(self, random: Random, style: Style, crash_at: Callable[[Boundary], None], *, elects: bool) -> None:
        self._random = random
        self._style = style
        self._crash_at = crash_at
        self._elects = elects
        self._completed = [Stage(*tuning.GUESSED_STAGE)]

    def learn(self, stage: Stage) -> None:
        """Remember the length of a stage that has just ended."""
        stage.on_effect = None
        if stage.milestones > 1:
            self._completed.append(Stage(stage.milestones, stage.effects, stage.syncs))

    def plan(self, stage: Stage) -> Callable[[], bool]:
        """Perhaps arm a crash in a stage that is beginning.  Return the condition on which the next hand-over comes early."""
        random = self._random
        usual = random.choice(self._completed)
        if random.random() < self._style.crash * (tuning.ELECTION_CRASH_FACTOR if self._elects else 1.0):
            has_crashed = self._arm_crash(stage, usual)
            if random.random() < tuning.HAND_OVER_AT_CRASH_CHANCE:
                return has_crashed
        if random.random() >= self._style.interrupt:
            return bool
        if self._elects and random.random() < tuning.INTERRUPT_WINNER_CHANCE:
            further = random.choice(tuning.MILESTONES_AFTER_WIN_CHOICES)
            return lambda: stage.elected_at is not None and stage.milestones >= stage.elected_at + further
        milestone = self._draw_ordinal(usual.milestones)
        return lambda: stage.milestones >= milestone

    def _arm_crash(self, stage: Stage, usual: Stage) -> Callable[[], bool]:
        """Crash a host just before one of the stage's syncs, or before one of its effects: a disk change, kill point or new message.

        Return a condition that holds at the crash, or a few milestones later.
        """
        counts_syncs = usual.syncs > 0 and self._random.random() < tuning.CRASH_AT_SYNC_CHANCE
        ordinal = self._draw_ordinal(usual.syncs if counts_syncs else usual.effects)
        further = self._random.choice(tuning.MILESTONES_AFTER_CRASH_CHOICES)
        crashed_at: int | None = None

        def crash_if_due(boundary: Boundary) -> None:
            nonlocal crashed_at
            count = stage.syncs if counts_syncs else stage.effects
            if count == ordinal:
                stage.on_effect, crashed_at = None, stage.milestones
                self._crash_at(boundary)

        stage.on_effect = crash_if_due
        return lambda: crashed_at is not None and stage.milestones >= crashed_at + further

    def _draw_ordinal(self, length: int) -> int:
        return self._random.randint(1, min(max(length, 1), tuning.LATEST_MILESTONE))
