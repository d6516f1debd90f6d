"""Show a run as a diagram or as a story, in a terminal or a notebook."""

from collections.abc import Callable
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from ..explore.explain.failure import FailureReport, ask_lines
from ..properties._support.atomic_write import write_atomically
from ..properties.graph import causal_words
from ..properties.verdict import Verdict
from ..report.diagrams.spacetime import run_title, spacetime_fragment, spacetime_html
from ..report.diagrams.spacetime_still import spacetime_still
from ..report.failures.notes import note_lines
from ..report.failures.places import place_lines
from ..report.failures.races import RaceReport, race_report_lines
from ..report.failures.sections import fit_violation
from ..report.failures.statements import statement_report_html
from ..report.failures.story import CodePlace, Story, fact_lines
from ..report.failures.story_graph import build_story_graph
from ..report.failures.timeline import story_lines
from ..report.failures.timeline_html import failure_html
from ..report.text import run_lines, timeline_lines, verdict_lines
from ..report.wire import build_statement_report
from ..sim.record import Record
lazy from ..properties.graph import HistoryGraph

if TYPE_CHECKING:
    import networkx as nx

__all__ = ["Explanation", "Timeline"]

_PRE = '<pre style="font-family: ui-monospace, Menlo, Consolas, monospace; white-space: pre-wrap">'
"""A notebook that is exported to HTML gives a bare `pre` the font of its text."""
_EVIDENCE_LINES = 40
"""The evidence that a notebook shows, which is about one screen."""


class Timeline:
    """The space-time diagram of a run.  A notebook displays it as a picture, and `print` lists its events."""

    def __init__(
        self, record: Record, until: float | None = None, explain: Callable[[], FailureReport] | None = None, file: Path | None = None
    ) -> None:
        self._record = record
        self._file = file or Path("FILE")
        self._explain = explain or (lambda: FailureReport(record))  # called only for a page, because it reruns the schedule
        self._until = until

    def html(self) -> str:
        """Return the diagram as a self-contained HTML page."""
        return self._render(spacetime_html)

    def _render(self, render: Callable[..., str]) -> str:
        report = self._explain()
        remarks = report.list_remarks()
        if report.story is not None:
            remarks += ask_lines(self._file, report)
        return render(
            report.record, until=self._until, story=report.story, races=report.race_report, crashes=report.crash_report, remarks=remarks
        )

    def save(self, path: str | Path) -> None:
        """Write the HTML page to `path` atomically.

        Raises:
            OSError: The file cannot be written.
        """
        write_atomically(path, [self.html().encode()])

    def _repr_html_(self) -> str:
        return self._render(spacetime_fragment) + spacetime_still(self._record, run_title(self._record), self._until)

    def __str__(self) -> str:
        return "\n".join(timeline_lines(self._record.trace or (), until=self._until))


class Explanation:
    """The story of a violation.  A notebook shows its timeline, `print` shows its rows, and `killpoint.plots.graph` draws them.

    Attributes:
        verdict: The violation.
        story: The rows, and the facts that further runs have established.
        graph: The violation's causal past as a networkx graph.  An event of the story has its row number in the attribute `row`.
        races: The interleaving of threads and tasks that the failure depends on, or None.
        statements: The SQL statements and Redis commands that the servers received, or None.
    """

    def __init__(
        self,
        record: Record,
        verdict: Verdict,
        graph: HistoryGraph,
        limit: int | Literal["auto"] | None,
        races: RaceReport | None = None,
        story: Story | None = None,
    ) -> None:
        self.races = races
        self.verdict = verdict
        self.graph = graph
        self._record = record
        self.story = story or Story()
        self.statements = build_statement_report(record, story=story) if limit == "auto" else build_statement_report(record, limit, story)
        for number, row in enumerate(self.story.rows, 1):
            for index in row.events:
                if ("event", index) in graph:
                    graph.nodes["event", index].setdefault("row", number)

    @property
    def places(self) -> tuple[CodePlace, ...]:
        """The functions that raised, waited or were interrupted, each with its `function`, `source`, `host` and `facts`."""
        return self.story.places

    @property
    def story_graph(self) -> "nx.MultiDiGraph[int]":
        """The story as a networkx graph of row numbers.  A path leads from each row to the rows that it could have influenced.

        A node has the attributes `row`, `time`, `index`, `host`, `kind`, `reaction`, `text` and `source`.  The `kind` of an edge is
        `program` within a host and `cause` between hosts.
        """
        return build_story_graph(self.story, self._record.trace or ())

    @property
    def words(self) -> list[str]:
        """One line for each event of the causal past, in order."""
        return causal_words(self.graph)

    def __str__(self) -> str:
        verdict = verdict_lines(self.verdict, self._record.history)
        return "\n".join(
            [*verdict, *self._list_actions(), *place_lines(self.story), *story_lines(self.story, self.statements), *self._list_remarks()]
        )

    def _list_actions(self) -> list[str]:
        return ["Schedule:", *run_lines(self._record)] if self._record.schedule.actions else []

    def _list_remarks(self) -> list[str]:
        return race_report_lines(self.races) + fact_lines(self.story) + note_lines(self._record)

    def __repr__(self) -> str:
        return f"<Explanation of {self.verdict.name}: {len(self.graph)} events and operations>"

    def _repr_html_(self) -> str:
        verdict = "\n".join(fit_violation(self._record, _EVIDENCE_LINES, self.story.list_calls()))
        remarks = "\n".join(self._list_remarks())
        parts = failure_html(self.story) + statement_report_html(self.statements, is_open=False)
        return f"{_PRE}{escape(verdict)}</pre>{parts}{_PRE}{escape(remarks)}</pre>"
