"""Build the crash report of a failing run."""

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from ...properties.history import Incident
from ...report.failures.crash_report import CrashReport, CrashSite, DiskCall, Suggestion
from ...report.formatting import format_count
from ...sim.base.run_options import UNPROBED
from ...sim.base.user_errors import AuthorError
from ...sim.disk import JournalEntry, Node
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.record import Record
from ...sim.rerun import describe_mismatch, rerun
from ...sim.scenario import Scenario
from ..support.time_limits import TimeLimit
lazy from .files import compare
lazy from .observer import CrashObserver, ObservedCrash, ObservedDiskOperation
lazy from .partial import partial_updates
lazy from .syncs import missing_syncs
lazy from .trials import CrashTrials, OutOfRunsError

__all__ = ["LIMIT", "explain_crashes", "has_crashed_disk"]

LIMIT = 10.0
"""Seconds after which no further trial begins.  It is the part of a default minute that shrinking leaves for explaining."""

CRASHES, LOST, FILES = 3, 4, 6
"""The most crashes in a report, and the most lost calls and files for each.  A shrunk schedule rarely has more."""

_SQLITE_FACT = "SQLite makes this call, as `PRAGMA synchronous` and `PRAGMA journal_mode` direct.  It syncs most with `synchronous = EXTRA`"


def has_crashed_disk(record: Record) -> bool:
    """Return True if a run has both a crash and disk operations, so that `explain_crashes` needs further runs."""
    crashed = any(isinstance(event, Incident) and event.kind in ("kill", "power-loss") for event in record.history)
    return crashed and bool(record.statistics.disk_operations)


def explain_crashes(record: Record, scenario: type[Scenario], stop: Callable[[], bool] = lambda: False) -> CrashReport | None:
    """Describe the crashes of a failing run, and suggest fixes such as a missing sync.

    Return None unless a crash interrupted a disk operation, changed a file, or has a suggestion.  `stop` is called before each extra run.
    Cost: one traced run, and up to `trials.RUNS` more.
    """
    if record.failure is None or not has_crashed_disk(record):
        return None
    observer = CrashObserver()
    with ignoring_breakpoints():
        try:
            again = rerun(record.schedule, scenario, observer, UNPROBED)
        except AuthorError:
            again = None
        if again is None or again.digest != record.digest:
            return CrashReport(
                note=f"The files after the crash are not shown, because a second run of the schedule {describe_mismatch(again)}."
            )
        limit = TimeLimit.by_default(LIMIT, scenario)
        found, note = _suggest(observer.crashes, CrashTrials(record, scenario, observer.crashes, lambda: stop() or limit.is_reached()))
    in_sqlite = {each.call.source or each.node for crash in observer.crashes for each in crash.operations if each.by_sqlite}
    found = {replace(each, fix="", fact=_SQLITE_FACT) if (each.source or node) in in_sqlite else each: node for each, node in found.items()}
    blamed = {suggestion.host for suggestion in found}
    crashes = [crash for crash in observer.crashes if crash.interrupted or crash.written != crash.left or crash.host in blamed]
    if not crashes:
        return None
    shown = sorted(sorted(crashes, key=lambda crash: crash.host in blamed)[-CRASHES:], key=lambda crash: crash.number)
    sites = tuple(_describe_site(crash, [node for node in found.values() if node is not None]) for crash in shown)
    return CrashReport(sites, len(crashes) - len(shown), tuple(found), note)


def _suggest(crashes: Sequence[ObservedCrash], trials: CrashTrials) -> tuple[dict[Suggestion, Node | None], str]:
    """Return the confirmed suggestions with their files, and the reason if the search did not finish."""
    found: dict[Suggestion, Node | None] = {}
    try:
        found.update(missing_syncs(crashes, trials))
        for crash in reversed(crashes):
            if not found:
                found.update(partial_updates(crash, trials))
    except OutOfRunsError:
        return found, f"The search for a missing step stopped after {format_count(trials.runs, 'run')}."
    except AuthorError as error:
        return found, f"The search for a missing step ended with an error: {error}"
    return found, ""


def _describe_site(crash: ObservedCrash, blamed: Sequence[Node]) -> CrashSite:
    lost = _find_lost_operations(crash)
    lost.sort(key=lambda operation: (operation.node not in blamed, "tmp" in operation.call.path.split("/")))
    listed = sorted(lost[:LOST], key=lambda operation: operation.boundary)
    first = blamed or ([crash.interrupted.node] if crash.interrupted and crash.interrupted.node else [])
    files = compare(crash.written, crash.left, first, [each.node for each in reversed(crash.operations) if each.node is not None])
    return CrashSite(
        host=crash.host,
        kind=crash.kind,
        time=crash.time,
        before=crash.interrupted.call if crash.interrupted else None,
        after=crash.operations[-1].call if crash.operations else None,
        lost=tuple(_describe_lost_call(crash, operation) for operation in listed),
        more_lost=len(lost) - len(listed),
        files=tuple(files[:FILES]),
        more_files=len(files[FILES:]),
        was_idle=any(output.position > last.index for last in crash.operations[-1:] for output in crash.outputs[-1:]),
    )


def _find_lost_operations(crash: ObservedCrash) -> list[ObservedDiskOperation]:
    units = crash.pending.units if crash.pending else []
    lost = {(unit.source.boundary, unit.node) for place, unit in enumerate(units) if place not in crash.kept}
    return [operation for operation in crash.operations if (operation.boundary, operation.node) in lost]


def _describe_lost_call(crash: ObservedCrash, operation: ObservedDiskOperation) -> DiskCall:
    """Return the call to list as lost.  A write of `host.disk` also creates its file, and may have lost only that name."""
    units = crash.pending.units if crash.pending else []
    lost = (unit.source for place, unit in enumerate(units) if place not in crash.kept and unit.source.boundary == operation.boundary)
    if operation.call.call == "write" and all(isinstance(source, JournalEntry) for source in lost):
        return replace(operation.call, call="creation")
    return operation.call
