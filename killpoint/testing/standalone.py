"""Do the plugin's reporting for a machine that runs without pytest: in a notebook, a script or unittest."""

import os
from contextlib import ExitStack
from dataclasses import replace
from types import TracebackType

from ..explore.support.options import ExploreOptions, current, use
from ..report.cells import find_redefinition, is_interactive
from .summary import describe_explored, escape_line, list_doubts, list_errors

__all__ = ["StandaloneReport"]


class StandaloneReport:
    """A context that collects the notes of a machine's test, and prints its summary.  Under pytest it does nothing."""

    def __init__(self, name: str, scenario: type) -> None:
        self._name = name
        self._scenario = scenario
        self._told: list[str] = []
        options = current()
        self._is_needed = not options.node and options.seed_source == "default"  # a caller with its own options reads the notes itself
        is_verbose = os.environ.get("KILLPOINT_VERBOSE", "") not in ("", "0")
        self._options = replace(options, tell=self._told.append, announce=lambda line: _show([line]), verbose=is_verbose)
        self._stack = ExitStack()

    def __enter__(self) -> ExploreOptions:
        if not self._is_needed:
            return current()
        if find_redefinition(self._scenario) is not None:
            _show([f"warning: {self._name} tests an earlier definition of {self._scenario.__name__}. Run the machine's cell again."])
        self._stack.enter_context(use(self._options))
        return self._options

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._stack.close()
        if not self._is_needed:
            return
        if error is None:
            _show(self._summarize("passed: "))
        elif isinstance(error, KeyboardInterrupt):
            _show("\n".join(self._told).splitlines() + self._summarize("interrupted: "))
        elif is_interactive():
            error.__traceback__ = _drop_hidden_frames(trace)

    def _summarize(self, prefix: str) -> list[str]:
        notes = self._options.notes
        tests = [(self._name, notes)]
        lines = describe_explored(tests, prefix, is_verbose=self._options.verbose) + list_errors(tests, is_verbose=True)
        if "costly" in notes:
            lines.append(f"note: {self._name}: {notes['costly']}")
        return lines + list_doubts(tests)


def _show(lines: list[str]) -> None:
    for line in lines:
        print(escape_line(line))  # noqa: T201


def _drop_hidden_frames(trace: TracebackType | None) -> TracebackType | None:
    """Return a traceback without the frames that pytest would hide.  IPython ignores a module's `__tracebackhide__`."""
    entries = []
    while trace is not None:
        if trace.tb_frame.f_globals.get("__tracebackhide__") is not True:
            entries.append(trace)
        trace = trace.tb_next
    for entry in reversed(entries):
        trace = TracebackType(trace, entry.tb_frame, entry.tb_lasti, entry.tb_lineno)
    return trace
