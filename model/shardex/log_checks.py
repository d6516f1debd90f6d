"""Compare the log of an index with its manifest and its end mark.  Opening, recovering and verifying all use these checks."""

from pathlib import Path

from ..wal.end_mark import EndMark
from ..wal.report import Damage, Report
from .errors import DamageError
from .manifest import Lost, Manifest

__all__ = ["END_MARK", "LOG", "build_refusal", "describe_missing_mark", "find_damage", "find_losses", "open_mark"]

LOG, END_MARK = "log", "log.end"


def open_mark(directory: Path) -> EndMark:
    """Return the log's `EndMark`, the file that records how far the log has reached."""
    return EndMark(directory / END_MARK, every_sync=True)


def describe_missing_mark(directory: Path) -> str:
    """Describe the loss that cannot be detected without the log's `EndMark` file."""
    return f"the loss of the newest segment, because {directory / END_MARK} was missing or damaged; opening for writing creates it"


def find_damage(directory: Path, manifest: Manifest, report: Report) -> list[Damage]:
    """Return the damage in `report`, plus any records that the manifest needs but that are missing from either end of the log."""
    log, needed, damaged = str(directory / LOG), manifest.sequence, list(report.damaged)
    if not report.segments:
        if report.marked and not damaged and needed == 1:  # the index was still being created
            return []
        reason = f"it ends at record 0, but had reached {needed - 1}" if needed > 1 else "it has no segment"
        named = "".join(f" ({Path(damage.file).name}: {damage.reason})" for damage in damaged)
        return [Damage(log, 0, reason + named, needed)]
    if report.first > needed:
        damaged.insert(0, Damage(log, 0, f"it starts at record {report.first}, so older segments are missing", needed, report.first - 1))
    if report.next < needed and not any(damage.first is not None and damage.last is None for damage in damaged):
        damaged.append(Damage(log, 0, f"it ends at record {report.next - 1}, but had reached {needed - 1}", needed))
    return damaged


def find_losses(manifest: Manifest, damaged: list[Damage]) -> list[Lost]:
    """Return the transactions that were lost to this damage.  Records that are already in the shards do not count."""
    lost = []
    for damage in damaged:
        if damage.first is not None and (damage.last is None or damage.last >= manifest.sequence):
            first = manifest.transaction_number(max(damage.first, manifest.sequence))
            last = 0 if damage.last is None else manifest.transaction_number(damage.last)
            why = f"at offset {damage.offset}: {damage.reason}" if damage.offset else damage.reason
            lost.append(Lost(first, last, 0, damage.file, why))
    return lost


def build_refusal(damaged: list[Damage] | list[Lost]) -> DamageError:
    """Return the error to raise for a damaged log.  It describes the first damage and counts the others."""
    more = f" ({len(damaged) - 1} more places are damaged)" if len(damaged) > 1 else ""
    return DamageError(f"{damaged[0]}{more}: restore it from a copy, or save the rest with `shardex recover`")
