"""Open the results of a search, and replay its failures."""

from html import escape
from pathlib import Path

from ..explore.campaign.results import Results
from ..explore.catalog import find_scenario
from ..explore.references import reference_from
from ..report.campaigns.campaign import failure_lines, seed_lines
from ..report.formatting import clean, format_count
from ..sim import codec
from ..sim.scenario import Scenario
from ..tables import Table
from .run import Run, replay_file

__all__ = ["SearchResults"]

_FAILURES = ("seed", "number", "property", "kind", "actions", "reason")


class SearchResults:
    """The file that `killpoint explore --results` wrote.  Opening it runs none of the scenario's code.

    Attributes:
        schedules: The number of schedules that were run.
        status: The verdict of the whole search.
        failures: One row for each failing schedule.
    """

    def __init__(self, path: Path, scenario: type[Scenario] | None = None) -> None:
        self._path = path
        self._scenario = scenario
        with Results(path) as results:
            self._report = results.report()
            self._failed = list(results.failures())
        self.schedules = sum(self._report.seeds.values())
        self.status = self._report.tally.status
        rows = [(seed, each.number, each.property, each.kind, each.actions, each.reason) for seed, each in self._failed]
        self.failures = Table((dict(zip(_FAILURES, row, strict=True)) for row in rows), columns=_FAILURES)

    def run(self, position: int) -> Run:
        """Replay the failure at a position in `failures`, counted from 0.  It is not shrunk yet.

        Raises:
            IndexError: There is no such row.
            UnknownScenarioError: The scenario cannot be found.
        """
        try:
            seed, failed = self._failed[position]
        except IndexError:
            count = format_count(len(self._failed), "failure")
            raise IndexError(f"{self._path} has {count}, so `failures` has no row {position}; rows count from 0") from None
        content = failed.schedule.encode()
        source = f"{self._path}, seed {seed}, number {failed.number}"
        if not content:
            raise codec.ScheduleError(f"{source} has no schedule: {failed.reason}")
        scenario = self._scenario
        if scenario is None:
            header = codec.decode(content, source, strange=True).schedule
            scenario = find_scenario(reference_from(header.scenario, self._path)).fitted(header.settings)
        filed = codec.decode(content, source, scenario)
        return replay_file(filed, scenario, filed.schedule)

    def __str__(self) -> str:
        head = f"{clean(self._report.scenario)}: {self.status.value}"
        return "\n".join([head, *seed_lines(self._report.seeds), *failure_lines(self._report)])

    def __repr__(self) -> str:
        return f"<SearchResults: {format_count(len(self._failed), 'failure')} in {format_count(self.schedules, 'schedule')}>"

    def _repr_html_(self) -> str:
        return f'<pre style="font-family: monospace">{escape(str(self))}</pre>'
