"""Reports and errors that describe the damage in a log."""

from typing import Self

import msgspec

from .framing import Scan, WalCorruptionError

__all__ = ["Damage", "DamageError", "Report"]


class Damage(msgspec.Struct, frozen=True):
    """An unreadable part of a log, at byte `offset` of `file`.

    Records `first` to `last` are lost.  `first` is None if no record is lost.  `last` is None if the number of lost records is unknown.
    """

    file: str
    offset: int
    reason: str
    first: int | None = None
    last: int | None = None

    def __str__(self) -> str:
        if self.first is None:
            lost = "no record is lost"
        elif self.last is None:
            lost = f"record {self.first} and what followed it are lost, if there was any"
        else:
            lost = f"record {self.first} is lost" if self.first == self.last else f"records {self.first} to {self.last} are lost"
        return f"{self.file}, offset {self.offset}: {self.reason}; {lost}"


class DamageError(WalCorruptionError):
    """The log is damaged and was not opened.  `damaged` lists each damaged part."""

    def __init__(self, message: str, damaged: tuple[Damage, ...] = ()) -> None:
        super().__init__(message)
        self.damaged = damaged

    @classmethod
    def from_file_scan(cls, message: str, file: str, found: Scan) -> Self:
        """Build the error for a single-file log from its scan result."""
        first = len(found.records)
        lost = (first, first + found.missing - 1) if found.missing else (None, None)
        return cls(message, (Damage(file, found.offset, found.reason, *lost),))


class Report(msgspec.Struct, frozen=True):
    """The state in which a log was found when it was opened.

    Attributes:
        segments: The number of segments.
        records: The number of readable records.
        size: The total size in bytes.
        first: The number of the oldest record that the log may have.
        closed: Whether the log is new or was closed cleanly.
        torn: A write that a crash interrupted.  Its records were never reported as durable, and are dropped.
        damaged: The parts in which durable records are or may be missing.
        next: The number of the next record.
        marked: Whether an end mark was read.  Without one, the loss of the newest segment goes unnoticed.
    """

    segments: int = 0
    records: int = 0
    size: int = 0
    first: int = 1
    closed: bool = True
    torn: Damage | None = None
    damaged: tuple[Damage, ...] = ()
    next: int = 1
    marked: bool = False
