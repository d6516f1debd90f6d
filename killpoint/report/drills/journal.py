"""Export a drill report as a Chaos Toolkit journal, which other chaos-engineering tools can read.

The drill is the experiment.  Its checks are the steady-state hypothesis, the fault is the method, and the end of the fault is the rollback.
A journal uses dates, so run times are added to the wall-clock start of the run.  Data that the format has no field for goes under the key
`killpoint`.
"""

import shlex
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta

import msgspec

from ...properties.verdict import Status
from .result import DrillCheck, DrillReport
from .text import COUNTS

__all__ = ["drill_journal"]

CHAOSLIB_VERSION = "1.44.0"
"""The release of chaostoolkit-lib whose journal format this is.  `chaos report` parses it as SemVer to choose its template."""

STATUS = {Status.VALID: "completed", Status.INVALID: "failed", Status.UNKNOWN: "aborted"}
"""The format has no status for an undecided drill, and `completed` would read as a pass."""


def drill_journal(report: DrillReport, begun: datetime) -> dict[str, object]:
    """Return the journal of a drill whose run started at the wall-clock time `begun`."""
    begun = begun.astimezone(UTC).replace(tzinfo=None)
    injected = report.at("injected")
    recovered = report.at("recovered")
    calm = report.at("calm")
    steady, strikes, *after = report.checks
    met = injected is not None and all(check.status is Status.VALID for check in after)
    struck = injected if injected is not None else report.ended  # `chaos report` needs dates even if nothing was injected
    action = _activity("action", report.fault, report)
    end = _activity("action", f"end of {report.fault}", report)
    hypothesis = {
        "title": f"Clients are answered, and nothing acknowledged is lost; under the failure, {report.expected}",
        "probes": [{**_activity("probe", check.name, report), "tolerance": True} for check in (steady, *after)],
    }
    return {
        "chaoslib-version": CHAOSLIB_VERSION,
        "platform": "operating-system processes" if report.real else "simulation",
        "node": " ".join(report.hosts),
        "experiment": {
            "version": "1.0.0",
            "title": f"{report.drill} of {report.scenario}",
            "description": report.about or report.expected,
            "tags": ["killpoint", report.drill],
            "steady-state-hypothesis": hypothesis,
            "method": [action],
            "rollbacks": [end],
        },
        "start": begun.isoformat(),
        "status": "interrupted" if calm is None else STATUS[report.status],
        "deviated": steady.status is Status.VALID and any(check.status is Status.INVALID for check in after),
        "steady_states": {
            "before": _state([steady], report, begun, 0.0, struck),
            "after": _state(after, report, begun, recovered if recovered is not None else report.ended, report.ended, met=met),
            "during": [],
        },
        "run": [_activity_result(action, strikes, begun, struck, struck)],
        "rollbacks": [] if calm is None else [_activity_result(end, None, begun, calm, calm)],
        "end": _moment(begun, report.ended),
        "duration": round(report.ended, 6),
        "killpoint": {
            "verdict": report.verdict,
            "reason": report.reason,
            "seed": report.seed,
            "digest": report.digest,
            "code": report.code,
            "versions": report.versions,
            "mutant": report.mutant,
            "time": "real" if report.real else "virtual",
            "timeline": msgspec.to_builtins(report.moments),
            "time_to_detect": report.to_detect,
            "time_to_failover": report.to_failover,
            "time_to_recover": report.to_recover,
            "counts": {name: getattr(report.counts, name) for name in COUNTS},
            "lost": report.gone,
            "invariants": [{"name": one.name, "status": one.status.value, "reason": one.reason} for one in report.verdicts],
            "facts": report.facts,
            "command": report.command,
            "replay": report.replay,
        },
    }


def _activity(kind: str, name: str, report: DrillReport) -> dict[str, object]:
    program, *arguments = shlex.split(report.command)
    return {"type": kind, "name": name, "provider": {"type": "process", "path": program, "arguments": shlex.join(arguments)}}


def _state(
    checks: Iterable[DrillCheck], report: DrillReport, begun: datetime, start: float, end: float, *, met: bool | None = None
) -> dict[str, object]:
    probes = []
    for check in checks:
        passed = check.status is Status.VALID
        run = _activity_result({**_activity("probe", check.name, report), "tolerance": True}, check, begun, start, end)
        probes.append({**run, "output": passed, "tolerance_met": passed, "said": check.said})
    return {"steady_state_met": all(bool(probe["tolerance_met"]) for probe in probes) if met is None else met, "probes": probes}


def _activity_result(activity: dict[str, object], check: DrillCheck | None, begun: datetime, start: float, end: float) -> dict[str, object]:
    return {
        "activity": activity,
        "output": None if check is None else check.said,
        "status": "succeeded" if check is None or check.status is not Status.UNKNOWN else "failed",
        "start": _moment(begun, start),
        "end": _moment(begun, end),
        "duration": round(end - start, 6),
    }


def _moment(begun: datetime, seconds: float) -> str:
    return (begun + timedelta(seconds=seconds)).isoformat()
