"""What is wrong with a log, as data and as sentences."""

from __future__ import annotations

from typing import Self

import msgspec

from .framing import Scan, WalCorruptionError

__all__ = ["Damage", "DamageError", "Report"]


class Damage(msgspec.Struct, frozen=True):
    """A place of a log that cannot be read: `offset` is in bytes.

    Records `first` to `last` are lost.  `first` is None if none is, `last` is None if nobody can tell how many followed.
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
    """A log that is refused.  `damaged` says what is wrong with it, place by place."""

    def __init__(self, message: str, damaged: tuple[Damage, ...] = ()) -> None:
        super().__init__(message)
        self.damaged = damaged

    @classmethod
    def of_file(cls, message: str, file: str, found: Scan) -> Self:
        """The refusal of a log in one file, in which this was found."""
        first = len(found.records)
        lost = (first, first + found.missing - 1) if found.missing else (None, None)
        return cls(message, (Damage(file, found.offset, found.reason, *lost),))


class Report(msgspec.Struct, frozen=True):
    """What was found when a log was opened.

    `records` can be read, `first` is the number of the oldest that the log may have, and `size` is in bytes.  `closed` is true if whoever
    wrote it last had closed it, or if it is new.  `torn` is a write that a crash interrupted: nobody was told that its records are durable,
    and they are dropped.  `damaged` are places where records that were durable are missing, or may be.

    `next` is the number with which the log continues.  `marked` is true if an end mark was read.  Without one, the loss of the newest
    segment goes unnoticed.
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
