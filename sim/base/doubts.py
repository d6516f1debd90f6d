"""Doubts: the reasons why a pass may mean less than it seems to.

A doubt is not a violation.  It names something that was not checked, or was checked under an assumption.  Runs and searches report all of
them with this one type, so that a grave doubt does not look like a harmless one.
"""

from __future__ import annotations

from enum import StrEnum

import msgspec

__all__ = ["Doubt", "Severity"]


class Severity(StrEnum):
    """The effect of a doubt on the verdict of a search."""

    UNKNOWN = "unknown"
    """The doubt voids a check, so the search is `unknown`."""
    WARNING = "warning"
    """The doubt weakens a check.  Only a strict search fails."""


class Doubt(msgspec.Struct, frozen=True):
    """One reason to distrust a pass.

    Attributes:
        code: The stable name of this kind of doubt, in kebab case.  `waive` takes it.
        severity: The effect on the verdict.
        message: What was observed.
        remedy: What to do about it.
    """

    code: str
    severity: Severity
    message: str
    remedy: str
