"""The result of `killpoint.sample`: data frames, and the way from any row back to its run."""

import operator
import warnings
from collections.abc import Iterable, Mapping
from html import escape
from typing import TYPE_CHECKING, Any

from ..report.doubts import describe_waived, format_doubt
from ..report.formatting import clean, format_count
from ..run import Run
from ..sim.scenario import Scenario
from ..sim.session import run
from . import statistics
from .frames import frame
from .plan import COLUMNS, Plan, Rows

if TYPE_CHECKING:
    from pandas import DataFrame  # type: ignore[import-untyped, import-not-found, unused-ignore]  # optional

__all__ = ["Sample"]


class Sample:
    """Many runs of one scenario as pandas data frames.  Every frame has a `run` column, and times are in virtual seconds.

    Attributes:
        runs: One row for each run: its status, the property that decided it, its nemeses, counts, and the settings drawn.
        operations: One row for each client operation, with its `latency`.
        faults: One row for each fault, with its `start` and `end`.  `effect` is `struck` if it took effect.
        verdicts: One row for each run and property.
        failovers: One row for each loss of the leader.  Empty unless the scenario declares `roles`.
        skipped: One row for each call that did not begin because its client was busy or down.
        requested: The number of runs that were asked for.
        load: Calls per virtual second, or None if the generated calls were used.
        doubts: The reasons to distrust the valid runs, as `killpoint explore` reports them.  The gravest comes first.
        status: The verdict of the whole sample.  A doubt can make it `unknown` although each run is valid.
    """

    def __init__(self, plan: Plan, results: Iterable[Rows], requested: int) -> None:
        ordered = sorted(results, key=lambda rows: rows.number)
        for rows in ordered:
            plan.state.merge(rows.counts)

        def table(name: str) -> DataFrame:
            return frame([row for rows in ordered for row in rows.tables[name]], ("run", *COLUMNS[name]))

        self.runs = table("runs")
        self.operations = table("operations")
        self.operations["latency"] = self.operations["completed_at"] - self.operations["invoked_at"]
        self.faults = table("faults")
        self.verdicts = table("verdicts")
        self.failovers = table("failovers")
        self.skipped = table("skipped")
        self.requested = requested
        self.load = None if plan.load is None else plan.load.rate
        self.doubts = plan.state.tally.doubts
        self.status = plan.state.tally.status
        self._plan = plan
        self._reruns = {rows.number for rows in ordered if rows.is_rerun}
        self._digests = dict(zip(self.runs["run"], self.runs["digest"], strict=True))

    @property
    def scenario(self) -> type[Scenario]:
        """The scenario, without the mutant."""
        return self._plan.scenario

    @property
    def interrupted(self) -> bool:
        """True if an interrupt ended the sample before all runs were done."""
        return len(self._digests) < self.requested

    def run(self, row: object) -> Run:
        """Repeat one run with its full trace.

        Args:
            row: A run number, or a row of any table: a `Series`, a tuple from `itertuples`, a mapping, or a frame that holds one run.

        Warns:
            RuntimeWarning: the repeated run differs from the sampled one.

        Raises:
            LookupError: the sample has no such run, or a frame holds no run or several.
            TypeError: `row` is neither a number nor a row with a `run` column.
        """
        number = _run_number(row)
        if number not in self._digests:
            raise LookupError(f"the sample has no run {number}; its {format_count(len(self._digests), 'run')} are listed in `runs`")
        generated = self._plan.generate(number)
        schedule = self._plan.finish(number, generated).schedule if number in self._reruns else generated.schedule
        record = run(schedule, self.scenario, trace=True)
        if record.digest != self._digests[number]:
            cause = "The scenario's code has changed, or it is not deterministic (see `killpoint determinism`)"
            warnings.warn(f"run {number} differs from the sampled run. {cause}.", RuntimeWarning, stacklevel=2)
        return Run(record, self.scenario)

    def failure_rates(self, of: str = "runs") -> "DataFrame":
        """Return the failure rate for each kind of fault, highest first, followed by a row `no fault`.

        The columns are `total`, `failed` and `rate`.  Rates of runs also have `low` and `high`, the bounds of a 95 % Wilson interval.
        Faults occur together, so a high rate points at a cause and does not prove it.

        Args:
            of: With `runs`, count the runs in which the kind took effect, and how many violated a property.  With `calls`,
                count the calls that were due while a fault of the kind was active, and how many did not end `ok`.

        Raises:
            ValueError: `of` is not `runs` or `calls`.
        """
        if of == "runs":
            return statistics.run_failure_rates(self.runs, self.faults)
        if of == "calls":
            return statistics.call_failure_rates(statistics.calls(self.operations, self.skipped), self.faults)
        raise ValueError(f"`of` must be 'runs' or 'calls', not {of!r}")

    def __str__(self) -> str:
        runs, plan = self.runs, self._plan
        name = plan.scenario.label() + (f" with {plan.mutant}" if plan.mutant else "")
        size = format_count(len(runs), "run") + (f" of {self.requested:,} (interrupted)" if self.interrupted else "")
        statuses = ", ".join(f"{(runs['status'] == status).sum():,} {status}" for status in ("valid", "invalid", "unknown"))
        load = "" if self.load is None else f" at {self.load:g} calls/s"
        operations = format_count(len(self.operations), "operation")
        lines = [
            f"{name}, seed {plan.seed}: {size}; {statuses}",
            f"{operations}{load} ({runs['ok'].sum():,} ok), {format_count(len(self.skipped), 'call')} skipped",
            f"{format_count(runs['faults'].sum(), 'fault')}, {runs['duration'].sum():,.0f} virtual seconds",
        ]
        for (prop, kind), group in runs[runs["failed"]].fillna({"kind": ""}).groupby(["property", "kind"]):
            lines.append(f"{prop} fails ({kind}) in {format_count(len(group), 'run')}, first in run {group['run'].iloc[0]}")
        tally = plan.state.tally
        notes = [*map(format_doubt, self.doubts), tally.describe_gaps(), describe_waived(tally.waived), f"verdict {self.status.value}"]
        return "\n".join([*map(clean, lines), *filter(None, notes)])

    def __repr__(self) -> str:
        return f"<Sample of {self.scenario.label()}: {format_count(len(self.runs), 'run')}, {self.runs['failed'].sum():,} failed>"

    def _repr_html_(self) -> str:
        return f"<pre>{escape(str(self))}</pre>"


def _run_number(row: Any) -> int:
    value = row.get("run", row) if isinstance(row, Mapping) else getattr(row, "run", row)
    if value is not row and hasattr(value, "unique"):  # the column of a frame
        numbers = value.unique()
        if len(numbers) != 1:
            raise LookupError(f"the frame holds {len(numbers)} runs; select one row, for example with .iloc[0]")
        value = numbers[0]
    if isinstance(value, float) and value.is_integer():  # pandas makes floats of a row whose other columns are floats
        value = int(value)
    try:
        return operator.index(value)
    except TypeError:
        raise TypeError(f"give a run number or a row with a `run` column, not a {type(row).__name__} without one") from None
