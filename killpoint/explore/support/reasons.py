"""Decide whether two failures of one property and kind have the same reason.

The reason is free text, so it is compared by its *pattern*: the text without its values.  When in doubt two reasons count as different,
because a duplicate in a report costs less than a hidden bug.
"""

import ast
import re
from functools import lru_cache
from itertools import groupby

from ...properties.verdict import Evidence, Verdict
from ...sim.scenario import Scenario

__all__ = ["CheckEvidence", "pattern_of", "place_of", "reason_pattern", "same_reason"]

_QUOTED = re.compile(r"""(?<!\w)b?(?:'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")(?!\w)""")
_SCALAR = re.compile(r"(?<!\w)[-+]?[^\W\d]*\d[\w.]*|\b(?:None|True|False)\b")
_COLLECTION = re.compile(r"\[[#,\s]*\]|\{[#,:\s]*\}|(?<!\w)(?:set)?\([#,\s]*\)")
_SERIES = re.compile(r"#(?:(?:[-,\s]|\band\b)*#)+(?: more\b)?")
_PLURAL = re.compile(r"(# \w+?)s\b")

LONGEST = 2000
"""Only this many characters of a reason are compared, which bounds the cost of matching."""


def _mask(text: str) -> str:
    """Replace each number, word with a digit, quoted string and collection of those with `#`."""
    text, replaced = _SCALAR.sub("#", _QUOTED.sub("#", text)), 1
    while replaced:
        text, replaced = _COLLECTION.subn("#", text)
    return _PLURAL.sub(r"\1", _SERIES.sub("#", text))


@lru_cache(maxsize=16)
def _templates(source: str) -> list[tuple[re.Pattern[str], str]]:
    """Return (regular expression, pattern) for each f-string of a script that has literal words, the longest first.

    The pattern is the f-string with `#` for each field.  In the expression a field matches one value, never a whole sentence, so that
    different reasons stay distinct.
    """
    value = r"""(?:b?'[^']*'|b?"[^"]*"|\[.*\]|\{.*\}|\S*)"""
    found = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.JoinedStr):
            texts = (str(part.value) if isinstance(part, ast.Constant) else None for part in node.values)
            parts = [part for part, _ in groupby(texts)]  # adjacent fields would make the expression backtrack
            if re.search(r"[^\W\d]{2}", pattern := "".join(part or "#" for part in parts)):
                expression = "".join(re.escape(part) if part else value for part in parts)
                found.append((re.compile(rf"(?:\w+: )?{expression}"), pattern))
    return sorted(found, key=lambda template: -len(template[1]))


@lru_cache(maxsize=4096)
def reason_pattern(reason: str, place: str = "", source: str = "") -> str:
    """Return the text by which reasons are compared.

    Args:
        reason: The reason of a failure.
        place: The line that raised the exception, if there is one.  Two lines are two reasons.
        source: The text of a plain script.  Its f-strings show which bare words are values.
    """
    reason = reason[:LONGEST]
    template = next((pattern for expression, pattern in _templates(source) if expression.fullmatch(reason)), None)
    return f"{template or _mask(reason)}\n{place}"


class CheckEvidence(Evidence, frozen=True):
    """The evidence of a plain script's `check`.  `place` is the source line at which it raised an exception, if it did."""

    place: str = ""


def place_of(verdict: Verdict) -> str:
    """Return the source line at which the `check` of a plain script raised an exception, or an empty string."""
    return verdict.evidence.place if isinstance(verdict.evidence, CheckEvidence) else ""


def pattern_of(verdict: Verdict, scenario: type[Scenario]) -> str:
    """Return the `reason_pattern` of a verdict of this scenario."""
    return reason_pattern(verdict.reason, place_of(verdict), scenario._kp_private_hooks().script_source())


def same_reason(one: Verdict, other: Verdict, scenario: type[Scenario]) -> bool:
    """Return False if two failures with the same property and kind of evidence have different reasons."""
    hooks = scenario._kp_private_hooks()
    return hooks.reason_key(one) == hooks.reason_key(other)
