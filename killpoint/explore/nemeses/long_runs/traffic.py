"""Draw and watch the loads of a long run.

Short loads write and read a few **old keys**.  Bulk loads use other keys, so that they do not overwrite a lost write or a revived one.
"""

from collections import deque
from collections.abc import Collection, Mapping, Sequence
from itertools import cycle, filterfalse
from math import inf
from statistics import median

from msgspec.structs import replace

from ....properties.history import INFO, OK, Complete, Invoke, is_revocation
from ....sim.scenario import OperationSpec
from ....sim.scenario.keys import is_pool, is_read, list_chosen_keys, may_remove
from ....sim.schedule import MAX_COUNT, Call, Load
from ..context import Context
from ..director.calls import divide_operations
from ..director.live_run import LiveRun

__all__ = ["Traffic"]

_OLD_KEYS = range(1, 9)
_BUSY_KEYS, _QUIET_KEYS = _OLD_KEYS[:4], _OLD_KEYS[4:]
"""Quiet keys change only once in a round, so that no later write repairs a host that has missed the change."""
_SHORT_WRITES = 6
"""The writes of a short load.  Some of them overwrite each other."""
_FIRST_BULK_KEY = 1001
"""It is above the keys that other nemeses and rules draw."""

_PATTERN_LENGTHS = (2, 7, 19, 19)
"""A short pattern leaves most of a fixed pool of keys alone.  A long one has every operation."""
_READ_SHARES = (0.0, 0.0, 0.1, 0.4)
"""Reads seldom age a system and may return all its data, so most bulk loads have few."""
_READ_ONLY_SHARE = 0.25
"""The share of its work that a load gets if the scenario has only reads."""
_FRESH_KEYS = 0.5
"""The share of bulk loads that keep taking new keys."""
_MOST_FRESH = 3000
"""A larger load reuses its keys, because reading them back would far exceed the budget."""
_READ_BACK_COST = 0.8
"""The work of reading a key back, as a share of the work of writing it.  Later rounds pay for it."""

_LEAST_GAP, _FIRST_GAP = 0.002, 0.05
"""The seconds between turns: at least, and before any call has been timed."""
_TIMED_CALLS = 50
_TURNS_PER_CALL = 30
"""Turns are lost while all clients wait for a timeout, so a load begins with this many for each call that it should make."""
_TURNS_PER_LOOK = 4
"""The turns between two looks at a load.  Together they cost about one unit of work, even if they are lost."""
_MOST_UNANSWERED = 24
"""A load ends after this many unanswered calls in a row.  More would age nothing, and each can double a checker's search."""
_INSISTENCE, _INSISTING_WORK = 2100, 30_000
"""The most calls of one client during an outage, and their most work.  A power of two overflows a float after 1,024 steps."""
_SLACK = 1.2
"""The gap between those calls, as a multiple of their duration.  Another client would take the turn of a busy one."""


class Traffic:
    """The clients of a long run, which call these `operations`.  With `is_light` they make no bulk loads."""

    def __init__(self, ctx: Context, run: LiveRun, operations: Mapping[str, OperationSpec], *, is_light: bool = False) -> None:
        self._is_light = is_light
        self._ctx = ctx
        self._run = run
        self.operations = operations
        self._writers, self._readers = divide_operations(operations)
        self._next_key = _FIRST_BULK_KEY
        self._extra_work = 0.0
        self._events_seen = 0
        self._invoked_at: dict[int, float] = {}
        self._latencies: deque[float] = deque(maxlen=_TIMED_CALLS)
        self._failures: deque[float] = deque(maxlen=_MOST_UNANSWERED // 2)
        """The durations of the latest unsuccessful calls, unless one has succeeded since."""
        self.succeeded = 0
        self._unanswered = 0

    @property
    def work(self) -> float:
        """The work of the run so far, including lost turns and the coming read-back.  It is infinite once a checker has given up."""
        if self._run.session.has_undecided_check:
            return inf
        return self._run.world.event_log.work + self._extra_work

    def write_old_keys(self, avoided: Collection[str] = ()) -> None:
        """Make a few writes, if possible not through the `avoided` hosts."""
        if self._writers:
            keys = self._ctx.random.choices(_BUSY_KEYS, k=_SHORT_WRITES)
            self._call_each([self._draw_call(self._writers, key, avoided) for key in keys])

    def create_quiet_keys(self) -> None:
        """Give each quiet key a value."""
        if specs := [spec for spec in self._writers if not may_remove(spec)]:
            self._call_each([self._draw_call(specs, key) for key in _QUIET_KEYS])

    def change_quiet_keys(self, avoided: Collection[str] = ()) -> None:
        """Change each quiet key.  The operations take turns whatever their weights, removals first."""
        specs = self._ctx.random.sample(self._writers, len(self._writers))
        specs.sort(key=may_remove, reverse=True)
        if specs:
            self._call_each([self._draw_call([spec], key, avoided) for key, spec in zip(_QUIET_KEYS, cycle(specs))])

    def read_old_keys(self) -> None:
        """Read each old key twice.  A scenario without reads writes the busy keys instead."""
        keys = _OLD_KEYS if self._readers else _BUSY_KEYS
        if specs := self._readers or self._writers:
            self._call_each([self._draw_call(specs, key) for key in (*keys, *keys)])

    def call_in_bulk(self, calls: int, seconds: float, work: float, avoided: Collection[str] = (), *, is_spread: bool = False) -> None:
        """Call until `calls` writes have succeeded, or the `seconds` or the `work` are spent.  With `is_spread`, the calls fill the time."""
        if self._is_light or not self._writers:
            return
        random = self._ctx.random
        read_share = random.choice(_READ_SHARES) if self._readers else 0.0
        first = key = self._next_key
        pattern = [self._draw_call(self._writers, key, avoided)]
        for _ in range(random.choice(_PATTERN_LENGTHS) - 1):
            if random.random() < read_share:
                pattern.append(self._draw_call(self._readers, random.randint(first, key), avoided))
            else:
                key += 1
                pattern.append(self._draw_call(self._writers, key, avoided))
        calls = calls * len(pattern) // (key - first + 1)
        if all(map(is_read, self._writers)):
            work *= _READ_ONLY_SHARE
        is_fresh = any(map(list_chosen_keys, self._writers)) and random.random() < _FRESH_KEYS
        if calls > _MOST_FRESH:
            is_fresh = False
        read_back = _READ_BACK_COST if is_fresh else 0.0
        gap = self._choose_gap(seconds / calls if is_spread else 0.0)
        work_before, calls_before = self.work, len(self._invoked_at)
        load = Load.repeat(0.0, pattern, min(calls * _TURNS_PER_CALL, MAX_COUNT), gap, fresh_keys=is_fresh)
        self._apply(load, calls, seconds, work)
        if self.work < inf:
            self._extra_work += read_back * (self.work - work_before)
        self._next_key = key + 1 + len(self._invoked_at) - calls_before

    def insist(self, seconds: float) -> bool:
        """Let one client keep calling a system that does not serve, so that its back-off grows.  Return False unless calls fail fast."""
        if self._is_light or not self._writers or not self._failures:
            return False
        gap = round(max(_SLACK * max(self._failures), _LEAST_GAP), 3)
        calls = min(_INSISTENCE, int(seconds / gap))
        if calls < _INSISTENCE / 10:
            return False
        # A read with an unknown outcome costs a checker nothing.
        call = replace(self._draw_call(self._readers or self._writers, _BUSY_KEYS[0]), client=self._ctx.clients[0])
        before, succeeded = self.work, self.succeeded
        number = self._run.apply(Load.repeat(0.0, [call], calls, gap))
        if number is None:
            return False
        deadline = self._run.world.now + calls * gap
        while self._run.world.now < deadline and self.succeeded == succeeded and self.work < before + _INSISTING_WORK:
            if self._run.is_over:
                break
            self._run.wait(_TURNS_PER_LOOK * gap)
            self._count_calls()
        self._run.session.end_load(number)
        if self.work < inf:
            self._extra_work -= self.work - before  # the rounds keep their budget
        return self.succeeded == succeeded

    def _call_each(self, pattern: Sequence[Call]) -> None:
        """Make each call once, however long the clients stay busy, but for no more than the scenario's `calm`."""
        gap = self._choose_gap(_FIRST_GAP)
        last = len(self._invoked_at) + len(pattern)
        number = self._run.apply(Load.repeat(0.0, pattern, MAX_COUNT, gap))
        if number is None:
            return
        deadline = self._run.world.now + self._ctx.scenario.calm
        while len(self._invoked_at) < last and self._run.world.now < deadline and not self._run.is_over:
            self._run.wait(gap)
            self._count_calls()
        self._run.session.end_load(number)

    def _apply(self, load: Load, calls: int, seconds: float, work: float) -> None:
        run = self._run
        last_call, last_work = self.succeeded + calls, self.work + work
        deadline = run.world.now + min(seconds, load.count * load.gap)
        self._unanswered = 0
        number = self._run.apply(load)
        if number is None:
            return
        while run.world.now + load.gap < deadline and not run.is_over:
            run.wait(min(_TURNS_PER_LOOK * load.gap, deadline - run.world.now))
            self._extra_work += 1
            self._count_calls()
            if self.succeeded >= last_call or self.work >= last_work or self._unanswered >= _MOST_UNANSWERED:
                break
        run.session.end_load(number)

    def _choose_gap(self, least: float) -> float:
        """Return the seconds between turns that keep all clients busy, or `least` if that is more."""
        self._count_calls()
        gap = median(self._latencies) / len(self._ctx.clients) if self._latencies else _FIRST_GAP
        return round(max(gap, least, _LEAST_GAP), 3)

    def _count_calls(self) -> None:
        history = self._run.world.event_log.history
        for event in filterfalse(is_revocation, history[self._events_seen :]):
            if isinstance(event, Invoke):
                self._invoked_at[event.operation] = event.time
            elif isinstance(event, Complete):
                self._count_outcome(event)
        self._events_seen = len(history)

    def _count_outcome(self, end: Complete) -> None:
        if end.outcome is OK:
            self.succeeded += 1
            self._latencies.append(end.time - self._invoked_at[end.operation])
            self._failures.clear()
        else:
            self._failures.append(end.time - self._invoked_at[end.operation])
        self._unanswered = self._unanswered + 1 if end.outcome is INFO else 0

    def _draw_call(self, specs: Sequence[OperationSpec], key: int, avoided: Collection[str] = ()) -> Call:
        random = self._ctx.random
        (spec,) = random.choices(specs, [spec.weight for spec in specs])
        call = self._ctx.calls.call(0.0, spec, random)
        arguments = dict(call.arguments)
        keys = list_chosen_keys(spec)
        for place, name in enumerate(reversed(keys)):  # an operation such as `copy` reads the key before its own
            arguments[name] = f"k{max(key - place, 1)}"
        for name, pool in spec.arguments.items():
            if is_pool(pool) and arguments[name] in avoided:
                arguments[name] = random.choice([host for host in pool if host not in avoided] or pool)
        return replace(call, arguments=arguments)
