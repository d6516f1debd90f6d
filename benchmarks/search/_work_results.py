"""Store, summarize and compare the results of `work.py`."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from statistics import geometric_mean
from typing import Literal

import msgspec

from benchmarks.search._bugs import get_set
from benchmarks.support.command import Table
from killpoint.properties._support.atomic_write import write_atomically

CLEAR_RISE = 1.5
"""The ratio of work at which a comparison fails.  It allows for another seed, but not for doubling each search."""


class Search(msgspec.Struct, frozen=True, omit_defaults=True):
    """One search for one bug.  `nemesis` is None for the default search, and `without` names a nemesis that it leaves out."""

    bug: str
    seed: int
    cap: int
    nemesis: str | None = None
    without: str | None = None


class Result(msgspec.Struct, frozen=True):
    """The end of a search.  `failure` is the failed property.  After a miss it is empty, and `work` is the cap."""

    search: Search
    work: int
    schedules: int
    failure: str = ""
    nemeses: tuple[str, ...] = ()


class _File(msgspec.Struct):
    version: Literal[1]
    results: list[Result]


def read_results(path: Path) -> list[Result]:
    """Read a file of results.

    Raises:
        ValueError: The file is unreadable, or has another format.
    """
    try:
        return msgspec.json.decode(path.read_bytes(), type=_File).results
    except (OSError, msgspec.DecodeError) as error:
        raise ValueError(f"cannot read results from {path}: {error}; record them again") from None


def write_results(path: Path, results: Iterable[Result]) -> None:
    """Write one result per line, so that a diff shows which searches have changed."""
    lines = b",\n".join(map(msgspec.json.encode, results))
    write_atomically(path, [b'{"version":1,"results":[\n', lines, b"\n]}\n"])


def compare_work(old: Sequence[Result], new: Sequence[Result]) -> tuple[float, float]:
    """Return the ratio of new to old work: of the totals, and of the geometric means."""
    before, after = [each.work for each in old], [each.work for each in new]
    return sum(after) / sum(before), geometric_mean(after) / geometric_mean(before)


def has_risen(old: Sequence[Result], new: Sequence[Result]) -> bool:
    """Return True if the work has clearly risen.  Hard bugs dominate the total, and the geometric mean weighs all bugs equally."""
    return max(compare_work(old, new)) >= CLEAR_RISE


def print_results(new: Sequence[Result], old: Sequence[Result]) -> None:
    """Print a row for each bug, for each set and for all searches.  `old` has the same searches, or none."""
    headings = ["bugs", "found", "work, geometric mean"]
    if old:
        headings += ["found before", "work before", "ratio of totals", "ratio of means"]
    table = Table(*headings)
    bugs = sorted({each.search.bug for each in new})
    for name in [*bugs, *dict.fromkeys(map(get_set, bugs)), "all"]:
        before, after = _select(old, name), _select(new, name)
        cells = _summarize(after)
        if before:
            cells += _summarize(before)
            cells += [f"{ratio:.2f}" for ratio in compare_work(before, after)]
        table.add_row(name, *cells)


def _select(results: Sequence[Result], name: str) -> list[Result]:
    return [each for each in results if name in (each.search.bug, get_set(each.search.bug), "all")]


def _summarize(results: Sequence[Result]) -> list[str]:
    found = sum(bool(each.failure) for each in results)
    return [f"{found} of {len(results)}", f"{geometric_mean(each.work for each in results):,.0f}"]
