"""Check that each producer's offsets increase and that each consumer continues where it stopped."""

from collections.abc import Callable, Sequence
from functools import partial
from operator import itemgetter

from ...history import OK, Operation, Value
from ..findings import Findings, count_noun, describe_completion
from .logs import Logs, PartitionLog, describe_message
from .messages import Message, parse_assignment

__all__ = ["follow_consumers", "follow_producers"]

type Place = tuple[int, Operation, Message]
"""A position in a log's order, the operation that polled it, and the message."""

offset_of = itemgetter(0)


def follow_producers(logs: Logs, findings: Findings) -> None:
    """Record each send whose offset is not above the offset of its process's previous send to the same key."""
    latest: dict[str, dict[Value, int]] = {}
    offsets: list[int | None] = []
    for number, (one, key, describe, value) in enumerate(logs.sends()):
        offset = describe
        if offset is None:
            log = logs.by_key[key]
            if value not in log.several and log.find_sender(value) is not None:
                offset = log.offsets.get(value)  # the offset that polls revealed
        offsets.append(offset)
        if offset is None:
            continue
        mine = latest.get(one.process)
        if mine is None:
            mine = latest[one.process] = {}
        before = mine.get(key)
        mine[key] = number
        if before is not None and offset <= (earlier := offsets[before] or 0):
            sender, _key, (_offset, last) = logs.message_at(before)
            kind = "int-nonmonotonic-send" if sender is one else "nonmonotonic-send"
            findings.record_violation(
                kind, partial(_describe_order, "sent", key, (offset, value), one, (earlier, last), sender), sender, one, items=[value, last]
            )


def follow_consumers(logs: Logs, findings: Findings) -> None:
    """Record each polled message that does not directly follow its process's previous one for the same key."""
    consumers: dict[str, _ConsumerPositions] = {}
    ends: list[int] = []
    for number, (one, key, messages) in enumerate(logs.polls()):
        consumer = consumers.get(one.process)
        if consumer is None:
            consumer = consumers[one.process] = _ConsumerPositions(logs, findings, ends)
        if messages is None:
            consumer.handle_assignment(one, parse_assignment(logs.name, one))
        ends.append(consumer.check_poll(number, one, key, messages) if messages else -1)


class _ConsumerPositions:
    """A process's position in each log.

    `_position` maps a key to the index of its last poll, and `ends` gives that poll's last log position.  `_rewound` holds reassigned keys,
    which may restart from the beginning.  `_kept` holds the state before a poll that did not end `ok`, to be restored at the next
    operation.
    """

    __slots__ = ("_ends", "_findings", "_kept", "_logs", "_position", "_rewound", "_subscribed")

    def __init__(self, logs: Logs, findings: Findings, ends: Sequence[int]) -> None:
        self._logs = logs
        self._findings = findings
        self._ends = ends
        self._subscribed = False
        self._position: dict[Value, int] = {}
        self._rewound: set[Value] = set()
        self._kept: tuple[Operation, dict[Value, int], set[Value]] | None = None

    def handle_assignment(self, one: Operation, keys: Sequence[Value]) -> None:
        """Handle an `assign` or `subscribe`.  A current or previous subscription makes the positions unknown."""
        self._restore_positions()
        moved = self._subscribed or one.function == "subscribe"
        self._subscribed = one.function == "subscribe"
        self._position = {} if moved else {key: self._position[key] for key in keys if key in self._position}
        self._rewound = {*self._position}

    def check_poll(self, number: int, one: Operation, key: Value, messages: Sequence[Message]) -> int:
        """Check that each message follows the previous one.  Return the last message's position, or -1 if it is unknown."""
        if self._kept is not None and self._kept[0] is not one:
            self._restore_positions()
        if one.outcome is not OK and self._kept is None:
            self._kept = one, self._position.copy(), self._rewound.copy()
        log = self._logs.by_key[key]
        before = None if self._subscribed else self._position.get(key)
        place = log.index.get(messages[0][0])
        self._position[key] = number
        if place is not None and (before is None or self._ends[before] + 1 == place) and key not in self._rewound:
            end = place + len(messages)
            if end == place + 1 or log.order[place:end] == [*map(offset_of, messages)]:
                return end - 1
        last = self._check_each_message(one, key, log, messages, None if before is None else self._position_after_poll(before))
        if last < 0:
            del self._position[key]
        return last

    def _position_after_poll(self, number: int) -> Place:
        one, messages = self._logs.poll_at(number)
        return self._ends[number], one, messages[-1]

    def _restore_positions(self) -> None:
        if self._kept is not None:
            _one, self._position, self._rewound = self._kept
            self._kept = None

    def _check_each_message(self, one: Operation, key: Value, log: PartitionLog, messages: Sequence[Message], before: Place | None) -> int:
        """Check a poll one message at a time.  This is the slow path of `check_poll`."""
        anew = key in self._rewound
        for message in messages:
            place = log.find_position(message)
            if place is None:
                before = None
                continue
            if before is not None and place != before[0] + 1 and not (anew and place == 0):
                self._record_jump(key, log, place, message, one, before)
            before = place, one, message
            anew = False
        self._rewound.discard(key)
        return -1 if before is None else before[0]

    def _record_jump(self, key: Value, log: PartitionLog, place: int, message: Message, one: Operation, before: Place) -> None:
        """Record a skip or a nonmonotonic poll."""
        distance = place - before[0]
        inside = "int-" if before[1] is one else ""
        describe = partial(_describe_order, "polled", key, message, one, before[2], before[1])
        if distance < 1:
            self._findings.record_violation(f"{inside}nonmonotonic-poll", describe, before[1], one)
            return
        log.record_skip(before[0], place)
        between = log.order[before[0] + 1]
        more = f" and {count_noun(distance - 2, 'more message')}" if distance > 2 else ""
        missed = describe_message(key, (between, log.values[between])) + more
        self._findings.record_violation(f"{inside}poll-skip", partial(_describe_skip, describe, missed), before[1], one)


def _describe_order(what: str, key: Value, message: Message, one: Operation, earlier: Message, before: Operation) -> str:
    where = "which had just" if before is one else f"after {describe_completion(before)} had"
    return f"{describe_completion(one)} {what} {describe_message(key, message)}, {where} {what} {describe_message(key, earlier)}"


def _describe_skip(describe: Callable[[], str], missed: str) -> str:
    return f"{describe()}, and not {missed}, which is between"
