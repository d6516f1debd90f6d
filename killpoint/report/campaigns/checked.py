"""Describe what the properties judged in a search, and what they lacked."""

from collections.abc import Collection, Mapping
from difflib import get_close_matches

from ... import properties
from ...properties._support.phrases import join_first
from ...properties.judged import Judged, Need
from ..formatting import clean, format_count

__all__ = ["describe_guesses", "describe_idle", "describe_judged", "describe_unmet"]

_BUILT_IN = frozenset({*properties.__all__, "NoHang"})

_WITH_UNITS = 10
"""The most properties whose counts are shown with their units.  The JSON summary has all units."""

_LISTED = 6
"""The most names that are listed if none is similar to a missing one."""


def describe_guesses(effects: Mapping[str, str]) -> str:
    """Return `Guessed effects: get (read), put (write). ...`, or "" if every operation declares its effect."""
    parts = [f"{clean(name, 40)} ({effect})" for name, effect in effects.items()]
    return f"Guessed effects: {', '.join(parts)}.  Correct one with @operation(effect=...)." if parts else ""


def describe_judged(judged: Mapping[str, Judged]) -> str:
    """Return `Checked: NoCrash (12 program starts), ...` with the user's own checks first, or "" if there is no property."""
    judged = dict(sorted(judged.items(), key=lambda entry: entry[0].partition("(")[0] in _BUILT_IN))
    if len(judged) > _WITH_UNITS:
        parts = [f"{clean(name, 80)} {each.count:,}" for name, each in judged.items()]
    else:
        parts = [f"{clean(name, 80)} ({format_count(each.count, clean(each.unit, 40))})" for name, each in judged.items()]
    return f"Checked: {', '.join(parts)}" if parts else ""


def describe_idle(judged: Mapping[str, Judged]) -> list[str]:
    """Return a sentence that names the properties that had all their needs met and still judged nothing, if there are any."""
    idle = [clean(name, 80) for name, each in judged.items() if not each.count and all(need.met for need in each.needs)]
    return [f"{', '.join(idle)} judged nothing."] if idle else []


def describe_unmet(judged: Mapping[str, Judged], operations: Collection[str], observations: Collection[str]) -> list[str]:
    """Return a sentence for each property with a need that no run met.  The collections hold the names that exist, for suggestions."""
    sentences = []
    for name, each in judged.items():
        combinations = each.list_unmet_combinations()
        unmet = _drop_implied([need for need in each.needs if not need.met and need not in combinations])
        if not unmet:
            continue
        result = "is not tested" if each.count else "judged nothing"
        lacked = ", and ".join(clean(need.what, 120) for need in unmet)
        hints = [_suggest(need.operations, operations, "operations") for need in unmet]
        hints += [_suggest(need.observations, observations, "observations") for need in unmet]
        sentence = f"{clean(name, 80)} {result}: it needs {lacked}, which never happened."
        sentences.append("  ".join([sentence, *dict.fromkeys(filter(None, hints))]))
    return sentences


def _drop_implied(needs: list[Need]) -> list[Need]:
    """Leave out `a successful read or cas` if `a successful read` is listed too."""
    single = {need.operations[0] for need in needs if len(need.operations) == 1}
    return [need for need in needs if len(need.operations) < 2 or single.isdisjoint(need.operations)]


def _suggest(wanted: Collection[str], known: Collection[str], kind: str) -> str:
    """Return a sentence that suggests the nearest known name, or "" if a wanted name exists."""
    if not wanted or any(name in known for name in wanted):
        return ""
    names = sorted(known)
    for name in wanted:
        if near := get_close_matches(name, names, 1):
            return f"Did you mean {clean(near[0], 80)!r}?"
    if not names:
        return f"There were no {kind}."
    return f"The {kind} are {join_first([clean(name, 40) for name in names], _LISTED)}."
