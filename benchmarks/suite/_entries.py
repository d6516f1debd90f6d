"""Read the list of mistakes, and find each mistake's place in the source."""

import tomllib
from collections import Counter
from pathlib import Path

import msgspec

LIST = "benchmarks/suite/mistakes.toml"


class RefusalError(Exception):
    """The result would not be that of the listed mistakes."""


class Mistake(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A change within one line that alters a result.

    Attributes:
        effect: The wrong result that a user would get.
        right: The text to replace.  It must occur once in the file, unless `after` is given.
        after: A text that occurs once in the file.  The first `right` that follows it is replaced.
        tests: The node ids of tests, at least one of which must fail.
    """

    name: str
    effect: str
    path: str
    right: str
    wrong: str
    after: str = ""
    tests: tuple[str, ...] = ()

    def apply(self, root: Path) -> str:
        """Return the file's source with the mistake.  Raise RefusalError if the entry does not fit the file."""
        if "\n" in self.right + self.wrong or self.right == self.wrong:
            raise RefusalError(f"{self.name}: `right` and `wrong` must be two different texts within one line")
        try:
            source = (root / self.path).read_text(encoding="utf-8")
        except OSError as error:
            raise RefusalError(f"{self.name}: cannot read {self.path} ({error.strerror}); correct its entry in {LIST}") from None
        start = self._locate(source)
        changed = source[:start] + self.wrong + source[start + len(self.right) :]
        try:
            compile(changed, self.path, "exec", dont_inherit=True)
        except SyntaxError as error:
            raise RefusalError(f"{self.name}: `wrong` is a syntax error ({error.msg}); correct its entry in {LIST}") from None
        return changed

    def _locate(self, source: str) -> int:
        anchor = self.after or self.right
        count = source.count(anchor)
        if count != 1:
            raise RefusalError(f"{self.name}: {self.path} has {anchor!r} {count} times instead of once; correct its entry in {LIST}")
        start = source.find(self.right, source.index(anchor))
        if start < 0:
            raise RefusalError(f"{self.name}: {self.path} has no {self.right!r} after {anchor!r}; correct its entry in {LIST}")
        return start


class _List(msgspec.Struct, forbid_unknown_fields=True):
    mistake: list[Mistake]


def read_mistakes(root: Path) -> list[Mistake]:
    """Return the mistakes of a checkout.  Raise RefusalError if the list is missing or malformed."""
    try:
        mistakes = msgspec.convert(tomllib.loads((root / LIST).read_text(encoding="utf-8-sig")), _List).mistake
    except (OSError, ValueError, msgspec.ValidationError) as error:
        raise RefusalError(f"cannot read {LIST}: {error}") from None
    for name, count in Counter(mistake.name for mistake in mistakes).items():
        if count > 1:
            raise RefusalError(f"{LIST} has {count} mistakes named {name}; rename all but one")
    return mistakes


def check_entries(root: Path, mistakes: list[Mistake]) -> None:
    """Raise RefusalError with a line for each entry that does not fit the source or names no test."""
    problems = []
    for mistake in mistakes:
        try:
            mistake.apply(root)
        except RefusalError as error:
            problems.append(str(error))
        if not mistake.tests:
            problems.append(f"{mistake.name}: no test is named; add `tests` to its entry in {LIST}")
    if problems:
        raise RefusalError("\n".join(problems))
