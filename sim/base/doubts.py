"""Doubts: the reasons why a test without a violation may still not pass, or may mean less than it seems to.

One rule gives a doubt its severity.  If something broke, or a declared check never happened, the doubt is `unknown`, and the test fails.
If the search could only have been wider, the test passes.  A short search that misses something by chance is of the second kind.
"""

from collections.abc import Container, Iterable, Iterator
from difflib import get_close_matches
from enum import StrEnum

import msgspec

__all__ = ["CODES", "Doubt", "Severity", "check_waiver", "list_waived"]

CODES = (
    # The declaration
    *("no-faults", "no-properties", "ignored-setting", "fault-not-applicable", "name-never-reported", "short-calm"),
    *("not-judged", "guessed-intent", "real-time-kept"),
    # Operations
    *("nothing-ok", "write-never-ok", "operation-never-ok", "no-calls", "unread-writes", "unreadable-key"),
    *("rule-never-answered", "few-ok", "serial-calls"),
    # Properties
    *("need-unmet", "never-written", "judged-nothing", "undecided", "never-decided", "condition-never-held"),
    *("theft-not-judged", "combination-untested", "verifiers-omit-hosts"),
    # Recovery
    *("recovery-unconfirmed", "no-recovery", "stuck-operation", "invariant-in-recovery", "excused-stall"),
    *("thread-died", "reconnect-storm", "suspected"),
    # The search
    *("fault-never-injected", "fault-ineffective", "fault-over-budget", "nemesis-unused", "rule-never-ran", "few-schedules"),
    *("rule-not-repeated", "stale-schedule", "passes-unchanged", "crash-not-reached", "no-crashes", "main-unfinished", "unfinished-run"),
    # Hosts
    *("host-unreached", "host-exited", "server-unused", "shared-state", "write-tail", "restart-without-fault", "raised-after-fork"),
    # The limits of the simulation
    *("escape", "refused-call", "failed-after-refusal", "unlike-linux", "unseen-files", "unwatched-python", "process-host"),
    *("uvloop-replaced", "hidden-files", "all-files-synced", "guard-off", "import-not-shared"),
    # Threads and tasks
    *("not-preempted", "no-overlap", "unfinished-work", "garbage-not-collected", "never-cancelled"),
)
"""The code of every doubt.  docs/reference/verdicts.md explains each."""


_KINDS = {"never-decided": "undecided", "write-never-ok": "operation-never-ok"}
"""The codes that are graver forms of others."""


class Severity(StrEnum):
    """The effect of a doubt on the verdict of a search, gravest first."""

    UNKNOWN = "unknown"
    """Something broke, or a declared check never happened.  The test fails."""
    WARNING = "warning"
    """The search could have been wider.  Only a strict search fails."""
    NOTE = "note"
    """The doubt names a limit that the user has chosen or cannot change.  Only a strict search fails."""
    ADVICE = "advice"
    """The evidence is too weak to blame the test.  Even a strict search passes."""

    @property
    def rank(self) -> int:
        """The sort key that puts the gravest first."""
        return list(Severity).index(self)


class Doubt(msgspec.Struct, frozen=True, omit_defaults=True):
    """One reason to distrust a pass.

    Attributes:
        code: The stable name of this kind of doubt, in kebab case.  `waive` takes it.
        severity: The effect on the verdict.
        message: What was observed.
        remedy: What to do about it.
        subject: The property, host or call that distinguishes this doubt from others with its code.
        replay: The command that replays the first run behind the doubt, if that run is saved.
        can_waive: False if no run has reached its end, because no waiver can make that a pass.
    """

    code: str
    severity: Severity
    message: str
    remedy: str
    subject: str = ""
    replay: str = ""
    can_waive: bool = True

    @property
    def kind(self) -> str:
        """The code, in its mildest form."""
        return _KINDS.get(self.code, self.code)

    @property
    def key(self) -> str:
        """The string that a search's doubt shares with the doubt of each run behind it."""
        return f"{self.kind} {self.subject}"

    @property
    def text(self) -> str:
        """The message and the remedy, as sentences."""
        parts = [part for part in (self.message, self.remedy) if part]
        return "  ".join(part if part.endswith((".", "?")) else f"{part}." for part in parts)

    def is_waived(self, waive: Container[str]) -> bool:
        """Return True if `waive` has its code, alone or with its subject, as in `fault-ineffective:clock-jump`."""
        return self.can_waive and (self.code in waive or f"{self.code}:{self.subject}" in waive)

    def prevents_pass(self, *, strict: bool) -> bool:
        """Return True if a search with this doubt must not pass."""
        if self.severity is Severity.ADVICE:
            return False
        return strict or self.severity is Severity.UNKNOWN

    def __str__(self) -> str:
        """Return `warning [no-faults]: `, followed by the text."""
        return f"{self.severity} [{self.code}]: {self.text}"


def list_waived(setting: str | Iterable[str]) -> list[str]:
    """Return the codes in a scenario's `waive`, sorted."""
    return [setting] if isinstance(setting, str) else sorted(setting)


def check_waiver(setting: object) -> Iterator[str]:
    """Yield a message if a scenario's `waive` is not a list of known codes."""
    if not isinstance(setting, str | list | tuple | set | frozenset) or not all(isinstance(code, str) for code in setting):
        yield f"`waive` is a list of codes, and not {setting!r}"
        return
    for code in list_waived(setting):
        if code.partition(":")[0] in CODES:
            continue
        near = get_close_matches(code.lower(), CODES, 1)
        advice = f"did you mean {near[0]!r}?" if near else "a summary shows each code in brackets, as in [no-faults]"
        yield f"`waive` names {code!r}, which is not the code of a doubt: {advice}"
