"""A run to look at: a record with everything that a person wants to ask of it.

`load` replays a schedule file with the full trace; `Run` then answers from the record, and runs the schedule again, up to a
moment, when asked what the hosts were at that moment.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cached_property
from html import escape
from math import isfinite
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from .analysis.run_tables import Trace, Verdicts, fault_table, operation_table
from .explore.catalog import UnknownScenarioError, find_scenario
from .explore.graph_confirm import confirm_on_graph
from .explore.stale import stale_warning
from .moment import FileState, HostState, Moment, UnknownHostError, capture
from .properties._support.atomic_write import write_whole
from .properties.graph import causal_past, causal_words, history_graph
from .properties.graph_check import GraphCheck
from .properties.history import History
from .properties.linearizability.checker import Linearizable
from .properties.verdict import Evidence, Verdict
from .report.causal_past import fault_events, past_lines
from .report.spacetime import spacetime_fragment, spacetime_html
from .report.text import run_lines, timeline_lines, verdict_lines
from .sim import codec
from .sim.codec import Failure, Filed
from .sim.record import Record
from .sim.runtime.debugging import ignoring_breakpoints
from .sim.scenario import Scenario
from .sim.schedule import Schedule
from .sim.session import Session, run
from .tables import Table
from .visualize import Picture, draw

if TYPE_CHECKING:
    from .diff import Difference
    from .properties.graph import HistoryGraph, Node

__all__ = ["Explanation", "FileState", "HostState", "Moment", "Run", "Timeline", "UnknownHostError", "end_of", "load", "parse_time"]

HALF_A_MICROSECOND = 4.9e-7
USUAL_LINES = 40


class Timeline:
    """The space-time diagram of a run; a notebook shows it as a picture, `print` as lines."""

    def __init__(self, record: Record, until: float | None = None) -> None:
        self._record = record
        self._until = until

    def html(self) -> str:
        """A complete page, which needs nothing else."""
        return spacetime_html(self._record, until=self._until)

    def save(self, path: str | Path) -> None:
        """Write the page to a file, atomically."""
        write_whole(path, [self.html().encode()])

    def _repr_html_(self) -> str:
        return spacetime_fragment(self._record, until=self._until)

    def __str__(self) -> str:
        return "\n".join(timeline_lines(self._record.trace or (), until=self._until))


class Explanation:
    """The causal past of a violation: everything that can have had a part in it, and nothing that cannot.

    `graph` is networkx's, see `properties/graph.py`; `words` are its events in order, one line each.  Printed, it shows the events that
    the verdict names, irregular deliveries, faults, and the events nearest to the violation (`report/causal_past.py`).
    """

    def __init__(self, record: Record, verdict: Verdict, graph: HistoryGraph, limit: int | Literal["auto"] | None) -> None:
        self.verdict = verdict
        self.graph = graph
        self._record = record
        past = {number for kind, number in graph if kind == "event"}
        ends = [
            index
            for operation in record.history.operations
            if verdict.evidence is not None and operation.id in verdict.evidence.operations
            for index in (operation.invoked, operation.completed)
            if index is not None
        ]
        own = {*ends, *(verdict.evidence.events if verdict.evidence is not None else ())}
        lines = USUAL_LINES if limit == "auto" else limit
        self._lines = past_lines(record, past | {*fault_events(record, past)}, own, lines, all_irregular=limit == "auto")

    @property
    def words(self) -> list[str]:
        """Every event of the past."""
        return causal_words(self.graph)

    def __str__(self) -> str:
        verdict = verdict_lines(self.verdict, self._record.history)
        return "\n".join([*verdict, "Causal past:", *self._lines])

    def __repr__(self) -> str:
        return f"<Explanation of {self.verdict.name}: {len(self.graph)} events and operations>"

    def _repr_html_(self) -> str:
        return f"<pre>{escape(str(self))}</pre>"


class Run:
    """A finished run.  `record` may come from exploring; without a trace the schedule is run again to get one.

    `filed` is what was noted in the file that the schedule came from, if it came from one.
    """

    def __init__(self, record: Record, scenario: type[Scenario], filed: Filed | None = None) -> None:
        if record.trace is None:
            with ignoring_breakpoints():
                record = run(record.schedule, scenario, trace=True)
        self.record = record
        self.scenario = scenario
        self._filed = filed

    # -- what it was ------------------------------------------------------------------------------

    @property
    def schedule(self) -> Schedule:
        """What the run was made from."""
        return self.record.schedule

    @property
    def history(self) -> History:
        """Invocations, completions, observations and incidents."""
        return self.record.history

    @cached_property
    def trace(self) -> Trace:
        """Every event with its cause: a tuple that is displayed as a table."""
        assert self.record.trace is not None
        return Trace(self.record.trace)

    @property
    def operations(self) -> Table:
        """What clients did, one row per operation."""
        return operation_table(self.history)

    @property
    def faults(self) -> Table:
        """The faults with their start and end, one row each."""
        return fault_table(self.record)

    @property
    def digest(self) -> str:
        """Hexadecimal; two runs are the same run if and only if their digests are equal."""
        return self.record.digest

    @property
    def verdicts(self) -> Verdicts:
        """The verdict of each property: a tuple that is displayed as a table."""
        return Verdicts(self.record.verdicts)

    @property
    def failure(self) -> Verdict | None:
        """The first property that failed, or None."""
        return self.record.failure

    # -- compared with the file -------------------------------------------------------------------

    @property
    def noted(self) -> Failure | None:
        """How the schedule failed when it was saved; None if that is not known."""
        return self._filed.failure if self._filed is not None else None

    @property
    def comparison(self) -> str:
        """`same failure`, `different failure`, `passes now`; or `fails` or `passes` if none was noted in the file."""
        if self.noted is None:
            return "fails" if self.failure is not None else "passes"
        if self.failure is None:
            return "passes now"
        return "same failure" if self.failure.signature == (self.noted.property, self.noted.kind) else "different failure"

    @property
    def identical(self) -> bool | None:
        """True if this is the very run that was saved, to the last event; None if its digest was not noted."""
        return self.noted.digest == self.digest if self.noted is not None and self.noted.digest else None

    @property
    def changes(self) -> tuple[str, ...]:
        """What has changed since the schedule was saved, in words: the scenario's code, Killpoint, Python, trio."""
        if self._filed is None:
            return ()
        now = codec.versions()
        then = self._filed.made_by
        words = [f"{name} {then[name]} then, {now[name]} now" for name in sorted(now) if name in then and then[name] != now[name]]
        code = self.scenario.mutant(self.schedule.mutant).code_digest()
        return (*(["the scenario's code has changed"] if self._filed.code not in ("", code) else []), *words)

    @cached_property
    def stale(self) -> str | None:
        """A warning if the schedule passes while faults that struck when it was saved no longer do; otherwise None."""
        return None if self._filed is None else stale_warning(self._filed, self.record, self.scenario)

    # -- variants ---------------------------------------------------------------------------------

    def with_mutant(self, name: str | None) -> Run:
        """Run the same schedule with another planted bug, or with none.

        Raises:
            ScenarioError: the scenario has no such mutant.
        """
        return Run(run(self.schedule.replace(mutant=name), self.scenario, trace=True), self.scenario)

    def diff(self, other: Run, *, limit: int | None = 20, everything: bool = False) -> Difference:
        """Find where this run and `other` first differ, and what follows.  `Difference` explains the arguments."""
        from .diff import Difference  # noqa: PLC0415  # few replays need it

        return Difference(self, other, limit=limit, everything=everything)

    def save(self, path: str | Path) -> None:
        """Write the schedule to a file, atomically, with its failure if it has one.

        Raises:
            OSError: the file cannot be written.
        """
        from .explore.finding import encode_run  # noqa: PLC0415  # imports the shrinker

        write_whole(path, [encode_run(self.record, self.scenario).encode()])

    # -- looked at --------------------------------------------------------------------------------

    def timeline(self, until: str | float | None = None) -> Timeline:
        """The space-time diagram, up to a virtual time (`0.35`, `"350 ms"`) if one is given.

        Raises:
            ValueError: that is no time.
        """
        return Timeline(self.record, None if until is None else end_of(parse_time(until)))

    def picture(self, prop: Linearizable | None = None) -> Picture:
        """What clients did, and in which order it took effect; or why there is no such order (see `visualize.py`).

        The order is that of the scenario's first property that asks for one, unless another is given.
        """
        if prop is None:
            prop = next((each for each in self.scenario.properties if isinstance(each, Linearizable)), None)
        mutant = f" with {self.schedule.mutant}" if self.schedule.mutant else ""
        return draw(self.history, prop, title=f"{self.schedule.scenario}{mutant}, seed {self.schedule.seed}")

    @property
    def graph(self) -> HistoryGraph:
        """The history graph of operations and events, networkx's.  Made anew each time; half a second the first time."""
        return history_graph(self.history.operations, self.trace)

    @property
    def graph_check(self) -> GraphCheck | None:
        """The first violation as the history graph shows it: a cycle or a duplicate.  None if no property failed."""
        return confirm_on_graph(self.record, self.scenario)

    def explain(self, limit: int | Literal["auto"] | None = "auto") -> Explanation | None:
        """The causal past of everything that the first violation speaks of; None if no property failed.

        If the evidence names neither events nor operations it is that of the last event of the run.

        Args:
            limit: the maximum number of printed events, or None for all of them.  By default 40 are printed, and in addition every
                message of the past that was late, duplicated or delivered across a pause.

        Raises:
            ValueError: `limit` is less than 1.
        """
        verdict = self.failure
        if verdict is None:
            return None
        graph = self.graph
        evidence = verdict.evidence or Evidence("")
        named: list[Node] = [("event", index) for index in evidence.events]
        named += [("operation", number) for number in evidence.operations]
        ends = [node for node in named if node in graph] or [("event", self.trace[-1].index)]
        return Explanation(self.record, verdict, causal_past(graph, *ends), limit)

    def at(self, time: str | float) -> Moment:
        """The state of every host once everything up to and including a virtual time has happened.  Cost: the run, again.

        Files come with their content and what of it is durable, and tasks with their stacks and local variables.  Times after the end
        give the end.  A time that was copied from a listing, which rounds to microseconds, includes what stands there.

        Raises:
            ValueError: that is no time.
        """
        moment = parse_time(time)
        schedule = self.schedule
        session = Session.under(schedule, self.scenario)
        seen: list[Moment] = []
        world = session.world
        try:
            world.look_at(end_of(moment), lambda: seen.append(capture(world, moment)))
            steps: list[Callable[[], None]] = [*(lambda action=action: session.apply(action) for action in schedule.actions)]
            with ignoring_breakpoints():
                for step in [*steps, session.calm]:
                    step()
                    if seen:
                        break
            return seen[0] if seen else capture(world, world.now)
        finally:
            session.close()

    def debug(self, at: str | float | None = None, host: str | None = None) -> Run:
        """Replay the run under pdb.

        Args:
            at: stop at the first line of a host's program that is executed at or after this virtual time.  By default, stop at the crash
                or the violation.
            host: the host to stop in.

        Returns:
            The debugged run.  It has the digest of this run unless a command at the prompt changed a host.

        Raises:
            ValueError: `at` is not a time.
            UnknownHostError: the run has no such host.
            NoStopError: the host runs no code after `at`, or `at` is not given and the run does not fail.
            DebuggerQuit: the user quit the debugger.  This is a `KeyboardInterrupt`.
        """
        from . import debugger  # noqa: PLC0415  # imports pdb

        if host is not None and host not in self.record.hosts:
            raise UnknownHostError(f"there is no host {host!r}; there are {', '.join(self.record.hosts)}")
        if at is None:
            with ignoring_breakpoints():
                record = debugger.stop_at_failure(self.record, self.scenario, debugger.post_mortem, host)
        else:
            record = debugger.break_at(self.record, self.scenario, parse_time(at) - HALF_A_MICROSECOND, host)
        return Run(record, self.scenario, self._filed)

    def __str__(self) -> str:
        lines = [f"{self.schedule.scenario}: {self.record.status.value}, {self.comparison}; digest {self.digest}"]
        if self.failure is not None:
            lines += verdict_lines(self.failure, self.history)
        return "\n".join([*lines, *run_lines(self.record), *filter(None, [self.stale])])

    def __repr__(self) -> str:
        return f"<Run of {self.schedule.scenario}, {self.record.status.value}, {self.comparison}>"

    def _repr_html_(self) -> str:
        return f"<pre>{escape(str(self))}</pre>"


def end_of(time: float) -> float:
    """The last instant (virtual seconds) that listings show as this time: they round to microseconds."""
    return time + HALF_A_MICROSECOND


def load(path: str | Path, scenario: type[Scenario] | None = None) -> Run:
    """Replay a schedule file with the full trace.

    The scenario is found by the reference in the file unless it is given; a reference to a file is looked for from the working
    folder and then from the folders above the schedule.

    Raises:
        ScheduleError: the file is no schedule, or speaks of hosts, operations, ... that the scenario does not have.
        UnknownScenarioError: there is no such scenario.
        ScenarioError: the scenario has no such mutant.
    """
    filed, scenario = read(Path(path), scenario)
    return Run(run(filed.schedule, scenario, trace=True), scenario, filed)


def read(path: Path, scenario: type[Scenario] | None = None) -> tuple[Filed, type[Scenario]]:
    """Read a schedule file and find its scenario, without running it.  `load` describes the search and the errors."""
    if scenario is None:
        scenario = scenario_of(reference_from(codec.header(path).scenario, path), path)
    return codec.read(path, scenario), scenario


def reference_from(reference: str, path: Path) -> str:
    """A reference of the schedule in `path` as it is found from the working folder; see `load`."""
    source, colon, name = (reference, "", "") if reference.endswith(".py") else reference.rpartition(":")
    if source.endswith(".py") and not Path(source).exists():
        for folder in path.resolve().parents:
            if (folder / source).exists():
                return f"{folder / source}{colon}{name}"
    return reference


def scenario_of(reference: str, path: Path) -> type[Scenario]:
    """The scenario that a reference of the schedule in `path` means, in the size that the schedule asks for.

    Raises:
        UnknownScenarioError: there is none.
    """
    try:
        return find_scenario(reference).fitted(codec.header(path).settings)
    except UnknownScenarioError as error:
        raise UnknownScenarioError(f"{path}{codec.line_of(path, 'scenario')}: {error}") from None


def parse_time(text: str | float) -> float:
    """Virtual seconds from `0.35`, `"0.35 s"`, `"350 ms"`.

    Raises:
        ValueError: it is none of these.
    """
    if isinstance(text, int | float) and not isinstance(text, bool):
        if not (isfinite(text) and text >= 0):
            raise ValueError(f"{text} is no time: virtual time begins at 0")
        return float(text)
    match = re.fullmatch(r"\s*(\d+(?:\.\d*)?|\.\d+)\s*(s|ms|us)?\s*", text) if isinstance(text, str) else None
    if match is None:
        raise ValueError(f"{text!r} is no time: write 3.2s, 350ms or a number of seconds")
    return float(match[1]) * {"s": 1.0, "ms": 1e-3, "us": 1e-6}[match[2] or "s"]
