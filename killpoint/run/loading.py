"""`killpoint.load`: open a schedule or the results of a search."""

import json
from pathlib import Path
from typing import Any

from ..explore.support.options import current
from ..sim.scenario import Scenario, ScenarioError
from .run import Run
from .run import load as load_schedule
lazy from .search_results import SearchResults

__all__ = ["load"]

_SQLITE = b"SQLite format 3\0"


# With `Run | SearchResults`, type checkers would make every caller that loads a schedule test the result's class.
def load(path: str | Path, scenario: type[Scenario] | None = None) -> Run | Any:
    """Replay a schedule file with the full trace, or open the results of a search.

    Args:
        path: A schedule file, or a file that `killpoint explore --results` wrote.
        scenario: The scenario class.  By default, the reference in the file is used.  A Python file that it names is looked for in the
            working directory, and then in the folders above `path`.  With a class, no test that the file names is run.

    Returns:
        The finished `Run` of a schedule, or `SearchResults`.

    Raises:
        ScheduleError: The file is not a schedule, or names hosts or operations that the scenario lacks.
        ResultsError: The file is a database without readable results.
        UnknownScenarioError: The scenario cannot be found.
        ScenarioError: `scenario` is not a scenario class, or has no such mutant.
    """
    if scenario is not None and not (isinstance(scenario, type) and issubclass(scenario, Scenario)):
        raise ScenarioError(f"load takes a Scenario class, not {scenario!r}; leave it out to use the file's own scenario or machine")
    if _is_database(Path(path)):
        return SearchResults(Path(path), scenario)
    replayed = load_schedule(path, scenario)
    notes = current().notes  # the plugin must not report the file as unchecked
    notes["files"] = json.dumps(json.loads(notes.get("files", "{}")) | {str(Path(path).absolute()): []})
    return replayed


def _is_database(path: Path) -> bool:
    try:
        if not path.is_file():  # opening a pipe would block
            return False
        with path.open("rb") as file:
            return file.read(len(_SQLITE)) == _SQLITE
    except OSError:  # the reader of schedules reports it
        return False
