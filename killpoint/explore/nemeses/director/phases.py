"""Play the phases of a directed run.  Each phase gives one majority very little to do:

1. Hand over to it.
2. Write at once, which strands writes with the old leader.
3. Call until the majority serves.
4. Read the recent writes, before any other write can hide their loss.
5. Make a few writes, and let other clients read.

The next phase begins as soon as that is done, or at a drawn milestone of the election or of the last write.
"""

from collections.abc import Callable, Mapping, Sequence

from ....sim.scenario import OperationSpec
from ...inspection.elections import LONGEST
from ..context import Context
from . import tuning
from .calls import Attempt, Callers
from .hand_overs import HandOvers
from .interruptions import Interruptions
from .live_run import LiveRun
from .milestones import MilestoneCounter
from .style import Style

__all__ = ["Director"]


class Director:
    """Draws the actions of one run while it proceeds.  `unit` is the failover time in seconds."""

    def __init__(self, ctx: Context, run: LiveRun, operations: Mapping[str, OperationSpec], style: Style, unit: float) -> None:
        self._random = ctx.random
        self._run = run
        self._style = style
        self._unit = unit
        self._has_leader = ctx.election_seconds is not None
        self._has_roles = ctx.failover is not None
        self._start_seconds = min(LONGEST, tuning.FIRST_LEADER_UNITS * unit)
        self._counter = MilestoneCounter(run.world, ctx.leader if self._has_roles else None, ctx.scenario.killpoints)
        self._callers = Callers(ctx, run, operations)
        self._faults = HandOvers(ctx, run, style, unit)
        self._elections = Interruptions(ctx.random, style, self._faults.crash_at, elects=self._has_roles)
        self._writes = Interruptions(ctx.random, style, self._faults.crash_at, elects=False)
        self._first_writes: list[int] = []
        """For each phase, the number of writes before it."""
        self._has_served = False
        self._has_stalled = False
        self._dormant: str | None = None
        """A client that makes no call in this phase, so that it still believes in the old leader afterwards."""
        self._interrupted: Attempt | None = None
        self._contested: dict[int, Attempt] = {}
        """The retry of an interrupted write, by its phase."""

    def play(self, phases: int) -> None:
        """Play some phases, or fewer if the run ends.  The faults of the last phase end soon afterwards."""
        run = self._run
        with run.session.report_events(self._counter.observe, self._callers.note_end):
            while len(self._first_writes) < phases and not run.is_over:
                self._play_phase()
            self._counter.begin_stage()  # disarms the crash of the last stage
            run.close(after=tuning.CLOSING_UNITS * self._unit)

    def _play_phase(self) -> None:
        random = self._random
        woken = self._dormant
        early_start = self._style.interrupt * tuning.EARLY_START_FACTOR
        if self._first_writes or random.random() < early_start:
            self._hand_over()
        elif random.random() >= early_start:
            self._await_start()
        self._first_writes.append(len(self._callers.writes))
        acknowledged = self._callers.acknowledged
        stage = self._counter.begin_stage()
        is_interrupted = self._elections.plan(stage)
        self._call_at_once(woken)
        self._has_served = self._await_service(is_interrupted)
        if not self._has_served:
            if not is_interrupted():
                self._strand_more()
            return
        self._elections.learn(stage)
        if self._callers.acknowledged is not acknowledged:
            self._read_everywhere(1.0 if woken else tuning.READ_EVERYWHERE_CHANCE)
        if random.random() < tuning.READ_RECENT_CHANCE:
            self._read_recent()
        if not self._work():
            return
        self._strand_more()
        if random.random() < self._style.rest:
            self._run.wait(random.uniform(*tuning.REST_UNITS) * self._unit)

    def _await_start(self) -> None:
        """Wait for the first leader, which may take much longer than a failover, and let followers and clients find it."""
        if self._has_roles:
            self._run.wait(self._start_seconds - self._run.world.now, lambda: self._counter.find_leader() is not None)
        self._run.wait(self._unit - self._run.world.now)
        self._read_through(self._run.world.clients, self._unit)

    def _hand_over(self) -> None:
        random, served = self._random, self._callers.served
        leader = self._counter.find_leader() if self._has_leader else None
        is_new_leader = self._counter.stage.elected_at is not None and not self._has_served
        self._counter.begin_stage()  # disarms the crash of the last stage
        reunion = tuning.NEEDED_REUNION_CHANCE if self._has_stalled or self._dormant else tuning.REUNION_CHANCE
        if self._faults.sides.excluded and random.random() < reunion:
            self._faults.reunite()
        else:
            self._faults.hand_over(leader, is_new=is_new_leader or len(self._first_writes) == 1)
        self._counter.exclude(self._faults.sides.excluded)
        self._has_stalled = False
        self._dormant = None
        if self._faults.sides.has_deposed and served and len(self._list_working()) > 1 and random.random() < tuning.DORMANT_CHANCE:
            self._dormant = served[-1].call.client

    # -- clients ----------------------------------------------------------------------------------

    def _list_working(self) -> list[str]:
        """Return the clients that give the majority its work."""
        return [name for name in self._run.world.clients if name != self._dormant and name not in self._faults.sides.stranded]

    def _find_caller(self) -> str | None:
        """Return an idle client that reaches the majority.  The client that was served last knows which host to ask."""
        idle = self._callers.list_idle(self._list_working())
        latest = [attempt.call.client for attempt in self._callers.served[-1:]]
        return next((name for name in (*self._faults.sides.shielded, *latest, *idle) if name in idle), None)

    def _await_idle(self, clients: Sequence[str]) -> None:
        self._run.wait(tuning.CALL_UNITS * self._unit, lambda: any(map(self._run.session.is_idle, clients)))

    # -- the election -----------------------------------------------------------------------------

    def _call_at_once(self, woken: str | None) -> None:
        """Make the calls that meet hosts which have not noticed the hand-over yet."""
        random, callers, sides = self._random, self._callers, self._faults.sides
        if woken is not None and self._run.session.is_idle(woken):
            if random.random() < tuning.WOKEN_WRITE_CHANCE:
                callers.write(woken, sides.majority)
            else:
                callers.read(woken, sides.majority, callers.acknowledged)
            return
        if sides.has_deposed and random.random() < tuning.EARLY_WRITE_CHANCE:
            for client in callers.list_idle(sides.shielded):
                callers.write(client, sides.majority)
                return
        if random.random() >= (tuning.STRAND_CHANCE if sides.has_deposed else tuning.STRAND_WITH_FOLLOWER_CHANCE):
            return
        writers = callers.list_idle(sides.stranded)
        if not writers:
            unshielded = [name for name in self._list_working() if name not in sides.shielded]
            writers = callers.list_idle(unshielded)[: random.choice(tuning.STRANDED_WRITERS_CHOICES)]
        for client in writers:
            callers.write(client, sides.excluded)

    def _await_service(self, is_interrupted: Callable[[], bool]) -> bool:
        """Wait until the majority serves.  Return False if it is interrupted first, or does not serve in time."""
        random, run = self._random, self._run
        if not self._list_working() or random.random() < tuning.SILENT_ELECTION_CHANCE:
            run.wait(random.uniform(*tuning.SILENT_ELECTION_UNITS) * self._unit, is_interrupted)
            return not is_interrupted() and bool(self._list_working())
        if self._probe(is_interrupted, at_each_milestone=random.random() < tuning.PROBE_EACH_MILESTONE_CHANCE):
            self._faults.note_service()
            return True
        if not is_interrupted():
            self._has_stalled = True
            self._faults.note_stall()
        return False

    def _probe(self, is_interrupted: Callable[[], bool], *, at_each_milestone: bool) -> bool:
        """Read after milestones of the protocol, and now and then.  Return True when a call has succeeded."""
        run, callers, stage = self._run, self._callers, self._counter.stage
        patience = self._random.uniform(*tuning.EXPECTED_STALL_UNITS) if self._faults.expects_stall else tuning.PATIENCE_UNITS
        deadline = run.world.now + patience * self._unit
        served = len(callers.served)
        began = due = run.world.now
        milestones = ended = 0
        probe: Attempt | None = None

        def has_changed() -> bool:
            return stage.milestones > milestones or callers.ended > ended or is_interrupted()

        while run.world.now < deadline and not run.is_over and not is_interrupted():
            if self._awaits_successor(began):
                served = len(callers.served)  # the old leader has answered these calls
            if any(attempt.call.client not in self._faults.sides.stranded for attempt in callers.served[served:]):
                return True
            if probe is None or probe.has_ended():
                is_due = stage.milestones > milestones or run.world.now >= due
            else:
                is_due = stage.milestones > milestones and at_each_milestone
            if is_due and (client := self._find_caller()):
                about = (
                    callers.writes[-1]
                    if callers.writes and self._random.random() < tuning.PROBE_LATEST_WRITE_CHANCE
                    else callers.acknowledged
                )
                probe = callers.read(client, self._faults.sides.majority, about)
                due = run.world.now + tuning.PROBE_INTERVAL_UNITS * self._unit
            milestones, ended = stage.milestones, callers.ended
            run.wait(tuning.POLL_UNITS * self._unit, has_changed)
        return False

    def _awaits_successor(self, since: float) -> bool:
        """Return True if the leader was deposed at the time `since`, and the majority has none yet."""
        if not self._faults.sides.has_deposed:
            return False
        if self._has_roles:
            return self._counter.find_leader() is None
        return self._run.world.now < since + tuning.OLD_LEADER_UNITS * self._unit

    # -- reads ------------------------------------------------------------------------------------

    def _read_recent(self) -> None:
        """Read the recent writes.  Read a contested key through every client, and then through all but one again."""
        if not self._callers.has_reads:
            return
        for write in self._list_recent()[: tuning.MOST_READS]:
            if not self._read(self._find_caller(), write):
                return
        contested = [write for phase, write in self._contested.items() if phase >= len(self._first_writes) - tuning.CONTESTED_PHASES]
        if contested:
            clients = self._callers.list_idle(self._list_working())
            for client in (*clients, *clients[:-1]):
                if not self._read(client, contested[-1]):
                    return

    def _list_recent(self) -> list[Attempt]:
        """Return the last acknowledged write and the first write of each recent phase, the latest first, and one for each key."""
        callers = self._callers
        chosen: list[Attempt] = []
        end = len(callers.writes)
        for start in reversed(self._first_writes[-tuning.RECENT_PHASES :]):
            writes = callers.writes[start:end]
            acknowledged = [write for write in writes if write.succeeded]
            for write in (*acknowledged[-1:], *writes[:1]):
                if callers.find_key(write) not in map(callers.find_key, chosen):
                    chosen.append(write)
            end = start
        return chosen

    def _read(self, client: str | None, about: Attempt) -> bool:
        if client is None:
            return False
        attempt = self._callers.read(client, self._faults.sides.majority, about)
        self._run.wait(tuning.CALL_UNITS * self._unit, attempt.has_ended)
        return attempt.succeeded

    def _read_everywhere(self, probability: float) -> None:
        """Perhaps let the other clients read the latest write.  Some of them may still be served by an old leader."""
        callers, sides = self._callers, self._faults.sides
        if callers.acknowledged is None or not (callers.has_reads or sides.has_deposed):
            return
        if not sides.shielded and self._random.random() >= probability:
            return
        others = [name for name in self._run.world.clients if name not in (self._dormant, callers.acknowledged.call.client)]
        self._read_through(others, self._random.choice(tuning.READ_EVERYWHERE_UNITS_CHOICES) * self._unit)

    def _read_through(self, clients: Sequence[str], seconds: float) -> None:
        """Let these clients read the latest write at the same time, and wait for them for some seconds."""
        callers = self._callers
        reads = [callers.read(client, self._faults.sides.excluded, callers.acknowledged) for client in callers.list_idle(clients)]
        self._run.wait(seconds, lambda: all(read.has_ended() for read in reads))

    # -- writes -----------------------------------------------------------------------------------

    def _strand_more(self) -> None:
        """Perhaps let the stranded clients write again and give up, so that the old leader has writes that are never retried."""
        sides, session = self._faults.sides, self._run.session
        if not sides.stranded or not sides.has_deposed or self._random.random() < tuning.SKIP_STRANDING_MORE_CHANCE:
            return

        def await_ends() -> None:
            self._run.wait(tuning.PATIENCE_UNITS * self._unit, lambda: all(map(session.is_idle, sides.stranded)))

        await_ends()
        for client in self._callers.list_idle(sides.stranded):
            self._callers.write(client, sides.excluded)
        await_ends()

    def _work(self) -> bool:
        """Make a few writes, one after another.  Return False if the next hand-over should come at once."""
        random = self._random
        retried, self._interrupted = self._interrupted, None
        if random.random() < tuning.SKIP_RETRY_CHANCE:
            retried = None
        count = random.randint(1, self._style.most_writes)
        if retried is None and random.random() < tuning.NO_WRITES_CHANCE:
            count = 0
        for remaining in reversed(range(count)):
            if not self._write(retried, may_interrupt=not remaining):
                return False
            if self._faults.list_unsynced() and random.random() < tuning.HAND_OVER_UNSYNCED_CHANCE:
                return False
            retried = None
        if count:
            self._read_everywhere(tuning.READ_EVERYWHERE_CHANCE)
        if random.random() < tuning.THEFT_CHANCE and self._faults.advance_theft():
            self._run.wait(random.uniform(*tuning.AFTER_THEFT_UNITS) * self._unit, self._writes.plan(self._counter.begin_stage()))
            return False
        return True

    def _write(self, retried: Attempt | None, *, may_interrupt: bool) -> bool:
        """Write, with the client and the key of an interrupted write if one is given.  Return True if it succeeds undisturbed."""
        clients = self._list_working()
        if retried is not None and retried.call.client in clients:
            clients = [retried.call.client]
        self._await_idle(clients)
        client = clients[0] if retried is not None and self._run.session.is_idle(clients[0]) else self._find_caller()
        if client is None:
            return False
        stage = self._counter.begin_stage()
        is_interrupted = self._writes.plan(stage) if may_interrupt else bool
        write = self._callers.write(client, self._faults.sides.majority, retried)
        if retried is not None:
            self._contested[len(self._first_writes)] = write
        self._run.wait(tuning.PATIENCE_UNITS * self._unit, lambda: write.has_ended() or is_interrupted())
        if not write.succeeded:
            self._interrupted = write
            return False
        self._writes.learn(stage)
        return not is_interrupted()
