"""Jepsen's checkers for grow-only sets: `set`, with one final read, and `set-full`, with reads throughout.

Both use `add(x)` and `read() -> (x, ...)`.  They look for lost elements, so an eventually consistent set can pass.  To check
linearizability, use the `GrowSet` specification.

`SetFull` tracks each element over time.  An element is *known* once its add is acknowledged or a read that contains it completes.  If a
later read misses it, the element is *stale* if a still later read contains it, and *lost* otherwise.  It is *never read* if no read
contains it and none began after it was known, which is not a violation.  A read that contains an element twice is a violation.

Cost: linear in the size of the reads, plus sorting.  Most elements appear in every read from some point on, and those that first appear in
the same read share one record.  Other elements are looked up only in the reads that contain them.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar, NamedTuple

from ..history import FAIL, Operation, Value, render
from ..linearizability.specialized.result import NEVER
from ..verdict import Verdict
from .findings import Findings, count_noun, describe_completion
from .losses import ElementLoss, first_without, note_lost
from .shapes import result_elements
from .workload import NO_FINAL_READ, Workload

__all__ = ["SetFinal", "SetFull"]

ADDS = ("add", "broadcast")
"""The functions that add an element.  `broadcast` is the name in Maelstrom's broadcast workload."""


REMOVES = frozenset({"clear", "del", "delete", "discard", "pop", "rem", "remove"})
"""Functions that remove elements, which a grow-only set does not support."""


class _AddIndex:
    """An index of adds by element: the first invocation that did not fail, the first acknowledged add, and a failed add."""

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

    def check_element_was_added(self, read: Operation, element: Value, findings: Findings) -> None:
        """Record a violation if `read` contains `element` although no add of it could have taken effect yet."""
        assert read.completed is not None
        if self.began.get(element, NEVER) < read.completed:
            return
        failed = self.failed.get(element)
        if failed is not None:
            findings.record_violation(
                "aborted-read",
                lambda: f"element {render(element)} is in {describe_completion(read)}, but {describe_completion(failed)} did not add it",
                failed,
                read,
                items=[element],
            )
        else:
            when = "only added later" if element in self.began else "never added"
            findings.record_violation(
                "unexpected", lambda: f"element {render(element)} is in {describe_completion(read)} and was {when}", read, items=[element]
            )


def _record_repeated_elements(read: Operation, elements: Sequence[Value], findings: Findings) -> None:
    """Record each element that a read contains more than once."""
    for element, times in Counter(elements).items():
        if times > 1:
            findings.record_violation(
                "duplicate",
                partial("element {} is {} times in {}".format, render(element), times, describe_completion(read)),
                read,
                items=[element],
            )


def _record_impossible_elements(read: Operation, elements: Sequence[Value], adds: _AddIndex, findings: Findings) -> None:
    """Record each element of a read that is repeated, or that no add explains."""
    distinct = dict.fromkeys(elements)
    if len(distinct) < len(elements):
        _record_repeated_elements(read, elements, findings)
    for element in distinct:
        adds.check_element_was_added(read, element, findings)


@dataclass(frozen=True)
class SetFinal(Workload):
    """The final read contains every acknowledged element: `add(x)`, `read() -> (x, ...)`.  This is Jepsen's `set`.

    The final read is the last to complete.  It must contain every element that was acknowledged before it began.  It must contain no
    duplicate, and no element whose add failed or had not begun.  Without a read the verdict is `unknown`.

    Evidence kinds: `lost`, `unexpected`, `aborted-read`, `duplicate`.  Cost: linear.
    """

    functions: ClassVar[frozenset[str]] = frozenset({*ADDS, "read"})
    revealing: ClassVar[tuple[str, ...]] = ("read",)
    unfit: ClassVar[frozenset[str]] = REMOVES
    judges_final_state: ClassVar[frozenset[str]] = frozenset({"lost"})

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        reads = [one for one in operations if one.function == "read" and one.ok]
        if not reads:
            return self._kp_unknown_verdict("the set was never read, so its contents are unknown")
        final = max(self._kp_list_recovery_reads(reads) or reads, key=lambda one: one.completed or 0)
        assert final.completed is not None
        shown = result_elements(self.name, final)
        there = set(shown)
        findings = Findings(self.name, "lost", "unexpected", "aborted-read", "duplicate")
        adds = _AddIndex(operations)
        is_unread = self._kp_lacks_final_read(operations)
        late = 0
        for element, add in adds.acknowledged.items():
            if element in there or is_unread:
                continue
            if (add.completed or 0) > final.invoked:
                late += 1
                continue
            note_lost(element, add, reads, final, partial(result_elements, self.name), findings)
        _record_impossible_elements(final, shown, adds, findings)
        last = max(reads, key=lambda one: one.completed or 0)
        if last is not final:  # it began under faults, which excuses only missing elements
            _record_impossible_elements(last, result_elements(self.name, last), adds, findings)
        if findings:
            return findings.verdict()
        if is_unread:
            return self._kp_unknown_verdict(NO_FINAL_READ)
        if adds.began and not there and late == len(adds.acknowledged):
            return self._kp_untested_verdict("no add was acknowledged before the final read began")
        besides = f"; {count_noun(late, 'add')} ended only after the final read had begun" if late else ""
        return self._kp_valid_verdict(
            f"the final read holds all {count_noun(len(adds.acknowledged) - late, 'acknowledged element')}{besides}"
        )


@dataclass(frozen=True)
class SetFull(Workload):
    """No element is lost from a set that is read throughout the run: `add(x)`, `read() -> (x, ...)`.  This is Jepsen's `set-full`.

    An element is known once its add is acknowledged or a read that contains it completes.  The last read to begin after that must contain
    it.  No read may contain a duplicate, or an element whose add failed or had not begun.  The verdict is `unknown` if no read shows any
    element.

    Evidence kinds: `lost`, `duplicate`, `unexpected`, `aborted-read`, `stale`.  Cost: linear in the size of the reads, plus sorting.

    Args:
        linearizable: Also reject stale reads, so every read that begins after an element is known must contain it.
    """

    linearizable: bool = False
    judges_final_state: ClassVar[frozenset[str]] = frozenset({"lost"})

    functions: ClassVar[frozenset[str]] = frozenset({*ADDS, "read"})
    revealing: ClassVar[tuple[str, ...]] = ("read",)
    unfit: ClassVar[frozenset[str]] = REMOVES
    lasting: ClassVar[frozenset[str]] = frozenset({"duplicate", "unexpected", "aborted-read", "stale"})

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        findings = Findings(self.name, "lost", "duplicate", "unexpected", "aborted-read", "stale")
        reads = [one for one in operations if one.function == "read" and one.ok]
        if not reads:
            return self._kp_unknown_verdict("the set was never read, so its contents are unknown")
        adds = _AddIndex(operations)
        is_unread = self._kp_lacks_final_read(operations)
        shown = self._kp_index_reads(reads, adds, findings)
        unseen = _ElementReads((), NEVER, len(reads) - 1)
        begins = [one.invoked for one in reads]
        stable = stale = unread = 0
        for element in adds.began:
            seen, known, missing = shown.get(element, unseen)
            add = adds.acknowledged.get(element)
            if add is not None and add.completed is not None and add.completed < known:
                known = add.completed
            first = bisect_right(begins, known)
            if missing < first:
                missing = -1  # a read that began before the element was known may miss it
            last = seen[-1] if seen else -1
            if missing > last:
                if is_unread and not self.linearizable:
                    continue
                loss = ElementLoss(element, add, reads, seen, max(first, last + 1))
                findings.record_violation("lost", loss.describe_lost, *loss.evidence_operations(), items=[loss.element])
            elif last > missing:
                stable += 1
                if missing >= 0:
                    stale += 1
                    if self.linearizable:
                        loss = ElementLoss(element, add, reads, seen, first_without(seen, first))
                        findings.record_violation("stale", loss.describe_stale, *loss.evidence_operations(), items=[loss.element])
            else:
                unread += 1
        if findings:
            return findings.verdict()
        if is_unread:
            return self._kp_unknown_verdict(NO_FINAL_READ)
        never = f"{count_noun(unread, 'element')} never read after being known" if unread else ""
        if not stable:
            return self._kp_unknown_verdict(f"no element was read after it was known to be there{f': {never}' if never else ''}")
        notes = [f"{count_noun(stale, 'element')} missing from a read for a while, which is allowed"] if stale else []
        notes += [never] if never else []
        return self._kp_valid_verdict(f"{count_noun(stable, 'element')} stayed once known{''.join(f'; {note}' for note in notes)}")

    def _kp_index_reads(self, reads: Sequence[Operation], adds: _AddIndex, findings: Findings) -> Mapping[Value, _ElementReads]:
        """Return the reads that contain each element, and record duplicate and impossible elements."""
        collections = [result_elements(self.name, read) for read in reads]
        times: Counter[Value] = Counter()
        for read, elements in zip(reads, collections, strict=True):
            distinct = dict.fromkeys(elements)
            if len(distinct) < len(elements):
                _record_repeated_elements(read, elements, findings)
            times.update(distinct.keys())
        shown: dict[Value, _ElementReads] = {}
        known = NEVER
        for number in reversed(range(len(reads))):
            known = min(known, reads[number].completed or NEVER)
            shown.update(dict.fromkeys(collections[number], _ElementReads(range(number, len(reads)), known, number - 1)))
        began = adds.began
        others = [one for one, seen in shown.items() if times[one] < len(seen.reads) or began.get(one, NEVER) >= seen.known]
        if others:
            odd: dict[Value, list[int]] = {element: [] for element in others}
            _match_reads_to_elements(odd, reads, collections, adds, findings)
            shown.update((element, _summarize_reads(seen, reads)) for element, seen in odd.items())
        return shown


class _ElementReads(NamedTuple):
    """The indices, in invocation order, of the reads that contain an element.

    `known` is the earliest completion among them.  `missing` is the last read without the element, or -1.
    """

    reads: Sequence[int]
    known: int
    missing: int


def _match_reads_to_elements(
    elements: Mapping[Value, list[int]],
    reads: Sequence[Operation],
    collections: Sequence[Sequence[Value]],
    adds: _AddIndex,
    findings: Findings,
) -> None:
    """Append to each entry of `elements` the reads that validly contain it, and record the invalid ones."""
    for number, read in enumerate(reads):
        assert read.completed is not None
        for element in dict.fromkeys(collections[number]):
            seen = elements.get(element)
            if seen is None:
                continue
            if adds.began.get(element, NEVER) < read.completed:
                seen.append(number)
            else:
                adds.check_element_was_added(read, element, findings)


def _summarize_reads(seen: Sequence[int], reads: Sequence[Operation]) -> _ElementReads:
    missing = len(reads) - 1
    for number in reversed(seen):
        if number != missing:
            break
        missing -= 1
    return _ElementReads(seen, min((reads[number].completed or NEVER for number in seen), default=NEVER), missing)
