"""Hand the doubts of a test to the pytest plugin, and decide whether they fail the test."""

import json
from collections.abc import Iterable, Sequence

import msgspec

from ..explore.campaign.suspicions import Suspicions
from ..explore.storage.doubt_files import save_first_runs
from ..explore.support.options import ExploreOptions
from ..explore.support.time_limits import TimeLimit
from ..report.campaigns.decision import decide
from ..report.campaigns.stats import Tally
from ..report.commands import format_replay
from ..report.doubts import advise_waiver, format_doubt, list_replay
from ..sim.base.doubts import Doubt
from ..sim.scenario import Scenario
from .errors import NeverHeldError, NothingSucceededError, UndecidedError, UntestedError

__all__ = ["UNDECIDED", "list_failing", "list_undecided", "make_doubt_error", "note_doubts", "open_suspicions", "save_doubts"]

UNDECIDED = ("undecided", "never-decided", "failed-after-refusal")
"""The codes of `unknown` verdicts."""

_ERRORS: dict[str, type[AssertionError]] = {
    "nothing-ok": NothingSucceededError,
    "condition-never-held": NeverHeldError,
    **dict.fromkeys(UNDECIDED, UndecidedError),
}


def save_doubts(options: ExploreOptions, tally: Tally, name: str, owner: str, *, needs_test: bool = False) -> None:
    """Note a test's gaps, and save the first run behind each doubt.  `needs_test` means that only pytest can load the scenario."""
    if line := tally.describe_gaps():
        options.notes["unjudged"] = line
    command = options.replay_command if needs_test else format_replay
    save_first_runs(tally, options.portable(options.folder), name, owner, command=command)


def open_suspicions(
    options: ExploreOptions, scenario: type[Scenario], reference: str, owner: str, *, limit: TimeLimit, needs_test: bool = False
) -> Suspicions:
    """Return the keeper of a test's suspects.  `needs_test` is as for `save_doubts`."""
    folder = options.portable(options.folder)
    command = options.replay_command if needs_test else format_replay
    return Suspicions(scenario, reference, folder, owner, options.announce or options.tell, limit=limit, command=command)


def note_doubts(options: ExploreOptions, doubts: Sequence[Doubt]) -> None:
    """Add doubts to the test's notes.  They are stored as JSON, because xdist and JUnit XML carry only plain values."""
    if not doubts:
        return
    known = json.loads(options.notes.get("doubts", "[]"))
    for doubt in doubts:
        fields = msgspec.to_builtins(doubt)
        if fields not in known:
            known.append(fields)
        if doubt.code in ("stale-schedule", "passes-unchanged"):  # the replay of only such a file is skipped
            options.add_note("stale", doubt.text)
    options.notes["doubts"] = json.dumps(known)


def list_failing(doubts: Iterable[Doubt], options: ExploreOptions, *, require_sometimes: bool = False) -> list[Doubt]:
    """Return the doubts that fail a test.  The keyword is the attribute of a machine."""
    demanded = ["condition-never-held"] if require_sometimes or options.require_sometimes else []
    return decide((), doubts, strict=options.strict, demanded=demanded).blocking


def list_undecided(tally: Tally, options: ExploreOptions, *, fail_on_unknown: bool = False) -> list[Doubt]:
    """Return the waived doubts about `unknown` verdicts, if the test must fail on them all the same."""
    if not fail_on_unknown and not options.fail_on_unknown:
        return []
    return [doubt for doubt in tally.waived if doubt.code in UNDECIDED]


def make_doubt_error(failing: Sequence[Doubt], details: Iterable[str] = (), *, place: str = "scenario") -> AssertionError:
    """Return the error that lists the doubts.  The first one decides its type.  `place` is what takes `waive`."""
    kind = _ERRORS.get(failing[0].code, UntestedError)
    lines = [line for doubt in failing for line in (format_doubt(doubt), *list_replay(doubt.replay))]
    if not any(doubt.prevents_pass(strict=False) for doubt in failing):
        lines.append("The test fails only because an option, such as --killpoint-strict, forbids such doubts.")
    return kind("\n".join(filter(None, [*lines, advise_waiver(failing, place), *details])))
