"""Find a file whose half-done update explains a failure: it was rewritten in place, or an append was torn.

The update must have been cut short, by the crash itself or by lost data.  The run must pass with the content from before the update.  If
the program had finished writing, the run must also pass with the content that it wrote.
"""

from collections.abc import Iterator, Sequence

from ...report.failures.crash_report import Suggestion, place_text
from ...sim.disk import Content, Node, put
from .observer import WRITES, Edit, ObservedCrash, ObservedDiskOperation
from .trials import CrashTrials

__all__ = ["partial_updates"]

STARTS = 4
"""How many of a file's last operations are tried as the start of its update."""


def partial_updates(crash: ObservedCrash, trials: CrashTrials) -> Iterator[tuple[Suggestion, Node | None]]:
    """Find a file that the crash left partly updated.  Yield the first suggestion that a rerun confirms, with that file."""
    written = {entry.node: entry.content for entry in crash.written.values()}
    left = {entry.node: (path, entry.content) for path, entry in crash.left.items()}
    changes = [operation for operation in crash.operations if operation.name in (*WRITES, "create")]
    for node in dict.fromkeys(operation.node for operation in reversed(changes)):
        if node is None or node not in written or node not in left:
            continue
        (path, content), own = left[node], [operation for operation in changes if operation.node is node]
        unfinished = _is_unfinished(crash, own[-1], written[node])
        if not unfinished and content == written[node]:
            continue
        if own[-1].by_sqlite and path.endswith(("-wal", "-journal")) and content == written[node]:
            continue  # SQLite recovers from an unfinished append.  Undoing it here would also undo the commit before it
        if any(each.name in ("rename", "link") and each.node is node and each.index > own[-1].index for each in crash.operations):
            continue  # it was complete before it got its name
        for update, earlier in _earlier_contents(crash, own, written[node]):
            if earlier == content:
                break
            if trials.passes({crash.number: Edit(file=update[0].boundary, content=earlier)}):
                if unfinished or trials.passes({crash.number: Edit(file=update[0].boundary, content=written[node])}):
                    yield _make_suggestion(crash, path, update, content), node
                    return
                break


def _is_unfinished(crash: ObservedCrash, last: ObservedDiskOperation, content: Content) -> bool:
    """Return True if the program was about to write more to the file of its operation `last`."""
    if last.incarnation != crash.incarnation:
        return False
    upcoming = crash.interrupted
    writes_more = False
    if upcoming is not None and upcoming.node is last.node:
        writes_more = upcoming.name in WRITES and upcoming.call.call != "open(O_TRUNC)"
    if not content:
        return writes_more or last.node in crash.writing or last.call.call == "truncate"
    if not writes_more:
        return False
    later = [each for each in crash.operations if each.index > last.index]
    return not any(each.name == "fsync" and each.node is last.node for each in later)


def _earlier_contents(
    crash: ObservedCrash, own: Sequence[ObservedDiskOperation], written: Content
) -> Iterator[tuple[Sequence[ObservedDiskOperation], Content | None]]:
    """Yield possible updates of a file, the shortest first, each with the content before it.  None means that there was no file."""
    stops = [each.position for each in crash.outputs]
    stops += [each.index for each in crash.operations if each.name == "fsync" and each.node is own[0].node]
    last_stop = max((stop for stop in stops if stop < own[-1].index), default=0)
    first = next(place for place, operation in enumerate(own) if operation.index > last_stop)
    # After a truncation or a creation, the content before a later write is half-done too.
    emptied = [
        place
        for place, operation in enumerate(own)
        if operation.name == "create" or (operation.name == "truncate" and not operation.offset)
    ]
    if emptied and (emptied[-1] >= first or not own[first].length) and own[-1].name != "append":
        starts = {emptied[-1]}
    else:
        starts = {first, *range(max(first, len(own) - STARTS), len(own)), *emptied[-1:]}
    content = written.copy()
    for place in range(len(own) - 1, min(starts) - 1, -1):
        operation = own[place]
        if operation.replaced is None:
            return
        content = put(content, operation.offset, operation.replaced)
        content = put(content, operation.length, None)
        if place in starts:
            yield own[place:], None if operation.creates else content.copy()


def _make_suggestion(crash: ObservedCrash, path: str, update: Sequence[ObservedDiskOperation], left: Content) -> Suggestion:
    first = update[0]
    upcoming = (
        [crash.interrupted] if crash.interrupted and crash.interrupted.node is first.node and crash.interrupted.name in WRITES else []
    )
    writes = [operation for operation in (*update, *upcoming) if operation.name != "create"]
    if writes and all(each.name == "append" or (each.name == "write" and each.offset >= each.length and first.length) for each in writes):
        source = writes[0].call.source
        tail = bytes(left[first.length :])
        remains = "a torn record" if any(tail) or not tail else "zeros in place of the record"
        problem = f"the append to {path}{place_text(source)} is not atomic, and the crash left {remains if left else 'an empty file'}"
        # No run can show why the recovery accepts that record.  It may lack a checksum, or take zeros for a valid one.
        return Suggestion("torn-append", crash.host, path, source, problem, "", f"The run passes if {path} does not have that record")
    how = "created under its final name" if first.creates else "truncated in place" if first.name == "truncate" else "overwritten in place"
    problem = f"{path} is {how}{place_text(first.call.source)}, and the crash left it {'half-written' if left else 'empty'}"
    renamed = [each.call.paths[0] for each in crash.operations if each.name == "rename"]
    if path in renamed:  # it already is such a temporary file
        return Suggestion("in-place", crash.host, path, first.call.source, problem, "", f"The run passes if {path} is as it was before")
    if first.creates and not writes:  # it may be meant to stay empty, as a lock file is
        return Suggestion("in-place", crash.host, path, first.call.source, problem, "", f"The run passes if {path} does not exist")
    fix = f"write a temporary file, fsync it, rename it to {path}, and fsync the directory"
    return Suggestion("in-place", crash.host, path, first.call.source, problem, fix)
