"""A program with a segmented log and a snapshot, crashed at each disk operation in turn.

Each record names the incarnation that wrote it.  That exposes an unsynced record that reappears after the records that replaced it.
"""

from functools import partial
from pathlib import Path

import msgspec
import trio

from killpoint.model.wal import SegmentedLog
from killpoint.model.wal.ordinary import replace_file_atomically
from killpoint.sim.injecting.targeting import ArmedFault
from killpoint.sim.noise import NoiseSource
from killpoint.sim.schedule import Noise
from killpoint.sim.world import World

DIRECTORY, SNAPSHOT = Path("/log"), Path("/snapshot")
SIZE = 2048
"""The segment size in bytes.  It spans several sectors, so that writes can tear."""
KEEP = ("none", "subset:{}", "all", "subset:{}", None)
"""The crashes to try: which unsynced data survives a power loss, or None for a process kill."""


class Violation(AssertionError):
    """The log broke one of its guarantees."""


class Program:
    """One incarnation, which opens and checks the log, commits, and takes snapshots.  Planted bugs override its methods."""

    log_type = SegmentedLog
    commits = 9

    def __init__(self, life, promised):
        self.life = life
        self.promised = promised
        self.state = []

    async def __call__(self, host):
        try:
            log = self.start()
            host.observe(promised=tuple(self.state), seen="all is well")
            for number in range(self.commits):
                self.commit(log, number)
                host.observe(promised=tuple(self.state))
                if number % 4 == 2:
                    self.cut(log)
            log.close()
        except Exception as error:
            host.observe(seen=f"{type(error).__name__}: {error}")
        else:
            host.observe(done=True)
        await trio.sleep_forever()

    def start(self):
        """Check that the log is undamaged, has every acknowledged record, and has no record from an older incarnation after a newer one."""
        log = self.log_type.open(DIRECTORY, segment_size=SIZE, strict=True)
        if SNAPSHOT.exists():
            self.state = msgspec.json.decode(SNAPSHOT.read_bytes())
        for number, record in log.records(len(self.state) + 1):
            assert number == len(self.state) + 1, f"record {number} follows record {len(self.state)}"
            self.state.append(record.decode())
        assert log.next_sequence == len(self.state) + 1
        assert tuple(self.state[: len(self.promised)]) == self.promised, f"{self.promised} became {self.state}"
        texts = [text.split() for text in self.state]
        assert [int(text[1]) for text in texts] == list(range(1, len(texts) + 1))
        lives = [int(text[0]) for text in texts]
        assert lives == sorted(lives), f"what was dropped came back: {self.state}"
        return log

    def commit(self, log, number):
        """Make one to four appends, then sync once."""
        for _ in range(number % 4 + 1):
            texts = self.texts(len(self.state) + 1)
            self.state += texts
            assert log.append([text.encode() for text in texts]) == len(self.state)
        log.sync()

    def texts(self, following):
        """Return one or two records.  A replacement is as long as the lost record, so that stale frames after it would line up."""
        return [f"{self.life} {number} {'.' * (97 * number % 400)}" for number in range(following, following + 1 + following % 2)]

    def cut(self, log):
        """Make the snapshot durable, then truncate the log."""
        replace_file_atomically(SNAPSHOT, msgspec.json.encode(self.state))
        log.truncate_before(len(self.state) + 1)


def crash_everywhere(program=Program, *, step=1, again=(1, 4, 7, 12)):
    """Crash at each disk operation, and again in the next incarnation.  Return the number of crashes.

    Raises:
        Violation: A later incarnation lacks an acknowledged record.
    """
    operation = 0
    while crash(program, operation + step, again[operation // step % len(again)]):
        operation += step
    return operation // step


def crash(program, operation, later):
    """Run once with two crashes.  Return False if the run ended before the first."""
    world = World({"n1": program(1, ())}, seed=operation, noise=NoiseSource(operation, Noise(), ()))
    machine = world.machines["n1"]
    try:
        for life, crossing in ((1, operation), (2, later), (3, 0)):
            keep = KEEP[(operation + life) % len(KEEP)]
            keep = keep and keep.format(100 * operation + later + life)
            if life > 1:
                machine.program = program(life, machine.observed.get("promised", ()))
                world.restart(machine)
            if crossing:
                machine.arm(ArmedFault(life, "disk", None, "", crossing, partial(world.kill, machine, keep=keep)))
            if life == 1:
                world.boot()
            world.advance(1)
            if machine.observed.get("done") and life == 1:
                return False
            seen = machine.observed.get("seen", "all is well")
            if seen != "all is well":
                raise Violation(f"crash at disk operation {operation} and {later} later, life {life}, {keep} kept: {seen}")
        assert machine.observed.get("done"), "the last life did not end"
        return True
    finally:
        world.tear_down()
