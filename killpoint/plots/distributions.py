"""Plots over all runs of a sample: failover times and failure rates."""

import numpy as np
from matplotlib.artist import Artist
from matplotlib.axes import Axes
from matplotlib.ticker import PercentFormatter

from ..analysis import statistics
from ..analysis.result import Sample
from .style import BLUE, GREY, PALETTE, axes, finish, label, no_data

__all__ = ["failover", "failure_rate"]

BINS = 40


def failover(sample: Sample, *, by: str | None = None, ax: Axes | None = None) -> Axes:
    """Plot a histogram of failover times on a logarithmic scale, stacked by cause, with the median and the 95th percentile.

    Args:
        sample: The sample.
        by: With `leader`, measure from the loss of the leader until a host takes its role (`sample.failovers`).  With `clients`, measure
            from the start of each fault until a call made after it has succeeded.  The default is `leader` if the scenario has roles.
            With `clients`, the title counts the times that are only the gap between two calls, because the next call was served as usual.
        ax: The axes to draw on.

    Raises:
        ValueError: `leader` was chosen and the scenario has no roles, or `clients` was chosen and the sample has no steady load.
    """
    _need_sample(sample)
    by = by or ("leader" if sample.scenario.roles else "clients")
    if by == "leader":
        if not sample.scenario.roles:
            raise ValueError(f"{sample.scenario.label()} declares no roles, so it has no leader. Use by='clients'")
        times, noun, axis = sample.failovers, "failovers", f"time without a {label(sample.scenario.roles[0])} (s)"
    elif by == "clients":
        if sample.load is None:
            raise ValueError("failover times as clients see them need a steady load. Pass load=CALLS_PER_SECOND to killpoint.sample")
        times = statistics.recovery_times(sample.operations, sample.faults).rename(columns={"fault": "cause"})
        noun, axis = "faults", "time from the fault to the next successful call (s)"
    else:
        raise ValueError(f"`by` must be 'leader' or 'clients', not {by!r}")
    ax = axes(ax)
    done = times.dropna(subset="seconds")
    title = f"Failover time: {len(done):,} {noun}" + (f", and {len(times) - len(done):,} more unfinished" if len(times) > len(done) else "")
    if done.empty:
        no_data(ax, f"no finished {noun}")
        return finish(ax, title, axis, noun)
    if by == "clients" and (gaps := sum(statistics.find_call_gaps(sample.operations, sample.skipped, done))):
        title += f"\nFor {gaps:,} of them it is only the gap between two calls: the next call was served as usual"
    # The first bin also holds everything that is faster than a millisecond.
    seconds = done["seconds"].clip(lower=1e-3)
    edges = np.geomspace(seconds.min() / 1.1, seconds.max() * 1.1, BINS + 1)
    legend: list[Artist] = []
    below = np.zeros(BINS)
    causes = done["cause"]
    if causes.nunique() > len(PALETTE):
        causes = causes.where(causes.isin(causes.value_counts().index[: len(PALETTE) - 1]), "others")
    for (cause, own), color in zip(seconds.groupby(causes), PALETTE, strict=False):
        above = below + np.histogram(own, edges)[0]
        legend.append(ax.stairs(above, edges, baseline=below, fill=True, color=color, label=f"{label(cause, 24)} ({len(own):,})"))
        below = above
    for name, share, dashes in (("median", 0.5, "--"), ("95th percentile", 0.95, ":")):
        value = done["seconds"].quantile(share)
        legend.append(ax.axvline(value, color="black", linestyle=dashes, linewidth=1, label=f"{name} {value:.3g} s"))
    ax.set_xscale("log")
    ax.xaxis.set_major_formatter("{x:g}")
    ax.set_ylim(bottom=0)
    return finish(ax, title, axis, noun, legend)


def failure_rate(sample: Sample, *, of: str = "runs", ax: Axes | None = None) -> Axes:
    """Plot `sample.failure_rates(of)`: one bar for each kind of fault, with its confidence interval if it has one.

    Args:
        sample: The result of `killpoint.sample`.
        of: `"runs"` or `"calls"`, as for `Sample.failure_rates`.
        ax: The axes to draw on.  By default, a new figure is created.

    Returns:
        The axes.
    """
    _need_sample(sample)
    rates = sample.failure_rates(of)
    rates = rates[rates["total"] > 0]
    ax = axes(ax, height=1.2 + 0.32 * max(len(rates), 3))
    errors = np.abs([rates["rate"] - rates["low"], rates["high"] - rates["rate"]]) if of == "runs" else None
    colors = [GREY if kind == statistics.NO_FAULT else BLUE for kind in rates.index]
    ax.barh(range(len(rates)), rates["rate"], height=0.6, xerr=errors, color=colors, error_kw={"linewidth": 1, "capsize": 3})
    ax.set_yticks(range(len(rates)), [f"{label(row.Index, 24)} ({row.failed:,} of {row.total:,})" for row in rates.itertuples()])
    ax.invert_yaxis()
    ax.set_xlim(left=0)
    ax.xaxis.set_major_formatter(PercentFormatter(1.0))
    if rates.empty:
        no_data(ax, f"no {of}")
    axis = "runs with this fault that violated a property" if of == "runs" else "calls during this fault that were not served"
    return finish(ax, "Failure rate by kind of fault", axis, "")


def _need_sample(sample: object) -> None:
    if not isinstance(sample, Sample):
        raise TypeError(f"this plot shows the result of killpoint.sample, not a {type(sample).__name__}")
