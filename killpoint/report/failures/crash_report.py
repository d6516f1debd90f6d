"""The part of a failure report that describes its crashes: where they happened, the resulting files, and the missing steps."""

from typing import Literal

import msgspec

from ..formatting import clean, format_count, split_paths

__all__ = [
    "CrashReport",
    "CrashSite",
    "CrashedFile",
    "DiskCall",
    "SourceLine",
    "Suggestion",
    "crash_report_lines",
    "describe_damage",
    "place_text",
    "suggestion_lines",
]


class SourceLine(msgspec.Struct, frozen=True):
    """A line of a program.  If it is in an installed package, `caller` is the innermost line of the user's own code."""

    file: str
    line: int
    function: str
    caller: SourceLine | None = None


class DiskCall(msgspec.Struct, frozen=True):
    """A system call, or the system call that an operation of `host.disk` corresponds to.  A rename has the path `old -> new`."""

    call: str
    path: str
    source: SourceLine | None

    @property
    def paths(self) -> list[str]:
        """The path, or the old and the new one."""
        return split_paths(self.path)


class CrashedFile(msgspec.Struct, frozen=True):
    """A path after a crash.  Sizes are in bytes, and None for anything but an existing regular file.

    Attributes:
        kind: `file`, `directory`, `symlink` or `missing`.
        preview: A short part of the content, escaped, or the target of a link.
        difference: How it differs from the state that the program saw before the crash.  Empty if it does not.
        damage: The first part of that difference, such as `cut short`.
        is_short_text: Whether `preview` is all of the content, and that is text.
    """

    path: str
    kind: str
    size: int | None
    preview: str
    written_size: int | None
    difference: str
    damage: str = ""
    is_short_text: bool = False


class CrashSite(msgspec.Struct, frozen=True):
    """One crash of one host, at `time` in virtual seconds.

    Attributes:
        before: The call that the crash prevented, if it was injected at a disk operation.
        after: The host's last call that changed or synced the disk.
        lost: The first calls that a power loss undid, wholly or in part.  `more_lost` counts the others.
        files: The most relevant paths.  `more_files` counts the others.
        was_idle: Whether the host had sent or reported something since the call `after`.
    """

    host: str
    kind: str
    time: float
    before: DiskCall | None
    after: DiskCall | None
    lost: tuple[DiskCall, ...]
    more_lost: int
    files: tuple[CrashedFile, ...]
    more_files: int
    was_idle: bool = False


class Suggestion(msgspec.Struct, frozen=True):
    """A cause that further runs have confirmed.  `source` is the line of the call that was not safe.

    `fix` is a change with whose effect on the disk the run passes.  If no run has shown one, it is "", and `fact` says what a run did show.
    """

    kind: Literal["fsync-before-rename", "fsync-directory", "fsync-file", "fsync-in-recovery", "in-place", "torn-append"]
    host: str
    path: str
    source: SourceLine | None
    problem: str
    fix: str
    fact: str = ""


class CrashReport(msgspec.Struct, frozen=True):
    """The last crashes of a failing run that concern a disk.  `note` says why something was not examined."""

    crashes: tuple[CrashSite, ...] = ()
    more_crashes: int = 0
    suggestions: tuple[Suggestion, ...] = ()
    note: str = ""


def place_text(source: SourceLine | None) -> str:
    """Return ` at store.py:12 in save` with its leading space, or an empty string if the line is not known."""
    if source is None:
        return ""
    caller = f" (called from {source.caller.file}:{source.caller.line})" if source.caller else ""
    function = "" if source.function.startswith("<") else f" in {source.function}"
    return f" at {source.file}:{source.line}{function}{caller}"


def crash_report_lines(report: CrashReport | None) -> list[str]:
    """Return the lines of a report, with the suggestions last."""
    if report is None:
        return []
    lines = [f"Crashes that are not shown here: {report.more_crashes:,}."] if report.more_crashes else []
    for crash in report.crashes:
        lines += _site_lines(crash)
    return [clean(line, 600) for line in (*lines, *suggestion_lines(report), report.note) if line]


def suggestion_lines(report: CrashReport) -> list[str]:
    """Return each confirmed cause and its fix."""
    lines = []
    several = len({each.host for each in report.crashes} | {each.host for each in report.suggestions}) > 1
    for each in report.suggestions:
        lines += [
            f"Cause{f' on {each.host}' if several else ''}: {each.problem}.",
            f"    Fix: {each.fix}." if each.fix else f"    {each.fact}.",
        ]
    return [clean(line, 600) for line in lines]


def describe_damage(crash: CrashSite) -> list[str]:
    """Return the phrases of a timeline about a crash: the call at which it struck, the calls that it undid, and another file."""
    phrases = [] if crash.before is None else [f"dies before {_call_text(crash.before)}"]
    if crash.lost and crash.before is None and crash.after is not None and crash.after not in crash.lost and not crash.was_idle:
        phrases.append(f"dies after {_call_text(crash.after)}")
    if crash.lost:
        more = f" and {format_count(crash.more_lost, 'more call')}" if crash.more_lost else ""
        phrases.append(f"loses {', '.join(dict.fromkeys(map(_call_text, crash.lost)))}{more}")
    for file in crash.files[:1]:
        if any(call.path == file.path for call in crash.lost):
            continue
        if file.difference:
            phrases.append(f"is left with {file.path}, {_size_text(file)} ({file.damage})")
        elif not crash.lost and file.is_short_text:  # such as a lock
            phrases.append(f"is left with {file.path}, {_size_text(file)} {file.preview}".rstrip())
    return [clean(phrase, 600) for phrase in phrases]


def _site_lines(crash: CrashSite) -> list[str]:
    heading = f"{'Kill' if crash.kind == 'kill' else 'Power loss'} of {crash.host}"
    if crash.before is not None:
        heading += f" before {_call_text(crash.before)}"
    elif crash.after is not None:
        heading += f" after {_call_text(crash.after)}"
    lines = [f"{heading}.", *(f"    lost: {_call_text(call)}" for call in crash.lost)]
    lines += [f"    lost: {format_count(crash.more_lost, 'more call')}"] if crash.more_lost else []
    lines.append("Files after the crash:" if crash.files else "Files after the crash: none.")
    rows = [(clean(file.path, 80), _size_text(file), file) for file in crash.files]
    paths, sizes = max((len(row[0]) for row in rows), default=0), max((len(row[1]) for row in rows), default=0)
    for path, size, file in rows:
        cells = path.ljust(paths), size.ljust(sizes), file.preview, f"({file.difference})" if file.difference else ""
        lines.append(f"    {'  '.join(filter(None, cells))}".rstrip())
    return lines + ([f"    and {crash.more_files:,} more"] if crash.more_files else [])


def _call_text(call: DiskCall) -> str:
    place = place_text(call.source)
    if call.call == "sync":
        return f"sync{place}"
    path = "the working directory" if call.path in ("", ".") else clean(call.path, 400)
    return f"{call.call} of {path}{place}"


def _size_text(file: CrashedFile) -> str:
    return file.kind if file.size is None else format_count(file.size, "byte")
