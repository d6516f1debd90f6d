"""Warn about what a scripted run did not check.  A script tests one story, so such gaps do not fail it."""

from __future__ import annotations

import warnings

from ..explore.support.options import ExploreOptions
from ..report.campaigns.stats import Tally
from ..report.handled import describe_errors, describe_refusals
from ..sim.record import Record
from ..sim.scenario import Scenario
from .errors import KillpointWarning

__all__ = ["warn_about_gaps"]

_SHOWN = 3
"""The most properties whose needs are spelt out.  A large scenario has many that one script does not touch."""


def warn_about_gaps(record: Record, scenario: type[Scenario], options: ExploreOptions) -> None:
    """Name the untested properties and the caught refusals of a finished script: in pytest's summary, or else as a `KillpointWarning`."""
    tally = Tally()
    tally.expect(functions=scenario.operations())
    tally.add(record)
    unmet = tally.unmet
    gaps = [*describe_refusals(tally.errors), *tally.unused_servers, *tally.unreached_lines, *unmet[:_SHOWN]]
    if len(unmet) > _SHOWN:
        gaps.append(f"{len(unmet) - _SHOWN} more are not tested either.")
    if options.clusters is None:
        if gaps:
            warnings.warn("  ".join(gaps), KillpointWarning, stacklevel=4)
        return
    for gap in gaps:
        options.add_note("vacuous", gap)
    lines = [*options.notes.get("errors", "").splitlines(), *describe_errors(tally.errors)]
    if lines:
        options.notes["errors"] = "\n".join(dict.fromkeys(lines))
