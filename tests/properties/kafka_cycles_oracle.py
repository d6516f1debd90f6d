"""Random Kafka transactions, and a brute-force oracle that tries every possible cycle."""

import random
from collections.abc import Sequence
from itertools import permutations
from typing import Any

from killpoint.properties import Operation, Outcome


def transaction_history(source: random.Random, committed: bool) -> list[Operation]:
    """Generate interleaved sends and polls.  If `committed`, polls return only committed messages.  Some offsets are too low."""
    logs: dict[str, dict[int, tuple[int, int]]] = {"x": {}, "y": {}}
    done: set[int] = set()
    under_way: list[dict[str, Any]] = []
    free = [*"abcde"[: source.randrange(2, 6)]]
    operations: list[Operation] = []
    started = clock = value = 0
    while started < 6 or under_way:
        clock += 1
        if started < 6 and free and (not under_way or source.random() < 0.4):
            name = free.pop(source.randrange(len(free)))
            steps = source.randrange(1, 4)
            under_way.append({"number": started, "process": name, "invoked": clock, "left": steps, "asked": (), "told": ()})
            started += 1
            continue
        one = source.choice(under_way)
        if one["left"]:
            one["left"] -= 1
            key = source.choice("xy")
            if source.random() < 0.5:
                value += 1
                offset = 10 * value + source.choice([50, 50, 50, 50, 50, 50, 25])
                logs[key][offset] = value, one["number"]
                one["asked"] += (("send", key, value),)
                one["told"] += (("send", key, (offset, value)),)
                continue
            shown = [(at, sent) for at, (sent, sender) in sorted(logs[key].items()) if sender in done or not committed]
            one["asked"] += (("poll",),)
            one["told"] += (("poll", ((key, tuple(shown[-source.randrange(1, 4) :])),)),)
            continue
        under_way.remove(one)
        done.add(one["number"])
        odds = source.random()
        outcome = Outcome.INFO if odds < 0.1 else Outcome.OK
        free.append(f"{one['process']}'" if odds < 0.1 else one["process"])
        told = one["told"] if outcome is Outcome.OK or odds < 0.05 else None
        end = clock if outcome is Outcome.OK else None
        times = one["invoked"] / 10, clock / 10
        operations.append(Operation(one["number"], one["process"], "txn", one["asked"], outcome, told, None, one["invoked"], end, *times))
    return sorted(operations, key=lambda one: one.invoked)


def parts(told: Any) -> Sequence[Any]:
    return told or ()


def sends(told: Any) -> list[tuple[str, Any]]:
    return [(part[1], part[2]) for part in parts(told) if part[0] == "send"]


def edges(operations: Sequence[Operation], isolated_sends: bool) -> dict[tuple[int, int], set[str]]:
    """Return the kinds of edge between every pair of transactions, without any transitive reduction."""
    sent = {(key, value): one.id for one in operations for key, value in sends(one.argument)}
    polls = [(one, key, row) for one in operations for part in parts(one.result) if part[0] == "poll" for key, row in part[1]]
    polled = [(one, key, offset, value) for one, key, row in polls for offset, value in row]
    seen = {sent[key, value] for one, key, _offset, value in polled if one.ok}
    places = {(key, value): offset for _one, key, offset, value in polled}
    for one in operations:
        if one.ok or one.id in seen:
            places |= {(key, value): offset for key, (offset, value) in sends(one.result)}
    found: dict[tuple[int, int], set[str]] = {(one.id, other.id): set() for one in operations for other in operations}
    for one, key, _offset, value in polled:
        found[sent[key, value], one.id].add("wr")
    for (key, value), offset in places.items():
        for (other_key, later), behind in places.items():
            if isolated_sends and key == other_key and offset < behind:
                found[sent[key, value], sent[key, later]].add("ww")
    for one in operations:
        for other in operations:
            if one.completed is not None and one.completed < other.invoked:
                found[one.id, other.id] |= {"realtime"} | ({"process"} if one.process == other.process else set())
    return found


def cycle_kinds(operations: Sequence[Operation], isolated_sends: bool) -> set[str]:
    """Return the kinds of cycle in the history, except those implied by another."""
    why = edges(operations, isolated_sends)
    kinds = set()
    for size in range(2, len(operations) + 1):
        for order in permutations([one.id for one in operations], size):
            if order[0] != min(order):
                continue
            steps = [why[pair] for pair in zip(order, (*order[1:], order[0]), strict=True)]
            if not all(steps):
                continue
            for suffix in ("", "-process", "-realtime"):
                allowed = {"ww", suffix[1:]}
                if all(step & allowed for step in steps) and any("ww" in step for step in steps):
                    kinds.add(f"G0{suffix}")
                if all(step & {*allowed, "wr"} for step in steps) and any("wr" in step for step in steps):
                    kinds.add(f"G1c{suffix}")
    return {kind for kind in kinds if not any(other in kinds for other in stronger(kind))}


def stronger(kind: str) -> list[str]:
    """Return the kinds that imply `kind`."""
    cycle, _dash, time = kind.partition("-")
    times = {"": [""], "process": ["", "-process"], "realtime": ["", "-process", "-realtime"]}[time]
    return [other for before in times for name in ("G0", "G1c")[: 1 + (cycle == "G1c")] if (other := f"{name}{before}") != kind]
