"""Keyed noise: the world's random decisions, each derived from the identity of the thing that it affects.

A decision is `blake2b(key=seed, data=name)`.  For a message, the name consists of the link, the sender's incarnation, the send time and the
ordinal at that time.  Removing one action from a schedule therefore leaves unrelated decisions unchanged, and shrinking converges.  With a
pseudo-random stream, any early change would alter everything after it.

An **override** replaces a single decision.  A run with no noise and a few overrides is easy to explain: "drop n1 -> n2 at 0.204 s".  On
request, `kept` collects every non-default decision as an override.  Replaying those overrides without noise gives the same run.

The programs' own random streams are not keyed by decision.  They restart every 20 ms of virtual time instead (`devices/entropy.py`), so
deleting an action does not shift later draws.

Cost: one hash per message (0.7 us) with noise, and nothing without.
"""

import struct
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from hashlib import blake2b
from math import log

from .base.decisions import (
    CodeUse,
    CollectionNoise,
    DelayNoise,
    DiskNoise,
    MessageNoise,
    Noise,
    Override,
    Place,
    PreemptNoise,
    StepNoise,
    TaskNoise,
    TcpNoise,
)
from .base.thread_observer import ThreadObserver, current_observer

__all__ = ["LATENCY", "LEAST_REORDERING", "Fate", "ForcedPreemption", "NoiseSource", "keyed_bytes", "keyed_integer"]

_CALM = (0.0, False, None)
type Fate = tuple[float, bool, float | None]
"""The fate of a message: its extra delay in seconds, whether it is lost, and the seconds until a duplicate (None for no duplicate)."""

LATENCY = 0.001
"""Base latency of every link, in seconds."""

LEAST_REORDERING = 2.0
"""The shortest extra delay of a reordered message, as a multiple of the base latency."""

_WORDS = struct.Struct("<4Q")
_UNIT = 2.0**-64
_LEAST = 2.0**-54
"""The smallest argument passed to `log`.  It is needed because the largest draw rounds to 1."""

_LONGEST_PREEMPTION = 0.05
"""In seconds.  A busy machine keeps a runnable thread waiting about this long."""
_LONGEST_BRIEF_PREEMPTION, _TIMED_SHARE = 0.002, 0.2
"""The most seconds of one preemption in a marked test, and the share of its preemptions that last longer than a turn."""
_MAX_HITS = 32
"""How many hits on one line at one instant can be preempted at random.  Later rounds of a loop are not worth a hash."""

_LONGEST_SPLIT, _LONGEST_MERGE = 0.005, 0.04
"""The most seconds for which the rest of a split write, or a whole write, is held back.  The second is Linux's delayed ACK."""
_EDGE = 4
"""Many writes are split within this many bytes of an end, where length prefixes and delimiters are."""


def keyed_bytes(seed: int, *name: object, size: int = 32) -> bytes:
    """Return `size` pseudo-random bytes (at most 64) that depend only on `seed` and `name`."""
    data = "\x1f".join(map(repr, name)).encode()
    return blake2b(data, digest_size=size, key=seed.to_bytes(16, "little", signed=True)).digest()


def keyed_integer(seed: int, *name: object) -> int:
    """Return a pseudo-random 64-bit integer that depends only on `seed` and `name`."""
    return int.from_bytes(keyed_bytes(seed, *name, size=8), "little")


def _choose_split(size: int, how: float, where: float) -> int:
    """Return how many of a write's `size` bytes are sent at once, or 0 to hold it back.  `how` and `where` are draws from [0, 1)."""
    if size < 2 or how < 0.35:
        return 0
    near_edge = 1 + int(where * min(size - 1, _EDGE))
    if how < 0.5:
        return near_edge
    if how < 0.65:
        return size - near_edge
    return 1 + int(where * (size - 1))


@dataclass(eq=False)
class ForcedPreemption:
    """An active `Preemption` fault on one host.  `seen` counts the hits on its place."""

    host: str
    place: Place
    seconds: float
    hit: int
    thread: int = 0
    free_threaded: bool = False
    under_lock: bool = False
    seen: int = 0

    def count_preemptions(self) -> int:
        """Return how many hits it has preempted."""
        if self.hit:
            return int(self.seen >= self.hit)
        return self.seen


class NoiseSource:
    """The source of all noise decisions of one run.

    `amount` holds the noise levels that apply now.  `levels` is the same, except that it ignores `suspend`.
    If `keep` is true, `kept` collects every non-default decision as an override.
    """

    __slots__ = (
        *("_disk", "_keyed", "_links", "_messages", "_last_hits", "_planned", "_preemptions", "_tasks", "_write_counts", "_writes"),
        *("amount", "calmed", "collections", "collects", "delays", "forced", "forced_count", "keep", "kept", "observer", "preempts"),
        *("levels", "process_delays", "quiet", "threaded_code"),
    )

    def __init__(self, seed: int, noise: Noise, overrides: Iterable[Override] = (), *, keep: bool = False) -> None:
        self._keyed = blake2b(digest_size=32, key=seed.to_bytes(16, "little", signed=True))
        """A hash that has only its key.  Copying it is faster than creating one."""
        self._links: dict[tuple[str, str, int], blake2b] = {}
        self.amount = self.levels = noise
        self.calmed = False
        """True from the recovery phase on."""
        self._messages: dict[tuple[object, ...], MessageNoise] = {}
        self._tasks: dict[tuple[object, ...], TaskNoise] = {}
        self._disk: dict[tuple[object, ...], DiskNoise] = {}
        self._preemptions: dict[tuple[object, ...], PreemptNoise] = {}
        self._planned: list[PreemptNoise] = []
        self._writes: dict[tuple[object, ...], TcpNoise] = {}
        self._write_counts: dict[tuple[str, str], tuple[float, int]] = {}
        self.delays: dict[tuple[object, ...], DelayNoise] = {}
        """The overrides of timers and jobs, by key."""
        self.collections: dict[tuple[object, ...], CollectionNoise] = {}
        """The garbage collections, by key."""
        self.process_delays: dict[tuple[object, ...], StepNoise] = {}
        """The delays of process hosts, by key."""
        for override in overrides:
            match override:
                case CollectionNoise():
                    self.collections[override.key] = override
                case DelayNoise():
                    self.delays[override.key] = override
                case StepNoise():
                    self.process_delays[override.key] = override
                case MessageNoise():
                    self._messages[override.key] = override
                case TaskNoise():
                    self._tasks[override.key] = override
                case DiskNoise():
                    self._disk[override.key] = override
                case PreemptNoise(thread=None):
                    self._preemptions[override.key] = override
                case PreemptNoise():
                    self._planned.append(override)
                case TcpNoise():
                    self._writes[override.key] = override
        self._last_hits: dict[tuple[str, Place], int] = {}
        self.forced: list[ForcedPreemption] = []
        self.forced_count = 0
        """The number of entries that were ever added to `forced`."""
        self.observer = current_observer()
        self.threaded_code: set[tuple[CodeUse, str]] = set()
        """The facts about the code that threads ran, each with the name of a package or host."""
        self.preempts = bool(noise.tasks or noise.threads or self._preemptions or self._planned or self.observer is not None)
        """False if no thread can be preempted, so lines need not be traced."""
        self.collects = bool(self.collections) or (self.observer is not None and self.observer.sees_collection_points)
        """True if lines must be traced for garbage collections, also in a host with one thread."""
        self.keep = keep
        self.kept: list[Override] = []
        self.quiet = not noise and not self._messages
        """True if there is no noise and no message override, so the network can skip `message`."""

    @contextmanager
    def suspend(self) -> Iterator[None]:
        """Draw no noise while the block runs.  Overrides still apply."""
        self.amount = Noise()
        try:
            yield
        finally:
            self.amount = self.levels

    def calm(self) -> None:
        """Turn noise off for the rest of the run.  Overrides still apply."""
        self.amount = self.levels = Noise()
        self.calmed = True
        self.quiet = not self._messages
        # A preemption that is addressed by its visit starts time slices.  They must last as long as they do when it is an override.
        has_time_slices = any(isinstance(decision, PreemptNoise) and decision.thread is not None for decision in self.kept)
        self.preempts = bool(self._preemptions or self._planned or has_time_slices or self.observer is not None)

    def keep_in(self, decisions: list[Override]) -> None:
        """Call `decisions.append` with each further non-default decision."""
        self.keep, self.kept = True, decisions

    @contextmanager
    def observe_locks(self, observer: ThreadObserver) -> Iterator[None]:
        """Attach an observer that needs no line events, until the block ends.  A run that has an observer keeps it."""
        if self.observer is not None:
            yield
            return
        self.observer = observer
        try:
            yield
        finally:
            self.observer = None

    def detach_observer(self) -> None:
        """Stop calling the observer of threads."""
        self.observer = None
        self.forced_count += 1  # each host then chooses its watched functions again

    def force(self, preemption: ForcedPreemption) -> None:
        """Preempt threads at a place until the entry is removed from `forced`."""
        self.forced.append(preemption)
        self.forced_count += 1
        self.preempts = True

    def draw(self, name: str) -> tuple[float, float, float, float]:
        """Return four numbers in [0, 1) that depend only on the seed and `name`."""
        named = self._keyed.copy()
        named.update(name.encode())
        a, b, c, d = _WORDS.unpack(named.digest())
        return a * _UNIT, b * _UNIT, c * _UNIT, d * _UNIT

    def message(self, sender: str, to: str, incarnation: int, time: float, ordinal: int, base: float, noise: Noise) -> Fate:
        """Decide the fate of one message on a link with a latency of `base` seconds and the levels in `noise`."""
        if self._messages:
            forced = self._messages.get(("message", sender, to, incarnation, time, ordinal))
            if forced is not None:
                if self.keep:
                    self.kept.append(forced)
                return forced.delay, forced.drop, forced.duplicate
        loss, duplicates, reorder = noise.loss, noise.duplicate, noise.reorder
        only_late = not (loss or duplicates or reorder)
        if only_late and not noise.latency:
            return _CALM
        link = sender, to, incarnation
        link_hash = self._links.get(link)
        if link_hash is None:
            link_hash = self._links[link] = self._keyed.copy()
            link_hash.update(f"m|{sender}|{to}|{incarnation}|".encode())
        named = link_hash.copy()  # the prefix is hashed once per link
        named.update(f"{time!r}|{ordinal}".encode())
        lose, twice, late, slow = _WORDS.unpack(named.digest())
        slow = 1.0 - slow * _UNIT
        delay = -log(slow if slow > _LEAST else _LEAST) * noise.latency * base  # noqa: FURB136  # faster than max()
        if only_late and not self.keep:
            return delay, False, None
        late *= _UNIT
        if late < reorder:
            # Delay the message by many base latencies, so that later messages overtake it.
            delay += base * (LEAST_REORDERING + 48.0 * (late / reorder) ** 2)
        twice *= _UNIT
        duplicate = base * (1.0 + 20.0 * twice / duplicates) if twice < duplicates else None
        drop = lose * _UNIT < loss
        if drop:
            delay, duplicate = 0.0, None
        if self.keep and (drop or delay or duplicate is not None):
            self.kept.append(MessageNoise(sender, to, incarnation, time, ordinal, delay, drop, duplicate))
        return delay, drop, duplicate

    def tcp_write(self, sender: str, to: str, incarnation: int, time: float, size: int) -> TcpNoise | None:
        """Decide whether a TCP write of `size` bytes is split or held back.  Return None if it is sent whole and at once."""
        if not (self.amount.tcp or self._writes):
            return None
        last, count = self._write_counts.get((sender, to), (time, 0))
        ordinal = count if last == time else 0
        self._write_counts[sender, to] = time, ordinal + 1
        decision = self._writes.get(("tcp", sender, to, incarnation, time, ordinal))
        if decision is None and self.amount.tcp:
            whether, how, where, length = self.draw(f"w|{sender}|{to}|{incarnation}|{time!r}|{ordinal}")
            if whether < self.amount.tcp:
                first = _choose_split(size, how, where)
                longest = _LONGEST_SPLIT if first else _LONGEST_MERGE
                decision = TcpNoise(sender, to, incarnation, time, ordinal, first, round(longest * (0.1 + 0.9 * length), 4))
        if decision is None or decision.first >= size:
            return None
        if self.keep:
            self.kept.append(decision)
        return decision

    def tasks(self, host: str, incarnation: int, batch: int, size: int) -> tuple[int, ...] | None:
        """Return the order in which `size` runnable tasks run, or None for oldest first."""
        if self._tasks:
            forced = self._tasks.get(("tasks", host, incarnation, batch))
            if forced is not None and len(forced.order) == size:
                if self.keep:
                    self.kept.append(forced)
                return forced.order
        if not self.amount.tasks:
            return None
        whether, which, *_ = self.draw(f"t|{host}|{incarnation}|{batch}")
        if whether >= self.amount.tasks:
            return None
        places, order, rest = list(range(size)), [], int(which * 2**53)
        while places:
            rest, place = divmod(rest, len(places))
            order.append(places.pop(place))
        choice = tuple(order)
        if self.keep:
            self.kept.append(TaskNoise(host, incarnation, batch, choice))
        return choice

    def preemption(self, host: str, incarnation: int, time: float, file: str, line: int, ordinal: int, streak: int) -> PreemptNoise | None:
        """Decide whether a thread is preempted before a line.  The caller keeps the decision if it can act on it.

        `streak` is the number of times that the thread was preempted since it last waited by itself.  The probability falls with it and
        with `ordinal`, so that a long computation does not use up the timeouts.
        """
        if self._preemptions and (override := self._preemptions.get(("preempt", host, incarnation, time, file, line, ordinal))):
            return override
        if not self.amount.tasks or ordinal >= _MAX_HITS:
            return None
        seconds = self._draw_length(f"p|{host}|{incarnation}|{time!r}|{file}|{line}|{ordinal}", self.amount.tasks, ordinal, streak)
        if seconds is None:
            return None
        return PreemptNoise(host, incarnation, time, file, line, ordinal, seconds)

    def draw_long_preemption(self, host: str, incarnation: int, time: float, place: Place, ordinal: int, streak: int) -> float | None:
        """Return the seconds for which the `threads` noise preempts a thread of a scenario, or None.  See `preemption`."""
        if not self.amount.threads or ordinal >= _MAX_HITS:
            return None
        return self._draw_length(f"q|{host}|{incarnation}|{time!r}|{tuple(place)}|{ordinal}", self.amount.threads, ordinal, streak)

    def _draw_length(self, name: str, level: float, ordinal: int, streak: int) -> float | None:
        whether, short, length, _ = self.draw(name)
        if whether * (1 + ordinal) * (1 + streak) ** 2 >= level:
            return None
        if short < 0.3:
            length = 0.001**length
        return round(_LONGEST_PREEMPTION * length, 6)

    def draw_brief_preemption(self, thread: int, place: Place, visit: int) -> float | None:
        """Return the seconds for which the `threads` noise preempts a thread of a marked test, or None.  0 means one turn."""
        if not self.amount.threads or visit >= _MAX_HITS:
            return None
        whether, timed, length, _ = self.draw(f"b|{thread}|{tuple(place)}|{visit}")
        if whether * (1 + visit) >= self.amount.threads:
            return None
        if timed >= _TIMED_SHARE:
            return 0.0
        return round(_LONGEST_BRIEF_PREEMPTION * float(0.01**length), 6)

    def limit_forced(self, host: str, place: Place, hits: int) -> None:
        """Let the faults that watch a place preempt only their first `hits` hits on it."""
        self._last_hits[host, place] = hits

    def find_forced(self, host: str, thread: int, place: Place) -> ForcedPreemption | None:
        """Count a hit on a place for each fault that watches it.  Return the latest fault that preempts this hit, or None."""
        found = None
        for forced in self.forced:
            if forced.place == place and forced.host == host and forced.thread in (0, thread):
                forced.seen += 1
                if forced.seen > self._last_hits.get((host, place), forced.seen):
                    continue
                if forced.hit in (0, forced.seen):
                    found = forced
        return found

    def list_planned_preemptions(self, host: str, incarnation: int) -> dict[Place, dict[tuple[int | None, int], PreemptNoise]]:
        """Return an incarnation's overrides that are addressed by a visit: by place, and then by thread and ordinal."""
        planned: dict[Place, dict[tuple[int | None, int], PreemptNoise]] = {}
        for override in self._planned:
            if override.host == host and override.incarnation in (0, incarnation):
                planned.setdefault(override.place, {})[override.thread, override.ordinal] = override
        return planned

    def disk(self, host: str, ordinal: int) -> float:
        """Return the latency of one disk operation, in seconds."""
        if self._disk:
            forced = self._disk.get(("disk", host, ordinal))
            if forced is not None:
                if self.keep:
                    self.kept.append(forced)
                return forced.latency
        if not self.amount.disk:
            return 0.0
        latency = -log(max(1.0 - self.draw(f"d|{host}|{ordinal}")[0], _LEAST)) * self.amount.disk * 0.001
        if self.keep:
            self.kept.append(DiskNoise(host, ordinal, latency))
        return latency
