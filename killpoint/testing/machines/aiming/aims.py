"""The faults that a search can aim at the steps of a machine, and the order in which it tries them.

A **survey** is a run whose first steps have no fault.  It lists the **aims** that fit those steps, and keeps the choices that Hypothesis
has made for each step.  An **aimed run** gives the engine the same choices up to one aim, and injects its fault.  A **filling run** gives
nearly all its steps to the rules that have written in a survey, because no survey passes a threshold of more than about 25 writes.
A **checking run** reads after each write, because the next write can hide the damage of such a threshold.
"""

from collections import Counter
from collections.abc import Hashable, Sequence
from enum import Enum, auto
from typing import NamedTuple

from ....explore.nemeses.single_faults.call_sites import CallSite
from ....sim.fault import Fault
from ....sim.schedule import Boundary
from ...hypothesis_adapter.rules import GivenStep, Shares

__all__ = ["Aim", "AimChooser", "AimKind", "Attempt", "Choices", "Hit", "Survey", "SurveyStep"]

type Choices = tuple[object, ...]

_SURVEY_STEPS = (15, 15, 28)
"""The steps of the surveys, in turn.  The long one reaches the points behind thresholds, and leaves a fault 20 of Hypothesis's 50 steps."""

_TURNS_PER_SURVEY = 9
"""A survey is followed by eight aimed runs.  They cover the new points of most surveys, and another survey reaches other states."""

_FILLING_TURN, _TURNS_PER_FILLING = 2, 2 * _TURNS_PER_SURVEY
"""A filling run comes early, but after a survey's most promising aim.  It costs as much as two or three others, so it is rare."""

_CHECKING_TURN = _FILLING_TURN + _TURNS_PER_SURVEY
"""A checking run costs as much as a filling run, and takes its place after every other survey."""

_UNCHECKED = (0.0, 0.5)
"""The part of a checking run's steps that only write, in turn.  With 50 steps, the first covers writes 1 to 25, and the second 26 to 37."""


class AimKind(Enum):
    """The place of a fault."""

    BETWEEN = auto()
    """It comes between two steps."""
    POINT = auto()
    """It waits for an injection point within a step."""
    HOLD = auto()
    """It holds a message, a sync or a thread within a step."""


class Aim(NamedTuple):
    """A fault, and its place in a survey.

    Attributes:
        key: Its identity in every survey.
        family: The identity of its line of code.
        step: The position of the step before which it is armed.
        boundary: Its injection point, counted from there, if it waits for one.
        time: The virtual time at which it takes effect, unless it comes between two steps.
        timeout: For a hold, the time limit of the open call in seconds.
        crashes: The crashes that follow a held sync, the mildest first.  Only a restart shows the state of the files.
        crashes_early: Whether they come just after the first write that meets the hold, and not after the recovery.
        kept_from: The point that a held sync must not pass at `time`, counted like `boundary`.
    """

    kind: AimKind
    key: Hashable
    family: Hashable
    name: str
    fault: Fault
    step: int = 0
    boundary: Boundary | None = None
    time: float = 0.0
    timeout: float = 0.0
    crashes: tuple[Fault, ...] = ()
    crashes_early: bool = False
    kept_from: Boundary | None = None


class Hit(NamedTuple):
    """A pass of a host through an injection point.  `boundary` counts from the start of the step at position `step`."""

    place: CallSite
    step: int
    boundary: Boundary
    time: float


class SurveyStep(NamedTuple):
    """A step of a survey: the name of its rule, its direction, and its choices."""

    rule: str
    direction: Shares | GivenStep
    choices: Choices


class Survey(NamedTuple):
    """The result of a survey.

    Attributes:
        digits: The beginning of its variant, which seeds the run.
        opening: The choices for its `@initialize` rules.
        steps: Its further steps.
        values: The result of `StepLog.list_values` after them.
        writers: The names of the rules that have probably changed the system.
        readers: The names of the other rules that have run, in the order in which they should read.
        patience: The virtual seconds that a run can afford to wait.
        aims: The most promising first.
    """

    digits: int
    opening: Choices
    steps: Sequence[SurveyStep]
    values: Sequence[str]
    writers: Sequence[str]
    readers: Sequence[str]
    patience: float
    aims: Sequence[Aim]


class Attempt(NamedTuple):
    """The fault of one run, which the search has tried `tries` times before.

    Attributes:
        aim: None for a run without a fault.
        survey: None if the run is itself a survey.  It then has `steps` steps before its fault.
        listed: The names and kinds of the aims that are known now.
        fills: Whether it is a filling run, whose fault comes after its writes.
        unchecked: For a checking run, the part of its steps before the reads begin.
    """

    aim: Aim | None
    tries: int
    survey: Survey | None
    steps: int
    listed: Sequence[tuple[str, AimKind]]
    fills: bool = False
    unchecked: float | None = None

    @property
    def is_long_survey(self) -> bool:
        """True for a survey that should fill the system."""
        return self.survey is None and self.steps == max(_SURVEY_STEPS)


class AimChooser:
    """Gives each turn of a search its attempt.  `between` has the faults between two steps, and `kinds` the kinds of aim to try."""

    def __init__(self, between: Sequence[Aim], kinds: Sequence[AimKind]) -> None:
        self._between = [aim for aim in between if aim.kind in kinds]
        self._kinds = kinds
        self.may_repeat = True
        """Whether the steps of a survey can run again.  Otherwise every turn is a survey."""
        self._survey: Survey | None = None
        self._aims: list[Aim] = []
        self._planned_surveys = 0
        self._known_surveys = 0
        self._names: dict[Hashable, str] = {}
        self._tries: Counter[Hashable] = Counter()

    def add_survey(self, survey: Survey) -> None:
        """Take the aims of the next turns from this survey.  A point keeps the name that it got in the first survey that reached it."""
        self._known_surveys += 1
        found: dict[Hashable, Aim] = {}
        for aim in survey.aims:
            if aim.kind not in self._kinds:
                continue
            if aim.kind is not AimKind.BETWEEN:
                name = self._names.setdefault(aim.key, f"{aim.name} in sequence {self._known_surveys}")
                aim = aim._replace(name=name)  # noqa: PLW2901
            found.setdefault(aim.key, aim)
        self._survey = survey._replace(aims=())  # an attempt may be sent to a worker
        self._aims = list(found.values())

    def choose(self, turn: int) -> Attempt:
        """Return the attempt of a turn, and count it as tried."""
        listed = [(aim.name, aim.kind) for aim in (*self._between, *self._aims)]
        if self.may_repeat and self._survey is not None:
            period, place = divmod(turn, _TURNS_PER_FILLING)
            if place == _FILLING_TURN:
                return Attempt(*self._take_between(), self._survey, 0, listed, fills=True)
            if place == _CHECKING_TURN:
                return Attempt(None, 0, self._survey, 0, listed, unchecked=_UNCHECKED[period % len(_UNCHECKED)])
        if self.may_repeat and self._aims and turn % _TURNS_PER_SURVEY:
            aim, tries = self._take_least_tried(self._aims)
            return Attempt(aim, tries, self._survey, aim.step, listed)
        steps = _SURVEY_STEPS[self._planned_surveys % len(_SURVEY_STEPS)]
        self._planned_surveys += 1
        return Attempt(*self._take_between(), None, steps, listed)

    def _take_between(self) -> tuple[Aim | None, int]:
        return self._take_least_tried(self._between) if self._between else (None, 0)

    def _take_least_tried(self, aims: Sequence[Aim]) -> tuple[Aim, int]:
        """Return an aim with its earlier tries.  An untried line of code comes before an untried state at another."""
        aim = min(aims, key=lambda aim: (self._tries[aim.key], self._tries[aim.family]))
        tries = self._tries[aim.key]
        self._tries.update([aim.key, aim.family])
        return aim, tries
