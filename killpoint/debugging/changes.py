"""The table of `Run.changes_of`: when a variable or a file changed, and which line changed it."""

import warnings

from ..explore.explain.questions.question import Question, QuestionError
from ..explore.explain.questions.writes import answer_writes
from ..explore.explain.recording import observe_run
from ..properties.history import Value
from ..report.answers.rows import WriteRow
from ..sim.record import Record
from ..sim.rerun import Observer, describe_mismatch
from ..sim.scenario import Scenario
from ..tables import Table
from .sources import NOT_REPEATED

__all__ = ["change_table"]

_COLUMNS = ("index", "time", "host", "name", "change", "value", "source", "callers")
_CALLERS = 3


def change_table(record: Record, scenario: type[Scenario], name: str, host: str | None) -> Table:
    """Rerun a record, and return the table that `Run.changes_of` describes."""
    try:
        # Each note becomes a warning, which would fail the tests that make warnings errors.
        answer = answer_writes(Question("writes", (name,), host, limit=0), record.schedule, scenario, probes=False, notes_gaps=False)
    except QuestionError as error:
        again = observe_run(record.schedule, scenario, Observer())
        if again is not None and again.digest == record.digest:
            raise LookupError(f"{error}.  The variables of process hosts are not recorded") from None
    else:
        if answer.notes:
            warnings.warn(" ".join(answer.notes), stacklevel=3)
        again = answer.record
        if again is not None and again.digest == record.digest:
            return Table((_list_cells(row) for row in answer.rows if isinstance(row, WriteRow)), columns=_COLUMNS)
    raise RuntimeError(f"the changes of {name!r} cannot be listed, because the run {describe_mismatch(again, NOT_REPEATED)}")


def _list_cells(row: WriteRow) -> dict[str, Value]:
    source = str(row.stack[0]) if row.stack else None
    callers = " < ".join(map(str, row.stack[1 : 1 + _CALLERS]))
    return dict(zip(_COLUMNS, (row.index, row.time, row.host, row.name, row.change, row.value, source, callers or None), strict=True))
