"""Report the doubts of a scripted run.  A script tests one story, so what it has not tried does not fail it."""

import warnings
from collections.abc import Collection

import msgspec

from ..explore.campaign.coverage import make_empty_tally, owe_checks
from ..explore.campaign.preflight import find_declaration_doubts
from ..explore.support.options import ExploreOptions
from ..report.campaigns.doubts import OF_ONE_RUN, find_unmet_needs
from ..report.campaigns.stats import Tally
from ..report.doubts import format_doubt
from ..report.handled import describe_errors
from ..sim.base.doubts import Doubt, Severity, list_waived
from ..sim.base.marks import skip
from ..sim.record import Record
from ..sim.recording import property_name
from ..sim.scenario import Scenario
from ..sim.schedule import QUORUM_SAFE
from .doubts import UNDECIDED, list_failing, list_undecided, make_doubt_error, note_doubts
from .errors import KillpointWarning

__all__ = ["note_undecided", "report_script_doubts"]

__tracebackhide__ = True  # pytest shows the user's frames only

_EXPECTED = ("not-judged", "excused-stall")
"""The codes whose advice gives no `KillpointWarning`, because a correct script under `-W error` must pass."""

_OF_A_SCRIPT = ("ignored-setting", "guard-off", "not-judged", "host-exited", "shared-state", "unreadable-key", "theft-not-judged")
"""The further codes that do not depend on how much a script has tried."""

_SHOWN = 3
"""The most properties whose needs are spelt out.  A large scenario has many that one script does not touch."""


def note_undecided(record: Record, scenario: type[Scenario], options: ExploreOptions) -> None:
    """Name the unknown verdicts of a run in pytest's summary."""
    note_doubts(options, [doubt for doubt in _count(record, scenario).doubts if doubt.code in UNDECIDED])


def report_script_doubts(record: Record, scenario: type[Scenario], options: ExploreOptions, unmatched: Collection[Doubt] = ()) -> None:
    """Name the doubts of a finished script: in pytest's summary, or else as a `KillpointWarning`.

    `unmatched` holds the doubts about its calls of `find`.

    Raises:
        AssertionError: Something broke, a check is void, or the test is strict.
    """
    tally = _count(record, scenario)
    doubts = _select(tally)
    doubts += [doubt for doubt in unmatched if not doubt.is_waived(tally.waive)]
    if failing := list_failing(doubts, options) + list_undecided(tally, options):
        raise make_doubt_error(failing)
    if options.clusters is None:
        doubts = [doubt for doubt in doubts if doubt.code not in _EXPECTED or doubt.severity is not Severity.ADVICE]
        if lines := [format_doubt(doubt) for doubt in doubts if doubt.severity is not Severity.NOTE]:
            warnings.warn("\n".join(lines), KillpointWarning, stacklevel=4)
        return
    note_doubts(options, doubts)
    lines = [*options.notes.get("errors", "").splitlines(), *describe_errors(tally.errors)]
    if lines:
        options.notes["errors"] = "\n".join(dict.fromkeys(lines))


def _count(record: Record, scenario: type[Scenario]) -> Tally:
    tally = Tally(waive=list_waived(scenario.waive), given_doubts=list(find_declaration_doubts(scenario)))
    tally.expect(functions=scenario.operations(), hosts=make_empty_tally(scenario, None).absent)
    tally.add(record)
    owe_checks(tally.checks, scenario, [strike.fault for strike in record.strikes if strike.struck and strike.effective])
    if record.schedule.budget != QUORUM_SAFE:
        for prop in scenario.liveness:
            tally.checks.owe(property_name(prop), skip("liveness is checked only in quorum-safe runs", warn_after=None))
    return tally


def _select(tally: Tally) -> list[Doubt]:
    """Return the doubts that apply to a single run."""
    doubts, unmet = [], []
    for doubt in tally.doubts:
        if doubt.code == "host-unreached":  # the script may have kept the listener down
            doubts.append(msgspec.structs.replace(doubt, severity=Severity.WARNING))
        elif doubt.code in (*_OF_A_SCRIPT, *OF_ONE_RUN, *UNDECIDED, *tally.run_doubts):
            doubts.append(doubt)
    if "need-unmet" not in tally.waive:
        unmet = list(find_unmet_needs(tally))
    if len(unmet) > _SHOWN:
        unmet[_SHOWN:] = [msgspec.structs.replace(unmet[0], message=f"{len(unmet) - _SHOWN} more are not tested either.")]
    return doubts + unmet
