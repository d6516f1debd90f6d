"""Crash hosts in the few moments at which their files are most fragile.

Single faults try each disk state once.  These rounds continue after a torn state, because a recovery that mishandles one may lose data
only at the next crash.  A run keeps writing, and cuts the power when a part of the unsynced changes can survive without the rest.

Other rounds overlap two writes on a slow disk, and crash as soon as one is acknowledged.  That finds a missing lock around a sync.
Half of them write one key twice.

Two kinds of code run only after another fault, and a power loss must follow them at once.  So a round may first make one write fail with a
disk error of the mix, and a run may begin with kills at the syncs of the first start.
"""

from collections import Counter

from ....sim.budget import affords
from ....sim.disk.states import crash_states, digest_after, digest_now
from ....sim.fault import AT_ONCE, Fault, vary_fault
from ....sim.faults import DiskFull, FsyncError, Kill, PowerLoss, SlowDisk, WriteError
from ....sim.schedule import Boundary
from ...calibration import log_uniform
from ...crash_points.chooser import DiskShape, measure_shape
from ...inspection.cost import is_expensive
from ..context import Context
from ..director.calls import Attempt
from .recovery import can_crash
from .rehearsal import Rehearsal, Site

__all__ = ["can_lose_writes", "play_unsynced"]

_WRITES_PER_ROUND, _EXPENSIVE_WRITES_PER_ROUND = 22, 8
"""The most writes that wait for a fragile moment.  Six rounds fill two sectors with small records on each of three hosts."""
_WORK_PER_ROUND = 2500
"""The most work of those writes, which bounds the cost of a busy system."""
_STATES = 16
"""The most disk states that are listed to draw one."""
_OVERLAPS = 0.3
"""The share of rounds that overlap two writes."""
_AFTER_ERROR, _ERROR_SECONDS = 0.3, 0.05
"""The share of rounds that begin with a disk error, if the mix has one, and the length of that error."""
_KILLED_START, _START_KILLS, _EXPENSIVE_START_KILLS = 0.5, 10, 2
"""The share of runs in which one host's first start is interrupted, and the most kills."""
_SLOWNESS, _SLOW_STEPS = (0.002, 0.03), 4
"""The range of seconds that a slow disk adds to each operation, and the operations within which the second write begins."""


def can_lose_writes(ctx: Context) -> bool:
    """Return True if the mix crashes single hosts, and hosts use their disks."""
    return can_crash(ctx) and ctx.swarm.uses_disk


def play_unsynced(rehearsal: Rehearsal, rounds: int) -> None:
    """Play rounds that each end with a crash and reads, and restart all hosts at the end."""
    player = _Unsynced(rehearsal)
    was_killed = player.interrupt_first_start()
    rehearsal.await_service()
    if was_killed:
        player.write_and_crash()
    for _ in range(rounds):
        if not rehearsal.run.is_over:
            player.play_round()
    player.crash(*rehearsal.ctx.hosts)  # a recovery that mishandles a torn record may lose the later ones only now


class _Unsynced:
    """The rounds of one run."""

    def __init__(self, rehearsal: Rehearsal) -> None:
        self._rehearsal = rehearsal
        self._run = rehearsal.run
        self._random = rehearsal.ctx.random
        self._machines = rehearsal.run.world.machines
        self._hosts = [host for host in rehearsal.ctx.hosts if host not in rehearsal.servers]
        self._most_writes = _EXPENSIVE_WRITES_PER_ROUND if is_expensive(rehearsal.ctx.scenario) else _WRITES_PER_ROUND
        self._cuts_power = any(isinstance(fault, PowerLoss) for fault in rehearsal.faults)
        self._hits: Counter[tuple[str, DiskShape]] = Counter()
        self._recent: list[Attempt | None] = []
        self._errors = [fault for fault in rehearsal.faults if isinstance(fault, DiskFull | FsyncError | WriteError)]

    def interrupt_first_start(self) -> bool:
        """Perhaps kill a host before a later sync of each start, so that the next one finds unsynced files.  Return True if it did."""
        rehearsal, run = self._rehearsal, self._run
        random = rehearsal.ctx.stream("first start")
        kills = [fault for host in self._hosts for fault in rehearsal.list_faults(host) if isinstance(fault, Kill) and fault.target == host]
        if run.world.now or not kills or not self._cuts_power or random.random() >= _KILLED_START:
            return False
        kill = vary_fault(random.choice(kills), duration=AT_ONCE)
        ordinal = 0
        for _ in range(_EXPENSIVE_START_KILLS if is_expensive(rehearsal.ctx.scenario) else _START_KILLS):
            ordinal += random.choice((1, 1, 2))
            rehearsal.arm(kill, ordinal, lambda site: site.host == kill.target and site.event.startswith("disk:fsync"))
            rehearsal.watch(rehearsal.timeout, rehearsal.has_hit)
            if not rehearsal.has_hit():
                break
        rehearsal.aim(None)
        return True

    def write_and_crash(self, error: Fault | None = None) -> None:
        """Make a write, during a disk error if one is given, and then crash all hosts."""
        rehearsal = self._rehearsal
        if error is not None:
            self._run.inject(vary_fault(error, duration=_ERROR_SECONDS))
        self._recent.append(rehearsal.write())
        rehearsal.finish(self._recent[-1])
        if error is not None and self._random.choice((False, True)):  # a later write may be lost with the repair
            self._run.wait(_ERROR_SECONDS)
            self.write_and_crash()
        else:
            self.crash(*self._hosts)

    def play_round(self) -> None:
        """Crash once at a fragile moment, if the writes reach one."""
        if self._cuts_power and self._errors and self._random.random() < _AFTER_ERROR:
            self.write_and_crash(self._random.choice(self._errors))
        elif not self._cuts_power or self._random.random() < _OVERLAPS:
            self._overlap_writes()
        else:
            self._write_until_fragile()

    def crash(self, *hosts: str) -> None:
        """Crash hosts so that they lose all unsynced changes, and read the latest writes.  One intact host would repair the others."""
        for host in hosts:
            fault = self._rehearsal.choose_crash(host, "none")
            if fault is not None and affords(self._run.world, [host]):
                self._run.inject(fault)
        self._read_recent()

    def _read_recent(self) -> None:
        """Read before any other write can hide a loss.  A read fails while the system recovers."""
        rehearsal = self._rehearsal
        self._run.wait(2 * AT_ONCE)
        for write in self._recent[-2:]:
            if not rehearsal.finish(rehearsal.read(write)):
                self._run.wait(rehearsal.ctx.election_seconds or 0.0)
                rehearsal.finish(rehearsal.read(write))

    def _write_until_fragile(self) -> None:
        rehearsal, world = self._rehearsal, self._run.world
        last_work = world.event_log.work + _WORK_PER_ROUND
        rehearsal.aim(self._cut_if_fragile)
        for _ in range(self._most_writes):
            self._recent.append(rehearsal.write())
            rehearsal.finish(self._recent[-1])
            rehearsal.record()
            if rehearsal.has_hit():
                self._read_recent()
                return
            if world.event_log.work >= last_work or self._run.is_over:
                break
        rehearsal.aim(None)

    def _cut_if_fragile(self, site: Site, boundary: Boundary) -> bool:
        """Cut the power of a host that is reaching a site, and return True, if this is one of the fragile moments."""
        if site.host not in self._hosts or not site.event.startswith(("disk:fsync", "send")):  # earlier, less is unsynced
            return False
        disk = self._machines[site.host].disk
        shape = measure_shape(disk)
        self._hits[site.event, shape] += 1
        # A shape that every write has would otherwise use up the rounds.
        if shape.units < 2 or self._random.randrange(self._hits[site.event, shape]):
            return False
        whole = digest_now(disk), digest_after(disk, "none")
        torn = [keep for digest, keep in crash_states(disk, _STATES).keeps.items() if digest not in whole]
        fault = self._rehearsal.choose_crash(site.host, self._random.choice(torn or ["none"]))
        if isinstance(fault, PowerLoss):
            self._run.inject_here(fault, boundary)
        return isinstance(fault, PowerLoss)

    def _overlap_writes(self) -> None:
        rehearsal, ctx, random = self._rehearsal, self._rehearsal.ctx, self._random
        hosts = self._hosts
        if not affords(self._run.world, hosts):
            hosts = random.sample(hosts, min(len(hosts), 1))
        step = round(log_uniform(random, *_SLOWNESS), 4)
        if ctx.adds_faults or any(isinstance(fault, SlowDisk) for fault in rehearsal.faults):
            for host in hosts:
                self._run.inject(SlowDisk(target=host, seconds=step, duration=round(step * _SLOW_STEPS**2, 4)))
        writes = [rehearsal.write()]
        self._run.wait(random.uniform(0.0, _SLOW_STEPS * step))
        about = random.choice((None, writes[0]))
        writes.append(rehearsal.write(about))
        self._recent += writes
        awaited = [write for write in writes[random.randrange(2) :] if write is not None]
        self._run.wait(rehearsal.timeout, lambda: not awaited or any(write.has_ended() for write in awaited))
        if about is not None:  # either write may win, so only a read before the crash fixes the winner
            rehearsal.finish(rehearsal.read(about))
        self.crash(*hosts)
