"""Find the gaps of a search: the checks that it owes, and that no run has judged."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from ...properties._support.phrases import join_first
from ...sim.base.doubts import Doubt, Severity
from ...sim.base.marks import RECOVERY, Mark, name_recovery, skip
from ..formatting import clean
from .counts import Counts
from .ledger import UNMARKED, Account, Ledger

__all__ = ["Gap", "describe_gaps", "doubt_gaps", "encode_gaps", "find_gaps", "list_unjudged"]

_LISTED = 6
"""The most checks that are named for one reason.  JSON has them all."""

_BEYOND_CHANCE = 20
"""If so many runs have tried a check in vain, and none has judged it, a longer search would not judge it either."""

_OLDER = skip("an older version of Killpoint stored the runs", "Begin the search again.", warn_after=None)
_UNLIMITED = skip("liveness is checked only in quorum-safe runs", "Use the quorum-safe budget.", code="judged-nothing")


class Gap(NamedTuple):
    """An owed check that was never judged, with the mark that says why."""

    check: str
    mark: Mark
    severity: Severity = Severity.WARNING


def list_unjudged(ledger: Ledger, runs: int) -> Iterator[Gap]:
    """Yield the owed checks that neither held nor failed in a search of `runs` runs."""
    for check, otherwise in ledger.owed.items():
        account = ledger.accounts.get(check, Account())
        if account.held or account.violated:
            continue
        mark = account.example or otherwise or (_OLDER if ledger.runs < runs else UNMARKED)
        evidence = account.suspect if account.skipped else max(runs, 1)
        if mark.warn_after is None or evidence < mark.warn_after:
            yield Gap(check, mark, Severity.ADVICE)
        else:
            yield Gap(check, mark, Severity.UNKNOWN if account.suspect >= _BEYOND_CHANCE else Severity.WARNING)


def find_gaps(counts: Counts) -> list[Gap]:
    """Return the gaps of a search.  It has none after a violation, which ends it before it could make all checks."""
    if counts.has_failed or not counts.schedules:
        return []
    gaps = {gap.check: gap for gap in list_unjudged(counts.checks, counts.schedules)}
    for check, mark in _explain_by_counts(counts):
        gaps[check] = Gap(check, mark)
    return list(gaps.values())


def _explain_by_counts(counts: Counts) -> Iterator[tuple[str, Mark]]:
    """Yield the reasons that only a whole search shows.  Those without a code have doubts of their own, which weigh the evidence."""
    for kind, phases in counts.struck.items():
        if name_recovery(kind) in counts.checks.owed and sum(phases.values()) == counts.ineffective.get(kind, 0):
            yield name_recovery(kind), skip("no such fault took effect", code="")
    for name, judged in counts.judged.items():
        if not judged.count or not all(need.met for need in judged.needs):
            yield name, skip("nothing to judge", code="")
    for name in counts.liveness:
        if counts.dead is not None and name not in counts.properties:
            yield name, skip("see nothing-ok", code="")
        elif name not in counts.properties and name not in counts.checks.accounts:
            yield name, _UNLIMITED


def doubt_gaps(gaps: Iterable[Gap]) -> Iterator[Doubt]:
    """Yield one doubt for the gaps that share a reason."""
    groups: dict[tuple[Mark, Severity], list[str]] = {}
    for gap in gaps:
        if gap.mark.code:
            groups.setdefault((gap.mark, gap.severity), []).append(gap.check)
    for (mark, severity), checks in groups.items():
        names = _join_checks(checks)
        problem = f"{names} judged nothing" if mark.code == "judged-nothing" else f"No run judged {names}"
        yield Doubt(mark.code, severity, f"{problem}: {mark.reason}.", mark.remedy)


def describe_gaps(gaps: Iterable[Gap]) -> str:
    """Return `Not judged: recovery after kill (`check_hangs` is off)`, or "" without a gap."""
    groups: dict[str, list[str]] = {}
    for gap in gaps:
        reason = f"see {gap.mark.code}" if gap.mark.code else gap.mark.reason
        groups.setdefault(reason, []).append(gap.check)
    parts = [f"{_join_checks(checks)} ({clean(reason, 200)})" for reason, checks in groups.items()]
    return f"Not judged: {'; '.join(parts)}" if parts else ""


def encode_gaps(gaps: Iterable[Gap]) -> list[dict[str, str]]:
    """Return the gaps as JSON objects."""
    return [{"check": gap.check, "reason": gap.mark.reason} for gap in gaps]


def _join_checks(checks: list[str]) -> str:
    """Return `Durable, recovery after kill, after pause`."""
    recoveries = [check for check in checks if check.startswith(name_recovery(""))]
    names = [check for check in checks if check not in recoveries]
    names += recoveries[:1]
    names += [check.removeprefix(f"{RECOVERY} ") for check in recoveries[1:]]
    return join_first([clean(name, 120) for name in names], _LISTED)
