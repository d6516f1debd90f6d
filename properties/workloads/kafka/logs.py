"""Reconstruct each key's log from a history: the value at each offset, its sender, and whether it was polled.

With a million operations, memory use dominates the run time.  Sends and polls are therefore stored in parallel lists and not as objects.  A
repeated poll is skipped with one subset test against `PartitionLog.shown`.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial
from itertools import accumulate, islice

from ...history import FAIL, OK, Operation, Value, render
from ..findings import MAX_DESCRIBED, Findings, count_noun, describe_completion
from .messages import Message, Sending, has_poll, parse_polls, parse_sends, validate_messages

__all__ = ["Logs", "PartitionLog", "Sent", "describe_message"]

type Sent = tuple[Operation, Value, Message]
"""A sending operation, its key and its message."""


def describe_message(key: Value, message: Message) -> str:
    """Describe a message, such as `'b' in 'k' at offset 1`."""
    offset, value = message
    return f"{render(value)} in {render(key)}{'' if offset is None else f' at offset {offset}'}"


@dataclass
class PartitionLog:
    """The reconstructed log of one key.  `index_offsets` fills in `order`, `index`, `offsets` and `several`.

    Attributes:
        values: The first value reported for each offset.
        others: Conflicting (offset, value) reports.
        attempts: The first send of each value that did not fail.
        repeated: The number of such sends, for values that were sent more than once.
        failed: The first failed send of each value.
        seen: The values that `ok` polls returned.
        shown: The polled messages that need no further checks.
        highest: The polled message with the highest offset.
        order: The existing offsets, sorted.
        index: The position of each offset in `order`.
        offsets: The offset of each value.
        several: All offsets of each value that has more than one.
        skipped: A difference array that counts the polls that skipped each position.
    """

    values: dict[int, Value] = field(default_factory=dict)
    others: list[tuple[int, Value]] = field(default_factory=list)
    attempts: dict[Value, Operation] = field(default_factory=dict)
    repeated: dict[Value, int] = field(default_factory=dict)
    failed: dict[Value, Operation] = field(default_factory=dict)
    seen: set[Value] = field(default_factory=set)
    shown: set[Message] = field(default_factory=set)
    highest: Message = (None, None)
    order: list[int] = field(default_factory=list)
    index: dict[int | None, int] = field(default_factory=dict)
    offsets: dict[Value, int] = field(default_factory=dict)
    several: dict[Value, set[int]] = field(default_factory=dict)
    skipped: dict[int, int] = field(default_factory=dict)

    def record_offset(self, key: Value, offset: int, value: Value, one: Operation, findings: Findings) -> None:
        """Store the value of an offset, and record a violation if the offset already has another value."""
        other = self.values.setdefault(offset, value)
        if other != value:
            describe = partial(
                "offset {} of {} is {}, and {} to {}".format, offset, render(key), render(other), render(value), describe_completion(one)
            )
            sender = self.find_sender(other)  # the sender may have received this offset too
            findings.record_violation("inconsistent-offsets", describe, *([sender] if sender is not None else []), one, items=[value])
            self.others.append((offset, value))

    def index_offsets(self) -> None:
        """Sort and index the known offsets, leaving out those whose values only failed sends wrote."""
        values, failed = self.values, self.failed
        self.offsets = dict(zip(values.values(), values, strict=True))
        if self.others or len(self.offsets) < len(values):
            self.offsets = {}
            for offset, value in (*values.items(), *self.others):
                first = self.offsets.setdefault(value, offset)
                if first != offset:
                    self.several.setdefault(value, {first}).add(offset)
        there = [offset for offset, value in values.items() if value not in failed or value in self.attempts] if failed else values
        self.order = sorted(there)
        self.index = dict(zip(self.order, range(len(self.order)), strict=True))

    def find_position(self, message: Message) -> int | None:
        """Return the message's position in `order`, or None if it is unknown."""
        offset, value = message
        return self.index.get(self.offsets.get(value) if offset is None else offset)

    def find_sender(self, value: Value) -> Operation | None:
        """Return the operation that sent `value`, or None if there is not exactly one candidate."""
        return None if value in self.repeated else self.attempts.get(value)

    def was_polled(self, offset: int | None, value: Value) -> bool:
        """Return True if a poll may have returned this message.  Equal values at different offsets are different messages."""
        if offset is None or value not in self.repeated:
            return value in self.seen
        return (offset, value) in self.shown or (None, value) in self.shown

    def record_skip(self, first: int, last: int) -> None:
        """Record that a consumer polled positions `first` and `last` but none between them."""
        self.skipped[first + 1] = self.skipped.get(first + 1, 0) + 1
        self.skipped[last] = self.skipped.get(last, 0) - 1

    def was_skipped(self, offset: int | None) -> bool:
        """Return True if some consumer skipped this offset."""
        place = self.index.get(offset)
        if place is None:
            return False
        starts, depths = self._skip_counts
        at = bisect_right(starts, place)
        return at > 0 and depths[at - 1] > 0

    @cached_property
    def _skip_counts(self) -> tuple[list[int], list[int]]:
        """How many polls skipped each position of the log, as a step function: the start of each step, and its count."""
        starts = sorted(self.skipped)
        return starts, [*accumulate(self.skipped[start] for start in starts)]


class Logs:
    """The logs of all keys, and all sends and polls in operation order.

    `mixed` is True if some operation both sent and polled.  `excuse` is the first poll of unknown outcome by a consumer without assigned
    keys, which may have consumed messages that look lost.
    """

    def __init__(self, name: str, operations: Sequence[Operation], findings: Findings) -> None:
        self.name = name
        self.by_key: dict[Value, PartitionLog] = {}
        self.polled = 0
        self.excuse: Operation | None = None
        self.mixed = False
        self._findings = findings
        self._operations = operations
        self._senders: list[Operation] = []
        self._sent: tuple[list[Value], list[int | None], list[Value]] = [], [], []
        self._pollers: list[Operation] = []
        self._polled: tuple[list[Value], list[Sequence[Message] | None]] = [], []
        self._early: list[Sent] = []
        self._uncertain_sends: list[tuple[int, Sequence[Sending]]] = []
        self._index_operations()
        self._accept_polled_unknown_sends()
        self._record_unsent_reads()
        for key, log in self.by_key.items():
            log.index_offsets()
            self._record_duplicates(key, log)

    def sends(self) -> Iterator[tuple[Operation, Value, int | None, Value]]:
        """Yield (operation, key, offset, value) for each send that did not fail.  The offset is None unless it is certain."""
        return zip(self._senders, *self._sent, strict=True)

    def polls(self) -> Iterator[tuple[Operation, Value, Sequence[Message] | None]]:
        """Yield (operation, key, messages) for each poll.  An `assign` or `subscribe` appears with None for key and messages."""
        return zip(self._pollers, *self._polled, strict=True)

    def find_first_poll(self, key: Value, message: Message) -> list[Operation]:
        """Return a list of the first operation that polled a message, if any.  This scans all polls, so use it only for reports."""
        polls = (one for one, other, messages in self.polls() if other == key and messages and message in messages)
        return [*islice(polls, 1)]

    def message_at(self, number: int) -> Sent:
        """Return the send at index `number` of `sends`."""
        keys, offsets, values = self._sent
        return self._senders[number], keys[number], (offsets[number], values[number])

    def poll_at(self, number: int) -> tuple[Operation, Sequence[Message]]:
        """Return the operation and messages at index `number` of `polls`."""
        return self._pollers[number], self._polled[1][number] or ()

    def log(self, key: Value) -> PartitionLog:
        """Return the log of `key`, creating it if needed."""
        log = self.by_key.get(key)
        if log is None:
            log = self.by_key[key] = PartitionLog()
        return log

    # -- reading the operations -------------------------------------------------------------------------

    def _index_operations(self) -> None:
        name, (keys, rows) = self.name, self._polled
        manual: set[str] = set()
        for one in self._operations:
            function = one.function
            if function == "assign" or function == "subscribe":
                if one.outcome is not FAIL:
                    (manual.add if function == "assign" else manual.discard)(one.process)
                    self._pollers.append(one)
                    keys.append(None)
                    rows.append(None)
                continue
            sends = parse_sends(name, one) if function != "poll" or one.argument is not None else ()
            polls = parse_polls(name, one) if function != "send" else ()
            if sends:
                self._take_sends(one, sends)
            if polls:
                if any(key.__class__ is str and key not in self.by_key for key, _messages in polls):
                    polls = [(self._integer_keys.get(key, key), messages) for key, messages in polls]
                self._take_polls(one, polls)
                if sends and one.outcome is not FAIL:
                    self.mixed = True
                    self._record_precommitted_reads(one, sends, polls)
            if one.outcome is OK:
                self.polled += bool(polls) or function == "poll" or (function == "txn" and has_poll(one))
            elif self.excuse is None and one.pending and has_poll(one) and one.process not in manual:
                self.excuse = one

    @cached_property
    def _integer_keys(self) -> dict[Value, Value]:
        """A map from strings to the integer keys that were sent.  JSON turns the integer keys of a poll result into strings."""
        keys = {key for one in self._operations for key, _offset, _value in parse_sends(self.name, one)}
        return {str(key): key for key in keys if type(key) is int and str(key) not in keys}

    def _take_sends(self, one: Operation, sends: Sequence[Sending]) -> None:
        keys, offsets, values = self._sent
        certain = one.outcome is OK
        if one.pending and any(offset is not None for _key, offset, _value in sends):
            self._uncertain_sends.append((len(keys), sends))
        for key, offset, value in sends:
            log = self.by_key.get(key) or self.log(key)
            if one.outcome is FAIL:
                log.failed.setdefault(value, one)
                continue
            if value in log.attempts:
                log.repeated[value] = log.repeated.get(value, 1) + 1
            else:
                log.attempts[value] = one
            if certain and offset is not None and log.values.setdefault(offset, value) != value:
                log.record_offset(key, offset, value, one, self._findings)
            self._senders.append(one)
            keys.append(key)
            offsets.append(offset if certain else None)
            values.append(value)

    def _take_polls(self, one: Operation, polls: Sequence[tuple[Value, Sequence[Message]]]) -> None:
        keys, rows = self._polled
        for key, messages in polls:
            log = self.by_key.get(key) or self.log(key)
            if one.outcome is not OK:
                for offset, value in messages:
                    if offset is not None:
                        log.record_offset(key, offset, value, one, self._findings)
            elif not log.shown.issuperset(messages):
                self._take_new_messages(one, key, log, messages)
            self._pollers.append(one)
            keys.append(key)
            rows.append(messages)

    def _take_new_messages(self, one: Operation, key: Value, log: PartitionLog, messages: Sequence[Message]) -> None:
        """Process a poll that contains new or anomalous messages."""
        for message in validate_messages(self.name, one, messages):
            if message in log.shown:
                continue
            offset, value = message
            log.seen.add(value)
            if offset is not None:
                log.record_offset(key, offset, value, one, self._findings)
                if log.highest[0] is None or offset > log.highest[0]:
                    log.highest = message
            if value not in log.attempts:
                self._early.append((one, key, message))
            elif offset is None or log.values[offset] == value:
                log.shown.add(message)

    def _record_precommitted_reads(
        self, one: Operation, sends: Sequence[Sending], polls: Sequence[tuple[Value, Sequence[Message]]]
    ) -> None:
        """Record a `precommitted-read` for each message that an operation both sends and polls."""
        own = {(key, value, offset) for key, offset, value in sends} if one.ok else set()
        for key, message in [(key, message) for key, messages in polls for message in messages]:
            # Equal values at different offsets are different messages.
            if own.isdisjoint({(key, message[1], None), (key, message[1], message[0])}):
                continue
            describe = partial("{} polls {}, which it sends itself".format, describe_completion(one), describe_message(key, message))
            self._findings.record_violation("precommitted-read", describe, one, items=[message[1]])

    # -- checks that need the whole history -------------------------------------------------------------

    def _accept_polled_unknown_sends(self) -> None:
        """Accept the offsets of a send of unknown outcome if one of its messages was polled and has no other sender."""
        for begin, sends in self._uncertain_sends:
            if any(value in self.by_key[key].seen and self.by_key[key].find_sender(value) for key, _offset, value in sends):
                for number, (key, offset, value) in enumerate(sends, begin):
                    if offset is not None:
                        self.by_key[key].record_offset(key, offset, value, self._senders[number], self._findings)
                        self._sent[1][number] = offset

    def _record_unsent_reads(self) -> None:
        """Record aborted and unexpected reads among the messages that were polled before any send of them was seen."""
        for one, key, message in self._early:
            log = self.by_key[key]
            log.shown.add(message)
            attempt, failed = log.attempts.get(message[1]), log.failed.get(message[1])
            if attempt is not None and attempt.invoked < (one.completed or 0):
                continue
            if attempt is None and failed is not None:
                describe = partial(
                    "{} polled {}, which {} did not send".format,
                    describe_completion(one),
                    describe_message(key, message),
                    describe_completion(failed),
                )
                self._findings.record_violation("aborted-read", describe, failed, one, items=[message[1]])
            else:
                describe = partial(
                    "{} polled {}, which had not been sent by then".format, describe_completion(one), describe_message(key, message)
                )
                self._findings.record_violation("unexpected", describe, one, items=[message[1]])

    def _record_duplicates(self, key: Value, log: PartitionLog) -> None:
        for value, offsets in log.several.items():
            times = log.repeated.get(value, int(value in log.attempts))
            if len(offsets) > max(1, times):
                sends = f"sent {count_noun(times, 'time')}" if times else "never sent by a call that did not fail"
                where = ", ".join(map(str, sorted(offsets)))
                describe = partial("{} in {} was {} and is at offsets {}".format, render(value), render(key), sends, where)
                sender = [log.attempts[value]] if times else []
                shown = sorted(offsets)[:MAX_DESCRIBED] if self._findings.wants_example("duplicate") else []
                polls = [one for offset in shown for one in self.find_first_poll(key, (offset, value))]
                self._findings.record_violation("duplicate", describe, *sender, *polls, items=[value])

    def find_unplaced(self) -> tuple[Value, Message] | None:
        """Return the key and the first polled message whose offset neither a send nor a poll has shown, or None."""
        keys = {key for key, log in self.by_key.items() if not log.seen <= log.offsets.keys()}
        for one, key, messages in self.polls() if keys else ():
            for message in messages or ():
                if one.ok and key in keys and message[1] not in self.by_key[key].offsets:
                    return key, message
        return None

    def unpolled_sends(self) -> tuple[list[int], list[int]]:
        """Return the acknowledged but unpolled sends, as two lists of indices for `message_at`.

        The first list has those at or below the highest polled offset.  The second has the rest.
        """
        passed: list[int] = []
        unseen: list[int] = []
        for number, (one, key, offset, value) in enumerate(self.sends()):
            log = self.by_key[key]
            if not log.was_polled(offset, value) and (offset is not None or one.outcome is OK):
                highest = log.highest[0]
                (passed if offset is not None and highest is not None and offset <= highest else unseen).append(number)
        return passed, unseen
