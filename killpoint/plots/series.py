"""Extract what the plots over time need from a simulated run or a recorded history, and shade its faults."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from matplotlib.artist import Artist
from matplotlib.axes import Axes
from matplotlib.patches import Patch

from ..analysis.frames import frame
from ..properties.history import History
from ..report.diagrams.incidents import find_bands
from ..run import Run
from ..run.tables import OPERATIONS, SKIPPED, operation_table, skipped_table
from ..sim.record import Record
from .style import RED, label

if TYPE_CHECKING:
    from pandas import DataFrame  # type: ignore[import-untyped, import-not-found, unused-ignore]  # optional

__all__ = ["Series", "Span", "series_of", "shade", "spans_of"]

SHADES = ("#E15759", "#76B7B2", "#B07AA1", "#EDC948", "#59A14F", "#9C755F", "#4E79A7", "#FF9DA7", "#F28E2B", "#BAB0AC")


class Span(NamedTuple):
    """A fault from its start to its end."""

    kind: str
    start: float
    end: float


@dataclass(frozen=True)
class Series:
    """The operations, skipped calls and faults of one run.  `violation` is the time at which a violation stopped it."""

    name: str
    operations: DataFrame
    skipped: DataFrame
    faults: Sequence[Span]
    start: float
    end: float
    violation: float | None = None


def series_of(source: Run | Record | History) -> Series:
    """Collect the data of a run or a history.

    Raises:
        TypeError: `source` is neither.
    """
    record = source.record if isinstance(source, Run) else source
    if not isinstance(record, Record | History):
        hint = " Select one run with sample.run(number)." if type(source).__name__ == "Sample" else ""
        raise TypeError(f"this plot shows one Run or one History, not a {type(source).__name__}.{hint}")
    history = record if isinstance(record, History) else record.history
    operations = frame(operation_table(history), OPERATIONS).assign(run=0)
    skipped = frame(() if isinstance(record, History) else skipped_table(record), SKIPPED).assign(run=0)
    if isinstance(record, History):
        start, end = (history[0].time, history[-1].time) if history else (0.0, 0.0)
        return Series("", operations, skipped, spans_of(history, end), start, end)
    faults = [Span(one.fault, one.time, record.ended if one.ended is None else one.ended) for one in record.strikes if one.struck]
    name = record.schedule.scenario.rpartition(":")[2] + (f" with {record.schedule.mutant}" if record.schedule.mutant else "")
    evidence = record.failure.evidence if record.failure else None
    violation = max((event.time for event in history if evidence is not None and event.index in evidence.events), default=None)
    return Series(name, operations, skipped, faults, 0.0, record.ended, violation)


def spans_of(history: History, end: float) -> list[Span]:
    """Return the faults of a recorded history.  They are the bands that `killpoint.draw` shows, named by kind."""
    spans = []
    for kind, (start, until, _label) in find_bands(history):
        spans.append(Span("nemesis" if kind == "start" else kind.removeprefix("start-"), start, end if until is None else until))
    return spans


def shade(ax: Axes, series: Series) -> list[Artist]:
    """Shade each fault's interval, mark the violation, and return the entries for the legend.

    Each kind also gets a lane of solid bars above the data, so that overlapping faults can be told apart.
    """
    kinds = sorted({span.kind for span in series.faults})
    lane = min(0.03, 0.25 / max(len(kinds), 1))
    legend: list[Artist] = []
    for number, kind in enumerate(kinds):
        color, top = SHADES[number % len(SHADES)], 1 - number * lane
        for span in (span for span in series.faults if span.kind == kind):
            ax.axvspan(span.start, span.end, color=color, alpha=0.13, linewidth=0, zorder=0)
            # The outline keeps a fault without a duration visible.
            ax.axvspan(span.start, span.end, top - 0.75 * lane, top, color=color, linewidth=1, zorder=1)
        legend.append(Patch(color=color, label=label(kind, 24)))
    if series.violation is not None:
        legend.append(ax.axvline(series.violation, color=RED, linestyle="--", linewidth=1, label="violation"))
    # Make room for the lanes.  The scale's transform makes this work for a logarithmic axis too.
    scale = ax.yaxis.get_transform()
    low, high = scale.transform(ax.get_ylim())
    ax.set_ylim(top=scale.inverted().transform([low + (high - low) / (1 - len(kinds) * lane)])[0])
    if series.end > series.start:
        margin = (series.end - series.start) / 100
        ax.set_xlim(series.start - margin, series.end + margin)
    return legend
