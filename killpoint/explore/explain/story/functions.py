"""Choose the two or fewer functions that a row of the timeline names.

The **driver** of a stack is its innermost package, if that is installed: it has touched the socket for another.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import groupby

from ....report.failures.story import SourceLine
from ....sim.base.frames import name_package
from ..changes.tracer import Function
from ..table.events import Event, Output, Part, Span
from ..table.functions import TRANSPORTS
from .effects import READS

__all__ = ["SourceChooser"]

_Stack = Sequence[SourceLine]


class SourceChooser:
    """Knows the lines that most of a run's `messages` or disk operations share, and the functions that its requests and starts share."""

    def __init__(self, messages: Sequence[Span], causes: Sequence[Span], operations: Collection[str]) -> None:
        self._operations = operations
        steps = [step for cause in causes for step in cause.walk()]
        self._shared = {sender: _find_shared_lines(paths) for sender, paths in _group_paths(messages).items()}
        writes = _group_paths(step for step in steps if _is_disk(step))
        self._shared_by_writes = {writer: _find_shared_lines(paths) for writer, paths in writes.items() if len(paths) > 1}
        # These are servers, frameworks and clients.  The row of a message names such a package if it has done more than to pass data on.
        files = {line.file for message in messages for line in message.lines}
        files |= {_get_function(step).code.co_filename for step in steps if isinstance(step, Part) and not step.is_subject}
        self._carriers = set(map(name_package, files)) - {""}
        # Causes that call the same functions count once, so that the number of calls in the schedule does not matter.
        served = [cause for cause in causes if cause.kind != "call"]
        kinds = {(cause.host, frozenset(map(_get_function, _list_calls(cause)))) for cause in served}
        self._counts = Counter((host, function) for host, functions in kinds for function in functions)

    def choose_for_request(self, request: Span, *, is_whole_call: bool) -> tuple[SourceLine, ...]:
        """Return a line that has served a request and a line that has sent it.

        Both have served it if the sender says nothing new: it is an operation, or the user's code for a call with no other request.
        """
        sent = [line for line in self.choose(request.lines) if not self._is_operation(line)]
        is_from_package = bool(sent) and bool(name_package(sent[0].file))
        if is_from_package and len(sent) > 1:
            return tuple(sent)
        needs_sender = is_from_package or (bool(sent) and not is_whole_call)
        answering = [line for line in (request.answer.lines if request.answer else ()) if not name_package(line.file)]
        answering = [line for line in answering if line.function != "<module>"]  # it only runs a server
        served = self.choose_for_work(request, 1 if needs_sender else 2) or answering[:1]
        return (*served, *sent)[:2]

    def choose_for_work(self, cause: Span, most: int = 2) -> tuple[SourceLine, ...]:
        """Return the function that best distinguishes a request or a start, with its best callee or its caller, innermost first.

        The candidates are the user's functions and those that they call.  A request that has none is served by a package.
        """
        calls = _list_calls(cause)
        callers = {child: step for step in cause.select(Part) for child in step.children}
        own = [call for call in calls if _name_owner(call) not in self._carriers]
        direct = [call for call in own if not _name_owner(call) or (call in callers and not _name_owner(callers[call]))]
        if not direct and cause.kind == "start":
            return ()
        rank: Callable[[Part], tuple[int, ...]] = self._rank_in_start if cause.kind == "start" else self._rank_in_request
        best = min(direct or calls, key=rank, default=None)
        if best is None:
            return ()
        near = [call for call in (own if direct else calls) if best is callers.get(call) or call is callers.get(best)]
        near = [call for call in near if _get_function(call) is not _get_function(best)]
        chosen = [best, *sorted(near, key=rank)][:most]
        functions = map(_get_function, sorted(chosen, key=calls.index, reverse=True))
        return tuple(function.locate(function.code.co_firstlineno) for function in functions)

    def _rank_in_request(self, call: Part) -> tuple[int, bool, int]:
        """Return a key that puts the rarest function first.  Of equals, prefer one that no other row can name, and then the busiest."""
        steps = [step for step in call.walk() if not _is_read(step)]
        has_row = any(not isinstance(step, Part) for step in steps)
        return self._counts[call.host, _get_function(call)], has_row, -len(steps)

    def _rank_in_start(self, call: Part) -> tuple[bool, int, bool]:
        """Return a key that puts the functions that use the disk first, and the rarest of those.  The first function of a task says least."""
        assert call.cause is not None
        uses_disk = any(map(_is_disk, call.walk()))
        return not uses_disk, self._counts[call.host, _get_function(call)], call in call.cause.children

    def choose_for_disk(self, stacks: Sequence[_Stack]) -> tuple[SourceLine, ...]:
        """Return the lines for a series of disk operations: the innermost function that all of them are in, and its caller.

        A package that touches a file is not a driver, because the order of its operations decides what survives a crash.
        """
        first = stacks[0]
        if not first or not name_package(first[0].file):
            return self.choose(first)
        common = set.intersection(*({(line.file, line.function) for line in stack} for stack in stacks))
        shared = self._shared_by_writes.get(first[0], set())
        lines = [line for line in first if (line.file, line.function) in common] or list(first)
        package = _split_by_package(lines)[0]
        writer = next((line for line in package if line not in shared), package[-1])
        caller = [line for line in lines[len(package) :] if not name_package(line.file)]
        return writer, *caller[:1]

    def _is_operation(self, line: SourceLine) -> bool:
        return line.function in self._operations and not name_package(line.file)

    def choose(self, stack: _Stack) -> tuple[SourceLine, ...]:
        """Return the lines to name, innermost first."""
        if not stack:
            return ()
        shared = self._shared.get(stack[0], set())
        lines = [line for line in stack if name_package(line.file) not in TRANSPORTS]
        # The row of a call already names its operation.
        if lines and self._is_operation(lines[-1]):
            lines = lines[:-1] or lines
        runs = _split_by_package([line for line in lines if line not in shared] or lines)
        if not runs:
            return ()
        driver = name_package(stack[0].file)
        is_driver = bool(driver) and name_package(runs[0][0].file) == driver
        if is_driver and len(runs) > 1 and name_package(runs[1][0].file):
            runs, is_driver = runs[1:], False
        first = runs[0]
        # The packages beyond the user's code are its server or its framework.
        callers = [run[0] for run in runs[1:] if not name_package(run[0].file)] if name_package(first[0].file) else first[1:]
        if is_driver and callers:
            return first[-1], callers[0]
        other = next(iter(callers), first[-1])
        return (first[0],) if other.function == first[0].function else (first[0], other)


def _get_function(call: Part) -> Function:
    return call.seen.call.function


def _is_disk(step: Event) -> bool:
    return isinstance(step, Output) and step.event.kind == "disk"


def _is_read(step: Event) -> bool:
    return isinstance(step, Output) and _is_disk(step) and step.event.detail["operation"] in READS


def _name_owner(call: Part) -> str:
    """Return the package of a call's function, or "" for the user's."""
    return name_package(_get_function(call).code.co_filename)


def _list_calls(cause: Span) -> list[Part]:
    """Return the calls of subjects that began for a cause, in order.  Constructors count only in a start, where they recover the state."""
    left_out = ("<",) if cause.kind == "start" else ("<", "__init__", "__post_init__", "__new__")
    calls = [step for step in cause.select(Part) if step.is_subject and not step.is_continued]
    return [call for call in calls if not _get_function(call).code.co_name.startswith(left_out)]


def _group_paths(events: Iterable[Event]) -> dict[SourceLine, set[tuple[SourceLine, ...]]]:
    """Return the different stacks that lead to each innermost line."""
    paths: defaultdict[SourceLine, set[tuple[SourceLine, ...]]] = defaultdict(set)
    for stack in filter(None, (event.lines for event in events)):
        # The user's callers are left out, or a package's function that they call from many places would count many times.
        runs = _split_by_package(stack)
        own = next((place for place, run in enumerate(runs) if place and not name_package(run[0].file)), len(runs))
        paths[stack[0]].add(tuple(line for run in runs[:own] for line in run))
    return paths


def _split_by_package(stack: _Stack) -> list[list[SourceLine]]:
    return [list(run) for _, run in groupby(stack, lambda line: name_package(line.file))]


def _find_shared_lines(paths: Collection[tuple[SourceLine, ...]]) -> set[SourceLine]:
    """Return the lines on most of the paths to one sending line.  A single path shows no difference, so only its driver is shared."""
    if len(paths) == 1:
        [path] = paths
        return set(_split_by_package(path)[0]) if name_package(path[0].file) else set()
    counts = Counter(line for path in paths for line in dict.fromkeys(path))
    return {line for line, count in counts.items() if 2 * count > len(paths)}
