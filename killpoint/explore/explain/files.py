"""Compare the files of a disk before and after a crash."""

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ...report.failures.crash_report import CrashedFile
from ...report.formatting import format_count
from ...sim.disk import SECTOR, Content, Directory, DiskImage, Inode, Node, Symlink, compare_chunks, walk

__all__ = ["PathSnapshot", "compare", "snapshot"]

PREVIEW = 32
"""The most bytes in a preview."""

_TEXT = re.compile(rb"[ -~\t\n\r]*")


class PathSnapshot(NamedTuple):
    """A copy of the state of one path.  The content of a symbolic link is its target."""

    node: Node
    kind: str
    content: Content
    mode: int


def snapshot(disk: DiskImage) -> dict[str, PathSnapshot]:
    """Copy the files, links and directories that the program has made.  Cost: linear in the size of the disk."""
    entries = {}
    for path, node in walk(disk.root):
        if isinstance(node, Inode):
            entries[path] = PathSnapshot(node, "file", node.data.copy(), node.mode)
        elif isinstance(node, Symlink):
            entries[path] = PathSnapshot(node, "symlink", bytearray(node.target, "utf-8", "backslashreplace"), node.mode)
        elif isinstance(node, Directory) and node.explicit:
            entries[path] = PathSnapshot(node, "directory", bytearray(), node.mode)
    return entries


def compare(
    written: Mapping[str, PathSnapshot], left: Mapping[str, PathSnapshot], first: Sequence[Node], recent: Sequence[Node]
) -> list[CrashedFile]:
    """Compare the files before a crash (`written`) and after it (`left`), and describe each path.

    The paths of the `first` nodes come first, then the paths that differ, then the rest in the order of `recent`.
    """
    ranks = {node: rank for rank, node in enumerate(dict.fromkeys(recent))}
    parents = {path.rpartition("/")[0] for path in left}
    rows = []
    for path in {**written, **left}:
        old, new = written.get(path), left.get(path)
        nodes = [entry.node for entry in (old, new) if entry is not None]
        state = _describe(path, old, new)
        is_source_folder = any(isinstance(node, Directory) and node.holds_code for node in nodes)
        is_project_link = any(isinstance(node, Symlink) and node.permanent for node in nodes)
        if state.difference or not (path in parents or is_source_folder or is_project_link):
            rank = min(ranks.get(node, len(ranks)) for node in nodes)
            rows.append(((not any(node in first for node in nodes), not state.difference, rank, new is None, path), state))
    return [state for _, state in sorted(rows, key=lambda row: row[0])]


def _describe(path: str, old: PathSnapshot | None, new: PathSnapshot | None) -> CrashedFile:
    written = len(old.content) if old is not None and old.kind == "file" else None
    if new is None:
        assert old is not None
        difference = f"the program had {_summarize(old)}"
        return CrashedFile(path, "missing", None, "", written, difference, difference)
    start, differences = 0, []
    if old is None:
        differences.append("the program had removed or renamed it")
    elif old.node is not new.node:
        differences += [f"an earlier {new.kind} of this name", f"the program had {_summarize(old)}"]
    else:
        if old.content != new.content:
            start = _common_length(old.content, new.content)
            differences += [_describe_damage(old.content, new.content, start), f"the program had {_summarize(old, start)}"]
        if old.mode != new.mode:
            differences.append(f"mode {new.mode:o} instead of {old.mode:o}")
    size = len(new.content) if new.kind == "file" else None
    is_short_text = len(new.content) <= PREVIEW and _TEXT.fullmatch(bytes(new.content[:PREVIEW])) is not None
    damage = differences[0] if differences else ""
    return CrashedFile(path, new.kind, size, _preview(new.content, start), written, "; ".join(differences), damage, is_short_text)


def _describe_damage(written: Content, left: Content, start: int) -> str:
    if start == len(left):
        return "cut short" if left else "empty"
    if start == len(written):
        return "too long"
    return f"{'differs' if any(left[start : (start // SECTOR + 1) * SECTOR]) else 'zeros'} from byte {start:,}"


def _summarize(entry: PathSnapshot, start: int = 0) -> str:
    if entry.kind != "file":
        return f"a {entry.kind}"
    return f"{format_count(len(entry.content), 'byte')} {_preview(entry.content, start)}".rstrip()


def _preview(content: Content, near: int) -> str:
    """Quote a few bytes around the offset `near`, escaped as in a bytes literal."""
    start = 0 if near < PREVIEW * 3 // 4 else near - PREVIEW // 4
    part = bytes(content[start : start + PREVIEW])
    while len(repr(part)) > PREVIEW * 2:
        part = part[:-1]
    return f"{'...' if start else ''}{repr(part)[1:]}{'...' if start + len(part) < len(content) else ''}" if content else ""


def _common_length(one: Content, other: Content) -> int:
    for offset, first, second in compare_chunks(one, other):
        return offset + next(place for place in range(len(first)) if first[place] != second[place])
    return min(len(one), len(other))
