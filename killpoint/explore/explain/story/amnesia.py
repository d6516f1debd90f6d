"""Find a variable that a restart forgot, and with whose old value the run passes.

Almost any change of timing makes a fragile failure vanish.  So a pass counts only if the variable held one of the violation's items, or
if it first changes the content of an answer.  A hint that only sends a request elsewhere, such as the last known leader, does not count.
Nor does a string that the recovery has read and tested: the program has then chosen not to keep it.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from math import inf
from types import FrameType
from typing import NamedTuple

from ....properties.verdict import Status
from ....report.failures.eliding import elide
from ....report.formatting import seconds, short
from ....report.segments import carries_data
from ....sim.base.run_options import BRIEF, FULL
from ....sim.record import Record, is_stall
from ....sim.recording.trace import TraceEvent
from ....sim.scenario import Scenario
from ..changes.places import Place
from ..changes.snapshots import MISSING, format_snapshot, is_opaque, list_leaves
from ..changes.tracer import Call
from ..table.budget import Budget
from ..table.events import Change, Decision, Table
from ..table.functions import TrialRecorder
from .context import Context

__all__ = ["Forgotten", "find_amnesia"]

_RECOVERY = 0.25
"""The longest recovery, in virtual seconds.  It ends earlier when the host first sends or receives."""
_COMPARED, _SHOWN = 4000, 70
"""The characters of a value that are compared, and those that are shown."""


class Forgotten(NamedTuple):
    """The last change of a variable before a restart, and its last change during the recovery."""

    written: Change
    restart: TraceEvent
    reset: Change
    recovered: int
    """The event at which the recovery is over."""

    def describe(self) -> str:
        """State the result of the trial."""
        written, reset = self.written, self.reset
        values = [format_snapshot(change.new, _COMPARED) for change in (written, reset)]
        old, new = (short(elide(value, values, (), _SHOWN), 2 * _SHOWN) for value in values)
        return (
            f"The run passes if {written.host} keeps {written.variable} across its restart at {seconds(self.restart.time)}. "
            f"It was {old}, last written at {' < '.join(map(str, written.stack[:2]))}. "
            f"The restart left it {new} at {reset.stack[0]}."
        )


class _Restorer(TrialRecorder):
    """Puts one variable back.  It traces only the two functions that write and reset the variable."""

    def __init__(self, forgotten: Forgotten) -> None:
        super().__init__(Budget({forgotten.written.index}, (), forgotten.recovered))
        self.restored = False
        self._forgotten = forgotten
        self._names = {change.stack[0].function for change in (forgotten.written, forgotten.reset)}
        self._value: object = MISSING
        self._place: Place | None = None

    def event(self, event: TraceEvent) -> None:
        super().event(event)
        # The rest of the recovery may assign the same wrong value again, which was not a change in the failing run.
        if event.index > self._forgotten.recovered or event.time > self._forgotten.restart.time + _RECOVERY:
            self._place = None
        if self._place is not None:
            self._place.assign(self._value)

    def enter(self, frame: FrameType, call: Call) -> None:
        if call.function.code.co_name in self._names:
            super().enter(frame, call)

    def on_change(self, change: Change, place: Place) -> None:
        if _identify(change) == _identify(self._forgotten.written):
            self._value = place.value
        elif _identify(change) == _identify(self._forgotten.reset) and self._value is not MISSING:
            with suppress(AttributeError, TypeError):  # the attribute is read-only
                place.assign(self._value)
                self.restored = True
                self._place = place if place.kind in ("attribute", "cell") else None


def _identify(change: Change) -> tuple[object, ...]:
    return change.index, change.host, change.variable, change.stack[0], change.new


def find_amnesia(context: Context, scenario: type[Scenario], trials: int, stop: Callable[[], bool]) -> Forgotten | None:
    """Return the first variable that makes the run pass, or None.  Cost: at most `trials` runs, and as many glances."""
    table, record = context.table, context.record
    # Variables that no recovery loads come first, and among them the most recently written.
    suspects = sorted(_list_forgotten(table), key=lambda each: (not each.reset.initial, -each.written.index))
    for forgotten in suspects[:trials]:
        if stop():
            break
        if is_stall(record):
            brief = _Restorer(forgotten).run(record.schedule, scenario, BRIEF)
            if brief is None or brief.record.failure is not None:
                continue
        restorer = _Restorer(forgotten)
        trial = restorer.run(record.schedule, scenario, FULL)
        if trial is None or not restorer.restored or not _passes(trial.record, record):
            continue
        if context.items.moves.get(forgotten.written.position) or _changes_answer(context, trial.record):
            return forgotten
    return None


def _list_forgotten(table: Table) -> Iterator[Forgotten]:
    trace = table.record.trace or ()
    changes: defaultdict[tuple[object, object], list[Change]] = defaultdict(list)
    for change in table.select(Change):
        changes[change.host, change.incarnation].append(change)
    rolled_back: set[str | None] = set()
    for place, restart in enumerate(trace):
        if restart.kind == "rollback":
            rolled_back.add(restart.host)
        if restart.kind != "restart":
            continue
        if restart.host in rolled_back:  # no program can keep a variable across that restart
            rolled_back.remove(restart.host)
            continue
        busy = next((event for event in trace[place:] if event.host == restart.host and event.kind in ("send", "deliver")), trace[-1])
        after = changes[restart.host, restart.detail["incarnation"]]
        resets = {change.variable: change for change in after if change.index < busy.index and change.time <= restart.time + _RECOVERY}
        before = {change.variable: change for change in changes[restart.host, after[0].incarnation - 1]} if after else {}
        decisions = [each for each in table.select(Decision) if restart.index <= each.index < busy.index]
        tested = [value for each in decisions if each.host == restart.host for _, value in each.operands]
        for variable, reset in resets.items():
            written = before.get(variable)
            if written is None or not table.skipped.isdisjoint(range(written.index, restart.index)):  # a later write may be missing
                continue
            is_known = isinstance(written.new, str) and written.new in tested  # numbers and empty containers are equal by chance
            if written.new != reset.new and _is_state(written) and not is_known:
                yield Forgotten(written, restart, reset, busy.index)


def _is_state(change: Change) -> bool:
    """Return False for timers, and for values that hold the locks or sockets of a dead process."""
    return not (change.initial or isinstance(change.new, float) or any(map(is_opaque, list_leaves(change.new))))


def _passes(trial: Record, failed: Record) -> bool:
    """Return True if the property holds under the same faults, and not merely because the decisive call got no answer."""
    failure = failed.failure
    if failure is None or trial.failure is not None:
        return False
    if any(verdict.status is not Status.VALID for verdict in trial.verdicts if verdict.name == failure.name):
        return False
    if not {each.action for each in failed.strikes if each.struck} <= {each.action for each in trial.strikes if each.struck}:
        return False
    decisive = failure.evidence.operations[-1:] if failure.evidence else ()
    functions = {each.function for each in failed.history.operations if each.id in decisive}
    before, after = (sum(each.ok for each in run.history.operations if each.function in functions) for run in (failed, trial))
    return after >= before


def _changes_answer(context: Context, trial: Record) -> bool:
    """Return True if the first message that differs does so only in its content.  If it goes to a client, it must end a related call."""
    sends, others = ([event for event in trace or () if event.kind == "send"] for trace in (context.record.trace, trial.trace))
    for send, other in zip(sends, others, strict=False):
        to = send.detail["to"]
        if (send.time, send.host, to) != (other.time, other.host, other.detail["to"]):
            return False
        if send.detail != other.detail:
            requests = (each.index for each in sends if each.host == to and each.index > send.index and carries_data(each))
            again = next(requests, inf)
            return to not in context.clients or any(call.invoked < send.index < (call.completed or 0) < again for call in context.calls)
    return True
