"""Repeat a sequence of steps that Hypothesis has drawn, with one fault inside it.

The steps after the fault are rearranged around it: a few run while it lasts, and reads come first when it is over.  A step runs only if its
precondition holds and its variables exist.  It runs again only if Hypothesis has drawn it twice, because its arguments may be unique ids.
So Hypothesis could have drawn the result too, unless a strategy gives other values in the new order.  `directed.py` checks that.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Collection, Iterable
from typing import NamedTuple, TypeAlias

from msgspec.structs import replace

from ...sim.fault import AT_ONCE
from ...sim.faults.contract import Contract
from ...sim.machine import Machine
from ...sim.schedule import Action, Boundary, Call, Inject, Schedule, Step, is_rule_action
from ...sim.session import Session
from .aims import Aim
from .step_player import StepPlayer

__all__ = ["Repetition", "Sequence", "read_sequence"]

__tracebackhide__ = True  # pytest shows the user's frames only

Item: TypeAlias = Step | Action | float
"""A call of a user's rule, an action of a standard rule, or the seconds of a wait."""

_TICK = 1e-5
"""The seconds that a wait is longer than in the drawn run, so that it includes the events of its last instant."""
_EXPOSED = 0.6
"""The part of a sequence after which no fault begins."""
_MOST_READS = 6
"""The most reading steps in a row."""


class Sequence(NamedTuple):
    """A drawn run.

    Attributes:
        header: Its schedule with only the `@initialize` rules.
        reading: The names of the rules that have only read.
        exposed: The positions of the items that get faults.  The earlier ones store something, and the later ones show the damage.
    """

    drawn: Schedule
    header: Schedule
    items: list[Item]
    reading: list[str]
    exposed: range


def read_sequence(drawn: Schedule, initializers: Collection[str], readers: Collection[str], wait: float) -> Sequence:
    """Take the schedule of a run apart.

    `readers` names the operations that probably change nothing.  The exposed items end with a `wait` for the work in the background.
    """
    assert drawn.machine is not None
    steps = drawn.machine.steps
    header = drawn.replace(actions=(), calm_at=0.0).with_steps(step for step in steps if step.rule in initializers)
    items = [item for item in _list_items(drawn, steps) if getattr(item, "rule", "") not in initializers]
    reading = _list_reading(drawn, steps, readers)
    end = int(len(items) * _EXPOSED)
    if any(step.rule and step.waits for step in steps):
        items.insert(end, wait)
        end += 1
    first = next((place + 1 for place in range(end // 3) if _is_write(items[place], reading)), 0)
    return Sequence(drawn, header, items, reading, range(first, end))


def _is_write(item: Item, reading: Collection[str]) -> bool:
    return not isinstance(item, float) and getattr(item, "rule", "") not in reading


def _list_items(drawn: Schedule, steps: Iterable[Step]) -> list[Item]:
    """Return the steps and the actions of the standard rules, in the order of the run."""
    actions = deque(action for action in drawn.actions if not is_rule_action(action))
    items: list[Item] = []
    now, applied = 0.0, 0
    for step in steps:
        while actions and (actions[0].at, applied if actions[0].at == now else 0) < (step.at, step.after):
            applied = applied + 1 if actions[0].at == now else 1
            now = actions[0].at
            items.append(actions.popleft())
        items.append(step if step.rule else step.at - now + _TICK)
        if step.at > now:
            now, applied = step.at, 0
    return [*items, *actions]


def _list_reading(drawn: Schedule, steps: Collection[Step], readers: Collection[str]) -> list[str]:
    writing = set()
    for action in filter(is_rule_action, drawn.actions):
        if not isinstance(action, Call) or action.operation not in readers:
            writing.update([step.rule for step in steps if step.at <= action.at][-1:])
    return [step.rule for step in steps if step.rule and step.rule not in writing]


class Repetition:
    """Plays a sequence in a session that has its header.  Two repetitions are the same run until one of them arms a fault.

    Attributes:
        has_missed: Whether the step that the fault should hold has passed.
    """

    def __init__(self, sequence: Sequence, session: Session) -> None:
        assert isinstance(session._player, StepPlayer)
        self.player = session._player
        self.has_missed = False
        self._session = session
        self._items = deque(sequence.items)
        self._reading = sequence.reading
        reads = [item for item in sequence.items if isinstance(item, Step) and item.rule in sequence.reading]
        counts = Counter(map(_identify, reads))
        self._repeatable = [step for step in reads if counts[_identify(step)] > 1 or not step.values]
        self.player.play_rest()

    def prepare(self) -> None:
        """Advance to the moment at which a fault for the next item would be armed."""
        if self.player.invariants_act:
            self._session.advance_to(round(self._session.now + _TICK, 6))

    def is_wait_next(self) -> bool:
        """Return True if the next item only lets time pass."""
        return isinstance(self._items[0], float)

    def play_next(self) -> None:
        """Play the next item without a fault, after `prepare`."""
        if self.player.invariants_act:  # arming a fault is an action, after which the invariants would make their calls
            self.player.play(Step(self._session.now))
        self._play(self._items.popleft())

    def play_fault(self, aim: Aim, contract: Contract, seconds: float, unit: float) -> None:
        """Inject a fault within the next item, after `prepare`, and read afterwards.

        The fault lasts for `seconds`, and the system should have recovered `unit` seconds later.
        """
        session = self._session
        number = session.applied
        self._inject(Inject(session.now, aim.fault, aim.boundary), contract)
        began = session.now
        if aim.time is not None:
            self._play_up_to(aim.time, aim.kept_from)
            began = max([aim.time, *(strike.time for strike in session.strikes if strike.action == number)])
        end = began + seconds
        if aim.crashes and aim.crashes_early:
            self._write_before(end)
        else:
            self._outlast(end, seconds, unit)
        for crash in aim.crashes:
            self._inject(Inject(session.now, crash), contract)
            self._outlast(session.now + crash.duration, 0.0, unit)

    def _inject(self, action: Inject, contract: Contract) -> None:
        fitted = contract.fit(action, self._session.schedule.actions)
        if fitted is not None and not self._session.stopped:
            self._session.apply(fitted)

    def _play_up_to(self, time: float, kept_from: Boundary | None) -> None:
        """Play the next item.  A wait ends just after `time`, so that the fault does not pass within it."""
        item = self._items.popleft()
        if isinstance(item, float):
            item = min(item, max(time - self._session.now, 0.0) + _TICK)
        if kept_from is None:
            self._play(item)
            return
        passes: Counter[tuple[str, str]] = Counter()

        def count(machine: Machine, event: str, _peer: str, _body: object) -> None:
            passes[machine.name, event] += self._session.now <= time

        with self._session.report_events(count, lambda _client, _outcome: None):
            self._play(item)
        self.has_missed = passes[kept_from.host, kept_from.event] >= kept_from.ordinal

    def _outlast(self, end: float, seconds: float, unit: float) -> None:
        """Write and read at both ends of a fault that lasts for `seconds` until `end`.  Then read before and after the recovery."""
        if seconds > AT_ONCE:
            self._play_until(end)
            self._wait(end - min(seconds / 4, unit) - self._session.now)
            self._play_until(end)
        self._wait(end + AT_ONCE - self._session.now)
        self._read()  # before a write can hide a loss
        self._wait(unit)
        self._read()

    def play_rest(self) -> None:
        """Play the items that remain after the fault."""
        while self._items:
            self._play(self._items.popleft())

    def _play_until(self, end: float) -> None:
        """Play the next writing step and some reads, unless it is too late."""
        if self._session.now < end:
            self._write_before(end)
            self._read()

    def _write_before(self, end: float) -> None:
        write = next((item for item in self._items if _is_write(item, self._reading)), None)
        if write is not None and self._session.now < end:
            self._items.remove(write)
            self._play(write)

    def _read(self) -> None:
        """Play each reading rule once with each of its arguments."""
        coming = [item for item in self._items if isinstance(item, Step)]
        missing = {variable for step in coming for variable in step.results}
        reads: dict[object, Step] = {}
        for step in (*self._repeatable, *coming):
            if step.rule in self._reading and missing.isdisjoint(value.text for value in step.values):
                reads.setdefault(_identify(step), step)
        for step in list(reads.values())[:_MOST_READS]:
            if step in self._repeatable:
                self._play(replace(step, results=()))
            else:
                self._items.remove(step)
                self._play(step)

    def _wait(self, seconds: float) -> None:
        if self.player.may_wait and seconds > 0:
            self._play(seconds)

    def _play(self, item: Item) -> None:
        session = self._session
        if session.stopped:
            return
        if isinstance(item, float):
            self.player.play(Step(round(session.now + item, 6)))
        elif isinstance(item, Step):
            if self.player.has_variables(item):
                self.player.play(replace(item, at=session.now))
        else:
            session.apply(replace(item, at=session.now))


def _identify(step: Step) -> object:
    return step.rule, *((value.text, value.choices) for value in step.values)
