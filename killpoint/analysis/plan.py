"""Turn a run number into a schedule, and a finished run into table rows.

A schedule depends on the plan and the number only.  So a sample stores no records: it runs a number again when asked for its `Run`.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from ..explore.campaign.finish import finish_run, label_run
from ..explore.campaign.search_state import SearchState
from ..explore.generate import Generated, generate_named
from ..explore.nemeses.base import NemesisLike
from ..properties.history import Value
from ..report.campaigns.stats import Tally
from ..run.failovers import FAILOVERS, failover_table
from ..run.tables import FAULTS, OPERATIONS, SKIPPED, Verdicts, fault_table, operation_table, skipped_table
from ..sim.record import Record
from ..sim.scenario import Scenario
from ..sim.session import run
from ..tables import Table
from .load import Load

__all__ = ["COLUMNS", "Plan", "Rows"]


class Rows(NamedTuple):
    """The results of one run.

    Attributes:
        tables: The rows that it adds to each table, by the table's name.
        is_rerun: Whether a rerun has replaced the run of the drawn schedule.
    """

    number: int
    tables: Mapping[str, list[dict[str, Value]]]
    counts: Tally
    is_rerun: bool


COLUMNS = {
    "runs": (
        *("status", "failed", "property", "kind", "reason", "nemesis", "nemeses", "budget"),
        *("faults", "operations", "ok", "skipped", "duration", "events", "digest"),
    ),
    "operations": OPERATIONS,
    "faults": FAULTS,
    "verdicts": Verdicts.columns,
    "failovers": FAILOVERS,
    "skipped": SKIPPED,
}


@dataclass(frozen=True)
class Plan:
    """The choices that determine the schedules of a sample.

    Attributes:
        reference: The scenario's name in a saved schedule.
        state: Counts the runs.  They are merged in order once the sample has ended.
    """

    scenario: type[Scenario]
    reference: str
    seed: int
    mutant: str | None
    budget: str | None
    nemesis: str | NemesisLike | None
    load: Load | None
    state: SearchState

    def generate(self, number: int) -> Generated:
        """Return the schedule of a run and the names of its nemeses."""
        may_direct = self.load is None  # the director aims at its own calls, which a load would replace
        generated = generate_named(
            self.scenario, self.seed, number, mutant=self.mutant, budget=self.budget, nemesis=self.nemesis, may_direct=may_direct
        )
        schedule = generated.schedule.replace(scenario=self.reference)
        return generated._replace(schedule=schedule if self.load is None else self.load.apply(schedule, self.scenario))

    def finish(self, number: int, generated: Generated) -> Record:
        """Execute a schedule, and return the run that decides it."""
        rerun = partial(run, scenario=self.scenario)
        record = generated.find_run(generated.schedule) or rerun(generated.schedule)
        # An app that fails its first run would end the sample with an error, and without tables.
        record = finish_run(record, self.scenario, number, rerun=rerun, first_run_seed=None, refuse_fault_free=None)
        return label_run(record, self.scenario, generated.nemeses, generated if self.load is None else None)

    def rows(self, number: int) -> Rows:
        """Execute a run and return its rows.  An exception gets a note that names the run."""
        try:
            generated = self.generate(number)
            record = self.finish(number, generated)
        except Exception as error:
            error.add_note(f"Raised in run {number} of the sample with seed={self.seed}.")
            raise
        kind = self.scenario.mutant(self.mutant).fitted(record.schedule.settings)
        skipped = skipped_table(record)
        tables = {
            "runs": Table([self._summary(record, len(skipped))]),
            "operations": operation_table(record.history),
            "faults": fault_table(record),
            "verdicts": Verdicts(record.verdicts).table(),
            "failovers": failover_table(record.history, next(iter(kind.roles), None), kind.hosts),
            "skipped": skipped,
        }
        rows = {name: [{"run": number, **row} for row in table] for name, table in tables.items()}
        return Rows(number, rows, self.state.count_alone(number, record), record.schedule != generated.schedule)

    def _summary(self, record: Record, skipped: int) -> dict[str, Value]:
        operations = record.history.operations
        # The verdict that decides the status: the first violation, or else the first undecided property.
        worst = next((verdict for verdict in record.verdicts if verdict.status is record.status != "valid"), None)
        name, _status, kind, reason = Verdicts.row(worst) if worst is not None else (None,) * 4
        return {
            "status": record.status.value,
            "failed": record.failure is not None,
            "property": name,
            "kind": kind,
            "reason": reason,
            "nemesis": next(iter(record.nemeses), None),
            "nemeses": ", ".join(record.nemeses),
            "budget": record.schedule.budget,
            "faults": sum(strike.struck for strike in record.strikes),
            "operations": len(operations),
            "ok": sum(operation.ok for operation in operations),
            "skipped": skipped,
            "duration": record.ended,
            "events": record.statistics.events,
            "digest": record.digest,
            **{f"settings.{name}": value for name, value in record.schedule.settings.items()},
        }
