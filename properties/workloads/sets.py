"""Sets that only grow, as Jepsen tests them: `set`, with one read in the end, and `set-full`, with reads all along.

Both are `add(x)` and `read() -> (x, ...)`.  As specifications they are `GrowSet`, and whether that is linearizable is another
question: a set may be eventually consistent, and here it is asked for lost elements, not for order.

`SetFull` follows each element through time.  It is **known** once its add is acknowledged or a read that shows it has ended,
whichever is first.  A read that begins later and misses it is **stale**, if a read that began later still shows it; if none
does, the element is **lost**.  If no read shows it, and none began after it was known, it was **never read**, which is nobody's
fault.  An element with an unknown add may show or not, and becomes known once it shows.

A read that holds an element twice is a violation too.  Jepsen's check for that has been dead code since 2019, as it asks
whether a frequency is below one, which none is.

Cost: linear in what was read, besides sorting.  Most elements are in every read from some read on, and all that begin with the same one
share what there is to know of them.  Any other element is looked up in the reads that hold it, and the latest read that misses it is
found by walking back over those, so no read is compared with the elements that it misses.  People are told of the first read
that misses what is gone, since that is where to look for the cause; the last one says only that it never came back.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar, NamedTuple

from ..history import FAIL, Operation, Value, render
from ..linearizability.specialized.result import NEVER
from ..verdict import Verdict
from .findings import Findings, counted, ended
from .losses import Loss, first_without, note_lost
from .shapes import collection
from .workload import Workload

__all__ = ["SetFinal", "SetFull"]

ADDS = ("add", "broadcast")
"""What adds an element; Maelstrom calls it a broadcast where every node is to have it in the end."""


REMOVES = frozenset({"clear", "del", "delete", "discard", "pop", "rem", "remove"})
"""What a set that only grows does not know."""


class _Adds:
    """The adds of a history by element: when the first began that did not fail, the first acknowledged one, a failed one."""

    def __init__(self, operations: Sequence[Operation]) -> None:
        self.began: dict[Value, int] = {}
        self.acknowledged: dict[Value, Operation] = {}
        self.failed: dict[Value, Operation] = {}
        for one in operations:
            if one.function not in ADDS:
                continue
            element, completed = one.argument, one.completed
            if one.outcome is FAIL:
                self.failed.setdefault(element, one)
                continue
            self.began.setdefault(element, one.invoked)
            if completed is not None:
                earlier = self.acknowledged.setdefault(element, one)
                if completed < (earlier.completed or 0):
                    self.acknowledged[element] = one

    def judge(self, read: Operation, element: Value, findings: Findings) -> None:
        """Note an element that this read cannot have seen."""
        assert read.completed is not None
        if self.began.get(element, NEVER) < read.completed:
            return
        failed = self.failed.get(element)
        if failed is not None:
            findings.note(
                "aborted-read",
                lambda: f"element {render(element)} is in {ended(read)}, but {ended(failed)} did not add it",
                failed,
                read,
            )
        else:
            when = "only added later" if element in self.began else "never added"
            findings.note("unexpected", lambda: f"element {render(element)} is in {ended(read)} and was {when}", read)


def _note_repeated(read: Operation, elements: Sequence[Value], findings: Findings) -> None:
    """Note each element that a read holds more than once."""
    for element, times in Counter(elements).items():
        if times > 1:
            findings.note("duplicate", partial("element {} is {} times in {}".format, render(element), times, ended(read)), read)


@dataclass(frozen=True)
class SetFinal(Workload):
    """Elements are added, and a read in the end shows what is there: `add(x)`, `read() -> (x, ...)`; Jepsen's `set`.

    Formula: the read that ended last holds every element whose add was acknowledged before that read began, and none that was not
    added before it ended by an add that did not fail, and none twice.  Without a read the verdict is `unknown`.  Cost: linear.

    The evidence's kind is `lost`, `unexpected`, `aborted-read` or `duplicate`.
    """

    functions: ClassVar[frozenset[str]] = frozenset({*ADDS, "read"})
    unfit: ClassVar[frozenset[str]] = REMOVES

    def _judged(self, operations: Sequence[Operation]) -> Verdict:
        reads = [one for one in operations if one.function == "read" and one.ok]
        if not reads:
            return self._unknown("the set was never read, so nothing can be said of what is in it")
        final = max(reads, key=lambda one: one.completed or 0)
        assert final.completed is not None
        shown = collection(self.name, final)
        there = set(shown)
        findings = Findings(self.name, "lost", "unexpected", "aborted-read", "duplicate")
        adds = _Adds(operations)
        late = 0
        for element, add in adds.acknowledged.items():
            if element in there:
                continue
            if (add.completed or 0) > final.invoked:
                late += 1
                continue
            note_lost(element, add, reads, final, partial(collection, self.name), findings)
        if len(there) < len(shown):
            _note_repeated(final, shown, findings)
        for element in dict.fromkeys(shown):
            adds.judge(final, element, findings)
        if findings:
            return findings.verdict()
        besides = f"; {counted(late, 'add')} ended only after the final read had begun" if late else ""
        return self._valid(f"the final read holds all {counted(len(adds.acknowledged) - late, 'acknowledged element')}{besides}")


@dataclass(frozen=True)
class SetFull(Workload):
    """Elements are added and stay, as reads all along show: `add(x)`, `read() -> (x, ...)`; Jepsen's `set-full`.

    Formula: of the reads that show an element or that began after it was known, the one that began last shows it; with
    `linearizable`, all that began after it was known do.  No read shows an element twice, or one that nobody had begun to add by
    then, or whose add failed.  If no element was read after it was known, the verdict is `unknown`.  Cost: see the module.

    The evidence's kind is `lost`, `duplicate`, `unexpected`, `aborted-read`, or `stale` where that is not allowed.
    """

    linearizable: bool = False

    functions: ClassVar[frozenset[str]] = frozenset({*ADDS, "read"})
    unfit: ClassVar[frozenset[str]] = REMOVES
    lasting: ClassVar[frozenset[str]] = frozenset({"duplicate", "unexpected", "aborted-read", "stale"})

    def _judged(self, operations: Sequence[Operation]) -> Verdict:
        findings = Findings(self.name, "lost", "duplicate", "unexpected", "aborted-read", "stale")
        reads = [one for one in operations if one.function == "read" and one.ok]
        if not reads:
            return self._unknown("the set was never read, so nothing can be said of what is in it")
        adds = _Adds(operations)
        shown = self._shown(reads, adds, findings)
        unseen = _Sightings((), NEVER, len(reads) - 1)
        begins = [one.invoked for one in reads]
        stable = stale = unread = 0
        for element in adds.began:
            seen, known, missing = shown.get(element, unseen)
            add = adds.acknowledged.get(element)
            if add is not None and add.completed is not None and add.completed < known:
                known = add.completed
            first = bisect_right(begins, known)
            if missing < first:
                missing = -1  # what began before the element was known may miss it
            last = seen[-1] if seen else -1
            if missing > last:
                story = Loss(element, add, reads, seen, max(first, last + 1))
                findings.note("lost", story.lost, *story.operations())
            elif last > missing:
                stable += 1
                if missing >= 0:
                    stale += 1
                    if self.linearizable:
                        story = Loss(element, add, reads, seen, first_without(seen, first))
                        findings.note("stale", story.stale, *story.operations())
            else:
                unread += 1
        if findings:
            return findings.verdict()
        never = f"{counted(unread, 'element')} never read after being known" if unread else ""
        if not stable:
            return self._unknown(f"no element was read after it was known to be there{f': {never}' if never else ''}")
        notes = [f"{counted(stale, 'element')} missing from a read for a while, which is allowed"] if stale else []
        notes += [never] if never else []
        return self._valid(f"{counted(stable, 'element')} stayed once known{''.join(f'; {note}' for note in notes)}")

    def _shown(self, reads: Sequence[Operation], adds: _Adds, findings: Findings) -> Mapping[Value, _Sightings]:
        """The reads that show each element; notes what none can have shown."""
        collections = [collection(self.name, read) for read in reads]
        times: Counter[Value] = Counter()
        for read, elements in zip(reads, collections, strict=True):
            distinct = dict.fromkeys(elements)
            if len(distinct) < len(elements):
                _note_repeated(read, elements, findings)
            times.update(distinct.keys())
        shown: dict[Value, _Sightings] = {}
        known = NEVER
        for number in reversed(range(len(reads))):
            known = min(known, reads[number].completed or NEVER)
            shown.update(dict.fromkeys(collections[number], _Sightings(range(number, len(reads)), known, number - 1)))
        began = adds.began
        others = [one for one, seen in shown.items() if times[one] < len(seen.reads) or began.get(one, NEVER) >= seen.known]
        if others:
            odd: dict[Value, list[int]] = {element: [] for element in others}
            _look_up(odd, reads, collections, adds, findings)
            shown.update((element, _sightings(seen, reads)) for element, seen in odd.items())
        return shown


class _Sightings(NamedTuple):
    """The reads that show an element, by number in the order of their beginnings.

    `known` is when the first of them ended, and `missing` the latest read that is not among them, -1 if all are.
    """

    reads: Sequence[int]
    known: int
    missing: int


def _look_up(
    elements: Mapping[Value, list[int]],
    reads: Sequence[Operation],
    collections: Sequence[Sequence[Value]],
    adds: _Adds,
    findings: Findings,
) -> None:
    """Give each of these elements the reads that show it and can; notes those that cannot."""
    for number, read in enumerate(reads):
        assert read.completed is not None
        for element in dict.fromkeys(collections[number]):
            seen = elements.get(element)
            if seen is None:
                continue
            if adds.began.get(element, NEVER) < read.completed:
                seen.append(number)
            else:
                adds.judge(read, element, findings)


def _sightings(seen: Sequence[int], reads: Sequence[Operation]) -> _Sightings:
    missing = len(reads) - 1
    for number in reversed(seen):
        if number != missing:
            break
        missing -= 1
    return _Sightings(seen, min((reads[number].completed or NEVER for number in seen), default=NEVER), missing)
