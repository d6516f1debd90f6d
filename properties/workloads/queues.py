"""Jepsen's `total-queue` checker: every enqueued element must be dequeued once the queue is drained.

Order is not checked.  Use `FifoQueue` for that.  A forward pass counts each element's dequeues against its enqueues that had begun and did
not fail.  A backward pass matches each acknowledged enqueue with its own dequeue that completed after the enqueue began.

An `info` enqueue may or may not deliver its element.  An `info` dequeue may have taken any one element, and an `info` drain may have taken
all of them.  Jepsen ignores such dequeues and rejects such drains.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from ..history import FAIL, Operation, Value, render
from ..verdict import Verdict
from .findings import MAX_DESCRIBED, Findings, count_noun, describe_completion, describe_invocation
from .shapes import result_elements
from .workload import NO_FINAL_READ, Workload

__all__ = ["TotalQueue"]


@dataclass(frozen=True)
class TotalQueue(Workload):
    """Every acknowledged element is dequeued: `enqueue(x)`, `dequeue() -> x` (None if empty) and `drain() -> (x, ...)`.

    Every dequeued element must come from an earlier enqueue that did not fail.  The checker assumes that the queue is drained at the end.
    The verdict is `unknown` if dequeues of unknown outcome could account for the missing elements.

    Evidence kinds: `unexpected` (never enqueued), `aborted-read` (the enqueue failed), `duplicate`, `lost`.  Cost: linear after sorting.

    Args:
        exactly_once: Reject duplicate deliveries.  By default they are only counted, as in Jepsen.
    """

    exactly_once: bool = False
    judges_final_state: ClassVar[frozenset[str]] = frozenset({"lost"})

    functions: ClassVar[frozenset[str]] = frozenset({"enqueue", "dequeue", "drain"})
    revealing: ClassVar[tuple[str, ...]] = ("dequeue", "drain")
    lasting: ClassVar[frozenset[str]] = frozenset({"unexpected", "aborted-read", "duplicate"})

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        findings = Findings(self.name, "unexpected", "aborted-read", "duplicate", "lost")
        takes = [one for one in operations if one.function != "enqueue" and one.ok]
        takes.sort(key=lambda one: one.completed or 0)
        repeated = self._kp_check_dequeues(operations, takes, findings)
        missing = self._kp_unmatched_enqueues(operations, takes)
        pending = [one for one in operations if one.pending and one.function != "enqueue"]
        excuse = "" if not pending else _explain_missing(len(missing), pending)
        if not excuse and self._kp_lacks_final_read(operations):
            excuse = NO_FINAL_READ
        if missing and not excuse:
            drained = any(one.function == "drain" or one.result is None for one in takes)
            drained = drained or any(map(_found_empty, operations))
            doubt = "" if drained else " (nothing here shows that the queue was ever empty; it is taken to have been drained)"
            for enqueue in missing:
                findings.record_violation(
                    "lost", partial(self._kp_describe_loss, enqueue, operations, takes, doubt), enqueue, items=[enqueue.argument]
                )
        if findings:
            return findings.verdict()
        if missing:
            return self._kp_unknown_verdict(
                f"{count_noun(len(missing), 'acknowledged element')} never came out, and {excuse}: {_list_missing(missing)}"
            )
        if not any(one.function == "enqueue" for one in operations):
            return self._kp_valid_verdict("nothing was enqueued, and nothing came out")
        if not any(one.ok and (one.function == "enqueue" or self._kp_dequeued_elements(one)) for one in operations):
            return self._kp_untested_verdict("no enqueue was acknowledged, and nothing came out")
        again = f", {count_noun(repeated, 'element')} more than once, which is allowed without exactly_once" if repeated else ""
        return self._kp_valid_verdict(f"every acknowledged element came out{again}")

    def _kp_lacks_final_read(self, operations: Iterable[Operation]) -> bool:
        # Clients report an empty queue as a failed dequeue, in any words.
        takes = self._kp_list_recovery_reads(operations)
        if any(take.function == "dequeue" and take.outcome is FAIL for take in takes):
            return False
        return super()._kp_lacks_final_read(takes) and not any(map(_found_empty, takes))

    def _kp_check_dequeues(self, operations: Sequence[Operation], takes: Sequence[Operation], findings: Findings) -> int:
        """Record invalid dequeues.  Return the number of duplicated elements if duplicates are allowed."""
        put: Counter[Value] = Counter()
        taken: Counter[Value] = Counter()
        enqueues = (one for one in operations if one.function == "enqueue")
        failed: dict[Value, Operation] = {}
        repeated: dict[Value, None] = {}
        following = next(enqueues, None)
        for take in takes:
            while following is not None and following.invoked < (take.completed or 0):
                if following.outcome is FAIL:
                    failed[following.argument] = following
                else:
                    put[following.argument] += 1
                following = next(enqueues, None)
            for value in self._kp_dequeued_elements(take):
                taken[value] += 1
                if taken[value] <= put[value]:
                    continue
                if put[value] == 0:
                    self._kp_record_unexpected(value, take, failed.get(value), findings)
                elif self.exactly_once:
                    before = self._kp_operations_on_value(value, operations, takes, take) if findings.wants_example("duplicate") else ()
                    self._kp_record_duplicate(value, before, take, taken[value], findings)
                else:
                    repeated[value] = None
        return len(repeated)

    def _kp_unmatched_enqueues(self, operations: Sequence[Operation], takes: Sequence[Operation]) -> list[Operation]:
        """Return the acknowledged enqueues that cannot be matched with a dequeue that completed after they began."""
        missing: list[Operation] = []
        out: Counter[Value] = Counter()
        at = len(takes)
        for enqueue in reversed(operations):
            if enqueue.function != "enqueue" or not enqueue.ok:
                continue
            while at and (takes[at - 1].completed or 0) > enqueue.invoked:
                at -= 1
                out.update(self._kp_dequeued_elements(takes[at]))
            if out[enqueue.argument]:
                out[enqueue.argument] -= 1
            else:
                missing.append(enqueue)
        return missing[::-1]

    def _kp_dequeued_elements(self, operation: Operation) -> tuple[Value, ...]:
        if operation.function == "drain":
            return result_elements(self.name, operation)
        return () if operation.result is None else (operation.result,)

    @staticmethod
    def _kp_record_unexpected(value: Value, dequeue: Operation, failed: Operation | None, findings: Findings) -> None:
        if failed is not None:
            findings.record_violation(
                "aborted-read",
                lambda: (
                    f"element {render(value)} came out with {describe_completion(dequeue)}, but "
                    f"{describe_completion(failed)} did not put it in"
                ),
                failed,
                dequeue,
                items=[value],
            )
        else:
            findings.record_violation(
                "unexpected",
                lambda: f"element {render(value)} came out with {describe_completion(dequeue)}, but had not been enqueued by then",
                dequeue,
                items=[value],
            )

    def _kp_operations_on_value(
        self, value: Value, operations: Sequence[Operation], takes: Sequence[Operation], last: Operation
    ) -> list[Operation]:
        """Return the enqueues and earlier dequeues of `value`, up to the dequeue `last`."""
        enqueues = (one for one in operations if one.function == "enqueue" and one.invoked < (last.completed or 0))
        put = [one for one in enqueues if one.argument == value and one.outcome is not FAIL]
        return [*put, *(take for take in takes[: takes.index(last)] if value in self._kp_dequeued_elements(take))]

    @staticmethod
    def _kp_record_duplicate(value: Value, before: Sequence[Operation], dequeue: Operation, taken: int, findings: Findings) -> None:
        put = [one for one in before if one.function == "enqueue"]
        most = "at most " if any(one.pending for one in put) else ""
        findings.record_violation(
            "duplicate",
            lambda: (
                f"element {render(value)} came out {count_noun(taken, 'time')}, last with {describe_completion(dequeue)}, "
                f"and had been put in {most}{count_noun(len(put), 'time')} by then"
            ),
            *before,
            dequeue,
            items=[value],
        )

    def _kp_describe_loss(self, enqueue: Operation, operations: Sequence[Operation], takes: Sequence[Operation], doubt: str) -> str:
        """Describe a lost element, counting only enqueues and dequeues since `enqueue` began."""
        value, since = enqueue.argument, enqueue.invoked
        put = sum(one.function == "enqueue" and one.ok and one.argument == value and one.invoked >= since for one in operations)
        came = [take.completed or 0 for take in takes for element in self._kp_dequeued_elements(take) if element == value]
        after = sum(end > since for end in came)
        if not after:
            never = "did not come out after that" if came else "never came out"
            return f"element {render(value)} was put in by {describe_completion(enqueue)} and {never}{doubt}"
        times = f"was put in {count_noun(put, 'time')} and came out {count_noun(after, 'time')}"
        return f"from {describe_completion(enqueue)} on element {render(value)} {times}{doubt}"


def _found_empty(take: Operation) -> bool:
    return take.outcome is FAIL and "empty" in (take.error or "").lower()


def _explain_missing(missing: int, pending: Sequence[Operation]) -> str:
    """Return how the `pending` operations could account for `missing` elements, or "" if they cannot."""
    drain = next((one for one in pending if one.function == "drain"), None)
    if drain is not None:
        return f"{describe_invocation(drain)}, whose outcome is unknown, may have taken any number"
    if missing <= len(pending):
        return f"{count_noun(len(pending), 'dequeue')} whose outcome is unknown may have taken as many"
    return ""


def _list_missing(missing: Sequence[Operation]) -> str:
    """List the first few missing elements and their enqueues."""
    parts = [f"{render(one.argument)}, put in by {describe_completion(one)}" for one in missing[:MAX_DESCRIBED]]
    return "; ".join([*parts, *([f"and {len(missing) - MAX_DESCRIBED} more"] if len(missing) > MAX_DESCRIBED else [])])
