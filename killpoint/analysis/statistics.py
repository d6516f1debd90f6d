"""Compute the figures that the plots show from a sample's data frames."""

from collections.abc import Mapping
from math import inf, nan, sqrt
from typing import TYPE_CHECKING

from .frames import require

if TYPE_CHECKING:
    from pandas import DataFrame, Series  # type: ignore[import-untyped, import-not-found, unused-ignore]  # optional

__all__ = ["NO_FAULT", "call_failure_rates", "calls", "find_call_gaps", "recovery_times", "run_failure_rates", "wilson"]

NO_FAULT = "no fault"

SLOW = 3
"""A call was delayed if it took more than this many times the median of its function in its run."""

Z = 1.959964
"""The normal quantile for a two-sided 95 % interval."""


def calls(operations: DataFrame, skipped: DataFrame, within: float | Series = inf) -> DataFrame:
    """Return every call that was due, with the columns `run`, `time` and `served`.

    A call is served if it ended `ok` in at most `within` seconds.  Skipped calls count as not served.  Without them an outage would be
    underestimated, because a client that waits for an answer makes no more calls.
    """
    served = (operations["outcome"] == "ok") & (operations["completed_at"] - operations["invoked_at"] <= within)
    made = operations[["run"]].assign(time=operations["invoked_at"], served=served)
    return require("pandas", "this table").concat([made, skipped[["run", "time"]].assign(served=False)], ignore_index=True)


def wilson(failed: int, total: int) -> tuple[float, float]:
    """Return the 95 % Wilson score interval of a proportion, or NaNs if `total` is 0."""
    if not total:
        return nan, nan
    center = (failed + Z * Z / 2) / (total + Z * Z)
    spread = Z * sqrt(failed * (total - failed) / total + Z * Z / 4) / (total + Z * Z)
    return max(center - spread, 0.0), min(center + spread, 1.0)


def run_failure_rates(runs: DataFrame, faults: DataFrame) -> DataFrame:
    """Return, for each kind of fault, how many of the runs with that kind violated a property."""
    struck = faults[faults["effect"] == "struck"]
    groups = {kind: runs["run"].isin(group["run"]) for kind, group in struck.groupby("fault")}
    return _rates(runs["failed"], groups, ~runs["run"].isin(struck["run"]))


def call_failure_rates(due: DataFrame, faults: DataFrame) -> DataFrame:
    """Return, for each kind of fault, how many of the calls that were due while it was active were not served."""
    struck = faults[faults["effect"] == "struck"].fillna({"end": inf})
    times, positions = due["time"].to_numpy(), due.groupby("run").indices
    numpy = require("numpy", "this table")
    groups = {kind: numpy.zeros(len(due), dtype=bool) for kind in sorted(struck["fault"].unique())}
    for fault in struck.itertuples():
        own = positions.get(fault.run, [])
        groups[fault.fault][own] |= (times[own] >= fault.start) & (times[own] < fault.end)
    quiet = ~numpy.any([numpy.zeros(len(due), dtype=bool), *groups.values()], axis=0)
    # The calls of one run are not independent, so a confidence interval would be far too narrow.
    return _rates(~due["served"], groups, quiet).drop(columns=["low", "high"])


def _rates(failed: Series, groups: Mapping[str, Series], without: Series) -> DataFrame:
    def row(kind: str, chosen: Series) -> tuple[str, int, int, float, float, float]:
        total, bad = int(chosen.sum()), int(failed[chosen].sum())
        return kind, total, bad, bad / total if total else nan, *wilson(bad, total)

    rows = sorted((row(kind, chosen) for kind, chosen in groups.items() if chosen.any()), key=lambda row: -row[3])
    columns = ["fault", "total", "failed", "rate", "low", "high"]
    return require("pandas", "this table").DataFrame([*rows, row(NO_FAULT, without)], columns=columns).set_index("fault")


def recovery_times(operations: DataFrame, faults: DataFrame) -> DataFrame:
    """Return the faults that took effect, with the `seconds` from each start until an operation invoked after it ended `ok`.

    `seconds` is NaN if no such operation succeeded.
    """
    successes = dict(iter(operations[operations["outcome"] == "ok"].groupby("run")))
    struck = faults[faults["effect"] == "struck"]

    def seconds(run: int, start: float) -> float:
        own = successes.get(run)
        return nan if own is None else float(own["completed_at"][own["invoked_at"] >= start].min() - start)

    return struck.assign(seconds=[seconds(run, start) for run, start in zip(struck["run"], struck["start"], strict=True)])


def find_call_gaps(operations: DataFrame, skipped: DataFrame, faults: DataFrame) -> list[bool]:
    """Return for each fault whether the next call that was due succeeded without delay.  Its recovery time then measures only the load."""
    latency = operations["latency"].where(operations["outcome"] == "ok")
    usual = latency.groupby([operations["run"], operations["function"]]).transform("median")
    due = calls(operations, skipped, SLOW * usual).sort_values("time", kind="stable")
    by_run = dict(iter(due.groupby("run")))
    gaps = []
    for fault in faults.itertuples():
        own = by_run.get(fault.run, due[:0])
        gaps.append(bool(own["served"][own["time"] >= fault.start].head(1).any()))
    return gaps
