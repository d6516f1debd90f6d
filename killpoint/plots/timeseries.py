"""Latency, throughput and availability over time.  As in Jepsen, color shows the outcome and shading shows the faults."""

from itertools import cycle
from math import inf
from typing import TYPE_CHECKING

import numpy as np
from matplotlib.artist import Artist
from matplotlib.axes import Axes
from matplotlib.ticker import MaxNLocator, PercentFormatter

from ..analysis import statistics
from ..analysis.result import Sample
from ..properties.history import History
from ..run import Run
from ..sim.record import Record
from .series import Series, series_of, shade
from .style import BLUE, OUTCOMES, axes, finish, label, no_data

if TYPE_CHECKING:
    from numpy.typing import NDArray

__all__ = ["availability", "latency", "throughput"]

TIME = "time (s)"
MOST_WINDOWS = 100_000

BEFORE, AFTER = 0.5, 2.0
"""Seconds before and after the start of a fault that the availability of a sample covers."""


def latency(run: Run | Record | History, *, ax: Axes | None = None) -> Axes:
    """Plot each operation's latency against the time of its invocation, on a logarithmic scale, with the faults shaded.

    Color shows the outcome and shape shows the function.  The latency of an `info` operation is the time until its client gave up.
    Operations that never ended, or took no time, have no place on this scale.  The title gives their number.

    Args:
        run: The run or recorded history to plot.
        ax: The axes to draw on.  By default, a new figure is created.

    Returns:
        The axes.
    """
    series = series_of(run)
    ax = axes(ax)
    operations = series.operations.assign(latency=1000 * (series.operations["completed_at"] - series.operations["invoked_at"]))
    shown = operations[operations["latency"] > 0]
    legend: list[Artist] = []
    for (function, own), marker in zip(shown.groupby("function"), cycle("os^Dv<>PX"), strict=False):
        for outcome, color in OUTCOMES.items():
            if len(points := own[own["outcome"] == outcome]):
                name = f"{label(function, 20)} {outcome}"
                legend += ax.plot(points["invoked_at"], points["latency"], marker, color=color, markersize=3.5, alpha=0.8, label=name)
    if len(shown):
        ax.set_yscale("log")
        ax.yaxis.set_major_formatter("{x:g}")
    else:
        no_data(ax, "no operation has a latency")
    hidden = len(operations) - len(shown)
    title = _title("Latency", series) + (f" ({hidden:,} unfinished or instant operations not shown)" if hidden else "")
    return finish(ax, title, TIME, "latency (ms)", legend + shade(ax, series))


def throughput(run: Run | Record | History, *, window: float | None = None, ax: Axes | None = None) -> Axes:
    """Plot the operations that ended per second, one line for each outcome, with the faults shaded.

    Args:
        run: A run or a history.
        window: Seconds per step.  By default the run is divided into about 40 steps.  A step is left blank if no call was due or in
            progress, so that an idle system does not look like an outage.
        ax: The axes to draw on.
    """
    series = series_of(run)
    edges = _edges(series.start, series.end, window)
    ax = axes(ax)
    operations = series.operations
    begun = np.searchsorted(np.sort(operations["invoked_at"]), edges[1:], side="right")
    over = np.searchsorted(np.sort(operations["completed_at"].fillna(inf)), edges[:-1])
    idle = (begun == over) & (np.histogram(series.skipped["time"], edges)[0] == 0)
    legend: list[Artist] = []
    for outcome, color in OUTCOMES.items():
        times = series.skipped["time"] if outcome == "skipped" else operations["completed_at"][operations["outcome"] == outcome].dropna()
        if len(times):
            rates = np.where(idle, np.nan, np.histogram(times, edges)[0] / np.diff(edges))
            legend.append(ax.stairs(rates, edges, baseline=None, color=color, linewidth=1.5, label=outcome))
    if not legend:
        no_data(ax, "no operation ended")
    ax.set_ylim(bottom=0)
    return finish(ax, _title("Throughput", series), TIME, "operations per second", legend + shade(ax, series))


def availability(
    source: Sample | Run | Record | History, *, within: float | None = None, window: float | None = None, ax: Axes | None = None
) -> Axes:
    """Plot the share of calls that were served, by the time at which they were due.

    A call is served if it ends `ok`.  A call that was skipped because its client was still waiting is not served.  For one run the faults
    are shaded.  A sample is drawn as a heat map: one row for each kind of fault, against the time since such a fault started.

    Args:
        source: A sample, a run or a history.
        within: Count a call as served only if it took at most this many seconds.
        window: Seconds per step.  By default there are about 40 steps.  A step without calls is left blank.
        ax: The axes to draw on.
    """
    if within is not None and not within > 0:
        raise ValueError(f"`within` must be a number of seconds above 0, not {within!r}")
    share = "calls served" + ("" if within is None else f" within {within:g} s")
    if isinstance(source, Sample):
        return _around_faults(source, within or inf, _edges(-BEFORE, AFTER, window), share, ax)
    series = series_of(source)
    edges = _edges(series.start, series.end, window)
    ax = axes(ax)
    calls = statistics.calls(series.operations, series.skipped, within or inf)
    shares = _shares(calls["time"].to_numpy(), calls["served"].to_numpy(), edges)
    if len(calls):
        ax.stairs(shares, edges, fill=True, color=BLUE, alpha=0.15)
        ax.stairs(shares, edges, baseline=None, color=BLUE, linewidth=1.5)
    else:
        no_data(ax, "no call was due")
    _percent(ax)
    overall = f": {calls['served'].mean():.1%} of {len(calls):,} calls" if len(calls) else ""
    return finish(ax, _title("Availability", series) + overall, TIME, share, shade(ax, series))


def _around_faults(sample: Sample, within: float, edges: NDArray[np.float64], share: str, ax: Axes | None) -> Axes:
    calls = statistics.calls(sample.operations, sample.skipped, within)
    times, served, positions = calls["time"].to_numpy(), calls["served"].to_numpy(), calls.groupby("run").indices
    struck = sample.faults[(sample.faults["effect"] == "struck") & sample.faults["run"].isin(positions)]
    rows = {}
    for kind, faults in struck.groupby("fault"):
        offsets = np.concatenate([times[positions[run]] - start for run, start in zip(faults["run"], faults["start"], strict=True)])
        answered = np.concatenate([served[positions[run]] for run in faults["run"]])
        rows[f"{label(kind, 24)} ({len(faults):,})"] = _shares(offsets, answered, edges)
    ax = axes(ax, height=1.4 + 0.28 * max(len(rows), 4))
    if rows:
        mesh = ax.pcolormesh(edges, np.arange(len(rows) + 1) - 0.5, np.array([*rows.values()]), vmin=0, vmax=1, cmap="viridis")
        ax.figure.colorbar(mesh, ax=ax, label=share, format=PercentFormatter(1.0))
        ax.set_yticks(range(len(rows)), [*rows])
        ax.invert_yaxis()
        ax.axvline(0, color="white", linewidth=1.2)
    else:
        no_data(ax, "no run has both a fault and a call")
    overall = f" ({calls['served'].mean():.1%} of all {len(calls):,} calls served)" if len(calls) else ""
    return finish(ax, f"Availability around faults{overall}", "time since the fault started (s)", "")


def _shares(times: NDArray[np.float64], served: NDArray[np.bool_], edges: NDArray[np.float64]) -> NDArray[np.float64]:
    due = np.histogram(times, edges)[0]
    return np.where(due > 0, np.histogram(times[served], edges)[0] / np.maximum(due, 1), np.nan)


def _edges(start: float, end: float, window: float | None) -> NDArray[np.float64]:
    """Return the edges of equal windows, at multiples of their width, that cover `start` to `end`."""
    end = max(end, start + 1e-3)
    if window is None:
        ticks = MaxNLocator(45, steps=[1, 2, 2.5, 5, 10]).tick_values(start, end)
        window = float(ticks[1] - ticks[0])
    elif not (end - start) / MOST_WINDOWS <= window < inf:
        raise ValueError(f"`window` must be at least {(end - start) / MOST_WINDOWS:.2g} seconds for this time span, not {window!r}")
    return np.arange(np.floor(start / window + 1e-9), np.ceil(end / window) + 1, dtype=np.float64) * window


def _percent(ax: Axes) -> None:
    ax.set_yticks(np.linspace(0, 1, 5))
    ax.set_ylim(-0.02, 1.04)
    ax.yaxis.set_major_formatter(PercentFormatter(1.0))


def _title(what: str, series: Series) -> str:
    return f"{what} of {label(series.name)}" if series.name else what
