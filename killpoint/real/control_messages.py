"""The messages that the supervisor sends to host processes."""

from typing import Any

import msgspec

from .host import RealHostConfig

__all__ = ["ArmedPoints", "Conditions", "Cuts", "ExternalMessage", "Go", "Setup"]


class Setup(msgspec.Struct, frozen=True):
    """The first message, which names the program to load.  `version` is one of the scenario's versions, or "" for the initial one.

    `path` is the supervisor's `sys.path`, with absolute entries.
    """

    scenario: str
    mutant: str | None
    version: str
    identity: RealHostConfig
    path: tuple[str, ...]


class Go(msgspec.Struct, frozen=True):
    """The command to start the program."""


class Cuts(msgspec.Struct, frozen=True):
    """The directed links (from, to) that are now cut."""

    links: frozenset[tuple[str, str]]


class Conditions(msgspec.Struct, frozen=True):
    """The machine's current memory limit in bytes (None for no limit) and wall-clock offset in seconds."""

    memory_limit: int | None
    clock_offset: float


class ArmedPoints(msgspec.Struct, frozen=True):
    """The injection points for which faults are now armed."""

    boundaries: frozenset[str]


class ExternalMessage(msgspec.Struct, frozen=True):
    """A message for the program from outside the system under test."""

    body: Any
