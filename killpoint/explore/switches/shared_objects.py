"""Survey the threads of a scenario, and find the names that refer to objects which they really share.

A server runs the same code for every request, so all its threads use the same names.  But most of those names belong to the objects of one
request.  This survey therefore also looks at the objects on which each function is called.

Cost: a few microseconds for each observed call.
"""

import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from types import CellType, CodeType, FrameType
from typing import TYPE_CHECKING

from ...sim.cpython.operands import EMPTY, read_slot
from ...sim.schedule import Place
from ...sim.threaded import classify, list_held_locks
from ..objects.identities import Identities
from .thread_survey import Survey

if TYPE_CHECKING:
    from ...sim.threaded import SimThread

__all__ = ["SharingSurvey"]

_MOST_THREADS = 3
"""The number of threads whose lines are logged for one function.  Further threads would only repeat them."""
_MOST_LOOKS = 40
"""How often the arguments of one function are looked at."""
_SKIPPED_COST = 0.2
"""The share of a line that one which is not logged takes from the survey's budget."""
_LONG_LIVED = 0.25
"""The virtual seconds after which an object counts as shared.  A pool with little to do lets one worker serve all requests."""
_CONTAINERS = (dict, list, set, deque, bytearray, defaultdict, OrderedDict, Counter)
_COUNTERS = (int, float, bool, type(None))


@dataclass(eq=False)
class _Function:
    """The calls of one function on one host.

    Attributes:
        outer: The names of its free variables, and of the globals that may change.
        subjects: The numbers of the objects on which it was called.
        looks: How often they were looked at.
    """

    code: CodeType
    outer: frozenset[str]
    threads: set[int] = field(default_factory=set)
    subjects: set[int] = field(default_factory=set)
    looks: int = 0


class SharingSurvey(Survey):
    """A survey that observes up to `most_lines` lines in all."""

    def __init__(self, most_lines: int) -> None:
        super().__init__(most_lines)
        self._functions: dict[tuple[str, int], _Function] = {}  # by host and the `id` of the code
        self._by_line: dict[tuple[str, str, int], _Function] = {}
        self._locked: set[tuple[str, str, int]] = set()
        self._skipped: Counter[tuple[str, str, int]] = Counter()
        self._previous: _Function | None = None
        self._identities = Identities()
        self._first_uses: dict[int, tuple[int, float]] = {}  # the thread and the time, by object
        self._shared: set[int] = set()

    def on_line(self, thread: SimThread, frame: FrameType) -> None:
        """Note the objects of a call, and log or count the line."""
        machine, code = thread.engine.machine, frame.f_code
        if machine.is_single_client:
            return
        function = self._functions.get((machine.name, id(code)))
        if function is None:
            function = self._functions[machine.name, id(code)] = _Function(code, _list_outer_names(frame))
        if function is not self._previous and function.looks < _MOST_LOOKS:
            self._previous = function
            function.looks += 1
            self._note_subjects(thread, frame, function)
        key = machine.name, classify(code.co_filename).name, frame.f_lineno
        if len(function.threads) < _MOST_THREADS:
            function.threads.add(thread.number)
        if thread.number not in function.threads and not (
            thread.engine.held and list_held_locks(thread)
        ):  # the lock orders need the lines under locks
            self._skipped[key] += 1
            self.spend(thread, _SKIPPED_COST)
            return
        if key not in self._by_line:
            self._by_line[key] = function
            if list_held_locks(thread):
                self._locked.add(key)
        super().on_line(thread, frame)

    def _note_subjects(self, thread: SimThread, frame: FrameType, function: _Function) -> None:
        """Note the receiver of a method, or the arguments of another function."""
        code, now = function.code, thread.engine.world.now
        is_method = code.co_argcount > 0 and code.co_varnames[0] in ("self", "cls")
        for slot in range(1 if is_method else code.co_argcount):
            subject = read_slot(frame, slot)
            if type(subject) is CellType:  # an inner function uses the argument
                subject = _read_cell(subject)
            if subject is EMPTY or not _may_change(subject) or (issubclass(type(subject), type) and not is_method):
                continue
            number = self._identities.number(subject)
            function.subjects.add(number)
            first_thread, first_time = self._first_uses.setdefault(number, (thread.number, now))
            if first_thread != thread.number or now - first_time >= _LONG_LIVED:
                self._shared.add(number)

    def select_shared(self, host: str, place: Place, names: Iterable[str]) -> set[str]:
        """Return the names at a place that probably refer to shared state."""
        function = self._by_line.get((host, place.file, place.line))
        if function is None:
            return set()
        if function.code.co_name != "__init__" and not function.subjects.isdisjoint(self._shared):
            return set(names)
        return set(function.outer.intersection(names))

    def is_locked(self, host: str, place: Place) -> bool:
        """Return True if the first thread that reached the line of a place held a lock."""
        return (host, place.file, place.line) in self._locked

    def count_skipped(self, host: str, place: Place) -> int:
        """Return the number of visits to the line of a place that were not logged."""
        return self._skipped[host, place.file, place.line]


def _read_cell(cell: CellType) -> object:
    try:
        return cell.cell_contents
    except ValueError:
        return EMPTY


def _list_outer_names(frame: FrameType) -> frozenset[str]:
    code, namespace = frame.f_code, frame.f_globals
    names = [name for name in code.co_names if name in namespace]
    return frozenset((*code.co_freevars, *(name for name in names if type(namespace[name]) in _COUNTERS or _may_change(namespace[name]))))


def _may_change(thing: object) -> bool:
    """Return True for a container, and for a class or an instance of the program."""
    kind = thing if issubclass(type(thing), type) else type(thing)
    package = str(vars(type)["__module__"].__get__(kind)).partition(".")[0]
    return type(thing) in _CONTAINERS or package not in sys.stdlib_module_names
