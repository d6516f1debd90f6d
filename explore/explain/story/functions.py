"""Choose the two or fewer lines of a stack that a row of the timeline names.

The **driver** of a stack is its innermost package, if that is installed: it has touched the socket or the disk for another.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from itertools import groupby

from ....report.failures.story import SourceLine
from ....sim.base.frames import name_package
from ..spans.recorder import TRANSPORTS
from ..spans.span import Span

__all__ = ["SourceChooser"]

_Stack = Sequence[SourceLine]


class SourceChooser:
    """Knows the lines and the handlers that most of a run's `messages` share."""

    def __init__(self, messages: Sequence[Span], operations: Collection[str]) -> None:
        self._operations = operations
        alike: defaultdict[SourceLine, set[tuple[SourceLine, ...]]] = defaultdict(set)
        for stack in filter(None, (message.stack for message in messages)):
            # The user's callers are left out, or a package's function that they call from many places would count many times.
            runs = _split_by_package(stack)
            own = next((place for place, run in enumerate(runs) if place and not name_package(run[0].file)), len(runs))
            alike[stack[0]].add(tuple(line for run in runs[:own] for line in run))
        self._shared = {sender: _find_shared_lines(paths) for sender, paths in alike.items()}
        served = [handlers for message in messages if (handlers := _list_handlers(message))]
        counts = Counter(line for handlers in served for line in handlers)
        self._shared_handlers = {line for line, count in counts.items() if 2 * count > len(served) > 1}

    def choose_for_request(self, request: Span) -> tuple[SourceLine, ...]:
        """Return a line that has served a request and a line that has sent it.  If only an operation has sent it, both have served it."""
        sent = [line for line in self.choose(request.stack) if not self._is_operation(line)]
        if len(sent) > 1 and name_package(sent[0].file):
            return tuple(sent)
        handlers = _list_handlers(request)
        own = [line for line in handlers if not name_package(line.file)]
        answering = [line for line in (request.answer.stack if request.answer else ()) if not name_package(line.file)]
        answering = [line for line in answering if line.function != "<module>"]  # it only runs a server
        served = [line for line in own or handlers if line not in self._shared_handlers] or answering[:1] or own[:1]
        if sent or not served:
            return (*served[:1], *sent)[:2]
        return tuple(dict.fromkeys([served[-1], served[0]])) if own else (served[0],)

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


def _list_handlers(request: Span) -> list[SourceLine]:
    """Return the first lines of the subjects that were called for a request, in the order of their calls.  Constructors are left out."""
    functions = [step.seen.call.function for step in request.walk() if step.seen and step.is_subject and not step.is_continued]
    lines = [function.locate(function.code.co_firstlineno) for function in dict.fromkeys(functions)]
    return [line for line in lines if not line.function.startswith(("__", "<"))]


def _split_by_package(stack: _Stack) -> list[list[SourceLine]]:
    return [list(run) for _, run in groupby(stack, lambda line: name_package(line.file))]


def _find_shared_lines(paths: Collection[tuple[SourceLine, ...]]) -> set[SourceLine]:
    """Return the lines on most of the paths to one sending line.  A single path shows no difference, so only its driver is shared."""
    if len(paths) == 1:
        [path] = paths
        return set(_split_by_package(path)[0]) if name_package(path[0].file) else set()
    counts = Counter(line for path in paths for line in dict.fromkeys(path))
    return {line for line, count in counts.items() if 2 * count > len(paths)}
