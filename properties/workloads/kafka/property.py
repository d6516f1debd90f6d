"""Check Kafka-style partitioned logs, in which sends get offsets and consumers poll in offset order.

The offsets in all sends and polls define one order for each key.  The checker reports these anomalies:

====================== ==========================================================================
inconsistent-offsets   One offset has two values.
duplicate              A value has more offsets than sends.
aborted-read           A poll returns the message of a failed send (G1a).
unexpected             A poll returns a message that was not sent yet.
precommitted-read      A transaction polls its own send.
int-poll-skip          One operation skips a known message.
poll-skip              A process skips a known message between operations.
int-nonmonotonic-poll  One operation polls the same or an earlier message again.
nonmonotonic-poll      A process does so between operations.
int-nonmonotonic-send  The offsets of one operation's sends do not increase.
nonmonotonic-send      The offsets of a process's sends do not increase between operations.
lost-write             An acknowledged message was never polled, but a later one was.
G1c                    Transactions poll each other's sends in a cycle (see `transactions.py`).
unseen                 An acknowledged message beyond the last polled one was never polled.
====================== ==========================================================================

Only certain violations are reported:

- A subscribed consumer may be rebalanced at any time, so its messages are compared only within one poll.
- Any other consumer must continue where it stopped.  After a key is reassigned to it, it may also restart from the beginning, because
  histories do not record seeks.
- A poll of unknown outcome may have consumed messages for its whole group.  Unless its consumer has assigned keys, it can account for a
  missing message that no poll skipped.
- Offsets may have gaps, because transactions write markers to the log.
- Partial results of failed and unknown polls reveal the log's contents, but do not advance the consumer.
- A send of unknown outcome that received offsets counts as acknowledged once one of its messages is polled.

The anomaly names come from Jepsen's `tests/kafka.clj`.  Unlike Jepsen, this checker ignores gaps between a transaction's sends, which
Kafka allows.  It also compares a process's sends across changes of subscription, which do not affect a producer.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from ...history import Operation, Value
from ...judged import Need, list_attempted_need
from ...models.revealing import RevealingOperations
from ...verdict import Verdict
from ..findings import Findings, count_noun, describe_completion
from ..workload import NO_FINAL_READ, Workload
from .clients import follow_consumers, follow_producers
from .logs import Logs, Sent, describe_message
from .messages import Message, has_poll, parse_polls
from .transactions import CYCLES, note_cycles

__all__ = ["KINDS", "KafkaLog"]

KINDS = (
    "inconsistent-offsets", "duplicate", "aborted-read", "unexpected", "precommitted-read", "lost-write", *CYCLES,
    "int-nonmonotonic-poll", "nonmonotonic-poll", "int-poll-skip", "poll-skip", "int-nonmonotonic-send", "nonmonotonic-send", "unseen",
)  # fmt: skip
"""The evidence kinds, most severe first."""


@dataclass(frozen=True)
class KafkaLog(Workload):
    """Kafka-style logs: `send((k, v)) -> offset`, `poll() -> {k: ((offset, v), ...)}`, `txn` of both, `assign(keys)`, `subscribe(keys)`.

    All sends and polls must agree on one order of each key's messages.  No message may be lost, duplicated, skipped or polled out of order.
    The verdict is `unknown` if no poll returns a message, or if the offset of a polled message is never shown.

    Evidence kinds: Jepsen's names, such as `lost-write`, `duplicate`, `poll-skip` and `G1c`.  `KINDS` lists them all.  Cost: O(n log n) in
    the messages sent and polled.

    Args:
        final_polls: How to treat acknowledged messages beyond the last polled one.  True means that the run ends by polling everything, so
            they are `unseen` violations.  False allows them.  None makes the verdict `unknown`.
        isolated_sends: Also forbid interleaved sends of different transactions, which Kafka allows.
    """

    final_polls: bool | None = None
    isolated_sends: bool = False
    judges_final_state: ClassVar[frozenset[str]] = frozenset({"lost-write", "unseen"})

    functions: ClassVar[frozenset[str]] = frozenset({"send", "poll", "txn", "assign", "subscribe"})
    lasting: ClassVar[frozenset[str]] = frozenset(KINDS) - {"lost-write", "unseen"}

    def _kp_find_revealing(self) -> RevealingOperations:
        return RevealingOperations(
            ("poll", "txn"), has_poll, "poll, alone or in a txn", list_further_needs=partial(_list_message_need, self.name)
        )

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        findings = Findings(self.name, *KINDS)
        logs = Logs(self.name, operations, findings)
        follow_producers(logs, findings)
        follow_consumers(logs, findings)
        note_cycles(logs, findings, self.isolated_sends)
        passed, unseen = logs.unpolled_sends()
        is_unread = bool(self.final_polls) and self._kp_lacks_final_read(operations)
        excused = self._kp_record_missing_messages(logs, passed, [] if is_unread else unseen, findings)
        if findings:
            return findings.verdict()
        if unseen and is_unread:
            return self._kp_unknown_verdict(NO_FINAL_READ)
        if not logs.polled:
            return self._kp_unknown_verdict("nothing was ever polled")
        if excused:
            send, key, message = excused[0]
            maybe = f"and {describe_completion(logs.excuse)} may have polled it" if logs.excuse is not None else ""
            return self._kp_unknown_verdict(
                f"{_describe_lost(logs, send, key, message)}, {maybe} ({count_noun(len(excused), 'message')} like this)"
            )
        if unseen and self.final_polls is None:
            send, key, message = logs.message_at(unseen[0])
            what = (
                f"{describe_message(key, message)}, sent by {describe_completion(send)}, was never polled ("
                f"{count_noun(len(unseen), 'message')} like this)"
            )
            return self._kp_unknown_verdict(f"{what}: it is lost, or the history ends too early (set final_polls to decide)")
        if unplaced := logs.find_unplaced():
            return self._kp_unknown_verdict(
                f"{describe_message(*unplaced)} has no offset in its send or its polls, so its order is unknown"
            )
        if not any(log.seen for log in logs.by_key.values()):
            return self._kp_untested_verdict("no poll returned a message")
        besides = f"; {count_noun(len(unseen), 'acknowledged message')} not polled" if unseen else ""
        return self._kp_valid_verdict(f"{count_noun(logs.polled, 'poll')} in the order of {count_noun(len(logs.by_key), 'log')}{besides}")

    def _kp_record_missing_messages(self, logs: Logs, passed: list[int], unseen: list[int], findings: Findings) -> list[Sent]:
        """Record lost and unseen messages.  Return the missing messages that a poll of unknown outcome may have consumed."""
        excused: list[Sent] = []
        for send, key, message in map(logs.message_at, passed):
            if logs.excuse is None or self.final_polls or logs.by_key[key].was_skipped(message[0]):
                later = logs.find_first_poll(key, logs.by_key[key].highest) if findings.wants_example("lost-write") else []
                findings.record_violation("lost-write", partial(_describe_lost, logs, send, key, message), send, *later, items=[message[1]])
            else:
                excused.append((send, key, message))
        if self.final_polls:
            for send, key, message in map(logs.message_at, unseen):
                findings.record_violation("unseen", partial(_describe_unseen, send, key, message), send, items=[message[1]])
        return excused


def _list_message_need(name: str, operations: Sequence[Operation]) -> list[Need]:
    polls = [one for one in operations if one.ok and has_poll(one)]
    is_met = any(messages for one in polls for _key, messages in parse_polls(name, one))
    return list_attempted_need("a poll that returns a message", met=is_met, failures=len(polls))


def _describe_lost(logs: Logs, send: Operation, key: Value, message: Message) -> str:
    highest = describe_message(key, logs.by_key[key].highest)
    return f"{describe_message(key, message)}, sent by {describe_completion(send)}, was never polled, though {highest} was"


def _describe_unseen(send: Operation, key: Value, message: Message) -> str:
    return f"{describe_message(key, message)} sent by {describe_completion(send)} was never polled"
