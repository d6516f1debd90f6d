"""Each move of the director leaves its own sign in a run.

A test switches all other optional moves off, leaves its own at the real probability, and looks for the sign in a few short runs.
"""

import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from killpoint import Call, Inject, Scenario, faults, operation
from killpoint.explore.generate import generate
from killpoint.explore.nemeses.director import nemesis, tuning
from killpoint.explore.nemeses.director.hand_overs import Sides
from killpoint.explore.nemeses.director.phases import Director

sys.path.insert(0, str(Path(__file__).parents[3] / "benchmarks" / "systems" / "protocols"))
from multi_paxos import SCENARIO as Paxos

RUNS, PHASES = 12, 5


class Drifting(Paxos):
    faults = Paxos.faults | faults.clocks()


class Robbed(Paxos):
    keys = ("signer",)
    faults = Paxos.faults | faults.key_compromise()

    def compromise(self, world, key):
        return ("n1",)


class NeverSynced(Paxos):
    """`n2` always has unsynced data."""

    @staticmethod
    async def scribble(host):
        await host.disk.append("scratch", b"x")
        await Paxos.hosts["n2"](host)

    hosts = dict(Paxos.hosts) | {"n2": scribble}


async def answer(host):
    while True:
        (await host.receive()).reply(None)


class OneStore(Scenario):
    """Four hosts, of which only `n1` is needed."""

    hosts = dict.fromkeys(("n1", "n2", "n3", "n4"), answer)
    faults = faults.kills()

    @operation()
    async def put(self, client):
        await client.request("n1", "put", timeout=0.1)


class Pausing(OneStore):
    faults = faults.partitions() | faults.pauses()


class WithOutsiders(OneStore):
    faults = faults.FaultMix(
        [("partition", lambda random, cast: faults.Partition(target=random.choice(cast.hosts), outsiders=random.random() < 0.5))]
    )


@dataclass
class Phase:
    """One phase that has been played.  `idle` is the time from its last action to its end, in failovers."""

    actions: tuple
    sides: Sides
    has_served: bool
    has_leader: bool
    idle: float
    cuts: int
    before: Phase | None

    def find(self, *kinds):
        return [each for each in self.actions if isinstance(each, Inject) and each.fault.kind().startswith(kinds)]

    @property
    def crashes(self):
        return self.find("kill", "power-loss")

    @property
    def restarted(self):
        return [each.fault.target for each in self.crashes if each.boundary is None]

    @property
    def calls(self):
        return [each for each in self.actions if isinstance(each, Call)]

    @property
    def writes(self):
        return [call for call in self.calls if call.operation == "put"]

    @property
    def reads(self):
        return [call for call in self.calls if call.operation == "get"]

    @property
    def begins_with_write(self):
        return bool(self.writes) and self.writes[0] is self.calls[0]


@dataclass
class Move:
    """A move, the constant that switches it, and the constants that set its scene."""

    sign: object
    constant: str
    off: object
    scenario: type
    scene: dict


MOVES = []
ONLY_HAND_OVERS = {"PHASES": 60, "PATIENCE_UNITS": 0, "EXPECTED_STALL_UNITS": (0, 0)}
ALWAYS_DEPOSE = {"DEPOSE_CHANCE": 1, "DEPOSE_NEW_CHANCE": 1}


def move(constant, off=0, scenario=Paxos, **scene):
    """Register a function that returns a true value if a phase shows the move."""
    return lambda sign: MOVES.append(Move(sign, constant, off, scenario, scene))


# -- hand-overs -------------------------------------------------------------------------------------


@move("EARLY_START_FACTOR", INTERRUPT_CHOICES=[1], PHASES=2)
def excludes_a_host_before_the_first_election(phase):
    return phase.before.sides.excluded


@move("DEPOSE_CHANCE")
def deposes_an_established_leader(phase):
    return phase.sides.has_deposed and phase.before.has_served


@move("DEPOSE_NEW_CHANCE")
def deposes_a_new_leader(phase):
    return phase.sides.has_deposed


@move("REUNION_CHANCE")
def reunites_all_hosts(phase):
    return not phase.sides.excluded


@move("NEEDED_REUNION_CHANCE", PATIENCE_UNITS=0)
def reunites_all_hosts_after_a_stall(phase):
    return not phase.sides.excluded


@move("OVERLAP_CHANCE", ROTATE_CHANCE=1, PATIENCE_UNITS=0.1)
def overlaps_two_exclusions(phase):
    return phase.cuts > 1


@move("EXCLUSION_CHOICES", ["split"])
def excludes_by_holding_messages(phase):
    return phase.find("hold")


@move("EXCLUSION_CHOICES", ["split"])
def excludes_by_a_crash(phase):
    return tuple(phase.restarted) == phase.sides.excluded


@move("EXCLUSION_CHOICES", ["split"], scenario=Pausing, runs=60)
def excludes_by_a_pause(phase):
    return phase.find("pause")


@move("EXCLUDE_HALF_CHANCE", scenario=OneStore)
def excludes_half_of_the_hosts(phase):
    return len(phase.sides.excluded) == 2


@move("CUT_OUTSIDERS_CHANCE", scenario=WithOutsiders)
def cuts_the_excluded_host_off_from_outsiders(phase):
    return any(cut.fault.outsiders for cut in phase.find("partition"))


@move("TAKE_CLIENTS_CHOICES", [0])
def takes_clients_with_the_excluded_host(phase):
    return any(cut.fault.companions and cut.fault.lost_clients for cut in phase.find("partition"))


@move("OTHER_FAULT_CHANCE", scenario=Drifting)
def injects_the_rest_of_the_mix(phase):
    return phase.find("clock")


@move("THEFT_CHANCE", scenario=Robbed)
def steals_a_key(phase):
    return phase.find("compromise-key")


@move("REST_CHOICES", [0])
def rests_after_the_work(phase):
    return phase.idle > 1


# -- restarts ---------------------------------------------------------------------------------------


@move("RESTART_CHOICES", [0], ROTATE_CHANCE=1)
def restarts_the_shared_host(phase):
    return set(phase.restarted) == set(phase.sides.majority) & set(phase.before.sides.majority)


@move("RESTART_MAJORITY_CHANCE", RESTART_CHOICES=[1])
def restarts_the_whole_majority(phase):
    return tuple(phase.restarted) == phase.sides.majority


@move("RESTART_COUNT_CHOICES", [1], RESTART_CHOICES=[1])
def restarts_a_host_twice(phase):
    return len(phase.restarted) > len(set(phase.restarted))


# Only a style that may restart looks for unsynced data.
@move("POWER_LOSS_CHANCE", scenario=NeverSynced, RESTART_CHOICES=[1e-9])
def shares_an_unsynced_host_and_cuts_its_power(phase):
    return phase.find("power-loss") and phase.restarted == ["n2"] and "n2" in phase.sides.majority


@move("HAND_OVER_UNSYNCED_CHANCE", scenario=NeverSynced, READ_EVERYWHERE_CHANCE=1)
def hands_over_as_soon_as_a_write_is_unsynced(phase):
    return phase.calls[-1] in phase.writes


# -- interruptions ----------------------------------------------------------------------------------


@move("INTERRUPT_CHOICES", [0], **ALWAYS_DEPOSE)
def interrupts_an_election(phase):
    return not phase.has_leader


@move("INTERRUPT_CHOICES", [0], READ_EVERYWHERE_CHANCE=1)
def interrupts_a_write(phase):
    return phase.writes and phase.calls[-1] in phase.writes


@move("INTERRUPT_WINNER_CHANCE", INTERRUPT_CHOICES=[1], LATEST_MILESTONE=1, PHASES=2, **ALWAYS_DEPOSE)
def interrupts_the_winner_of_an_election(phase):
    return phase.sides.has_deposed and phase.has_leader and not phase.has_served


@move("CRASH_CHOICES", [0])
def crashes_a_host_during_a_write(phase):
    return any(crash.boundary and crash.at > write.at for crash in phase.crashes for write in phase.writes)


@move("ELECTION_CRASH_FACTOR", CRASH_CHOICES=[1], NO_WRITES_CHANCE=1, **ALWAYS_DEPOSE)
def crashes_a_host_during_an_election(phase):
    return any(crash.boundary for crash in phase.crashes)


@move("CRASH_AT_SYNC_CHANCE", CRASH_CHOICES=[1], LATEST_MILESTONE=1)
def crashes_a_host_at_a_sync(phase):
    return any(crash.boundary.event == "disk:fsync" for crash in phase.crashes)


@move("HAND_OVER_AT_CRASH_CHANCE", CRASH_CHOICES=[1])
def hands_over_at_a_crash(phase):
    return phase.actions[-1] in phase.crashes and phase.idle == 0


# -- writes -----------------------------------------------------------------------------------------


@move("STRAND_CHANCE", TAKE_CLIENTS_CHOICES=[1], **ALWAYS_DEPOSE)
def strands_a_write_with_the_old_leader(phase):
    return phase.begins_with_write and phase.calls[0].client in phase.sides.stranded


@move("STRAND_WITH_FOLLOWER_CHANCE")
def writes_as_soon_as_a_follower_is_excluded(phase):
    return phase.begins_with_write


@move("SKIP_STRANDING_MORE_CHANCE", 1, TAKE_CLIENTS_CHOICES=[1], **ALWAYS_DEPOSE)
def strands_more_writes_at_the_end(phase):
    return any(write.client in phase.sides.stranded for write in phase.writes[-1:])


@move("EARLY_WRITE_CHANCE", NO_WRITES_CHANCE=1, TAKE_CLIENTS_CHOICES=[1], **ALWAYS_DEPOSE)
def writes_to_the_majority_before_it_has_a_leader(phase):
    return phase.begins_with_write and phase.calls[0].client in phase.sides.shielded


@move("DORMANT_CHANCE", READ_EVERYWHERE_CHANCE=1, **ALWAYS_DEPOSE)
def wakes_a_client_that_sat_out_a_phase(phase):
    return phase.begins_with_write and all(call.client != phase.calls[0].client for call in phase.before.calls)


@move("NO_WRITES_CHANCE")
def gives_a_majority_no_write(phase):
    return phase.has_served and not phase.writes


@move("MOST_WRITES_CHOICES", [1])
def gives_a_majority_several_writes(phase):
    return len(phase.writes) > 1


# With `MOST_READS=0`, only a repeated write is read again.
@move("SKIP_RETRY_CHANCE", 1, INTERRUPT_CHOICES=[0.6], INTERRUPT_WINNER_CHANCE=1, READ_RECENT_CHANCE=1, MOST_READS=0)
def repeats_an_interrupted_write_and_reads_it_through_every_client(phase):
    if phase.before.before is None:
        return False
    writes = [(write.client, write.arguments["key"]) for write in phase.before.before.writes + phase.before.writes]
    if len(writes) != 2 or writes[0] != writes[1]:
        return False
    return {read.client for read in phase.reads if read.arguments["key"] == writes[0][1]} == set(Paxos.client_names())


# -- reads ------------------------------------------------------------------------------------------


@move("SILENT_ELECTION_CHANCE")
def waits_without_a_read(phase):
    return phase.writes and not phase.reads


@move("PROBE_EACH_MILESTONE_CHANCE", **ALWAYS_DEPOSE)
def reads_at_each_step_of_an_election(phase):
    return len({read.client for read in phase.reads}) > 1


@move("PROBE_LATEST_WRITE_CHANCE", STRAND_WITH_FOLLOWER_CHANCE=1, STRANDED_WRITERS_CHOICES=[1], ROTATE_CHANCE=0)
def reads_a_write_that_is_not_acknowledged(phase):
    acknowledged = {write.arguments["key"] for write in phase.before.writes}
    pending = {write.arguments["key"] for write in phase.writes[:1]}
    return any(read.arguments["key"] in pending - acknowledged for read in phase.reads[:1])


@move("READ_RECENT_CHANCE")
def reads_the_writes_of_recent_phases(phase):
    if phase.before.before is None:
        return False
    written = {write.arguments["key"] for write in phase.before.writes + phase.before.before.writes}
    return len(written & {read.arguments["key"] for read in phase.reads}) > 1


@move("READ_EVERYWHERE_CHANCE")
def lets_the_other_clients_read_a_write(phase):
    (write,) = phase.writes
    readers = {read.client for read in phase.reads if read.at > write.at and read.arguments["key"] == write.arguments["key"]}
    return readers == set(Paxos.client_names()) - {write.client}


# -- the tests --------------------------------------------------------------------------------------


def play(monkeypatch, scenario=Paxos, *, keep=None, runs=RUNS, **scene):
    """Yield the phases of some runs, except the first of each.  All of `MOVES` are off, apart from the constant `keep`."""
    played = []

    class Watched(Director):
        def _play_phase(self):
            session = self._run.session
            first = session.applied
            super()._play_phase()
            actions = session.schedule.actions
            lasting = [each for each in actions if isinstance(each, Inject) and each.at + each.fault.duration > session.now]
            phase = Phase(
                actions=actions[first:],
                sides=self._faults.sides,
                has_served=self._has_served,
                has_leader=self._counter.find_leader() is not None,
                idle=(session.now - actions[-1].at) / self._unit if actions else 0.0,
                cuts=sum(each.fault.kind() == "partition" for each in lasting),
                before=played[-1] if played else None,
            )
            played.append(phase)

    monkeypatch.setattr(nemesis, "Director", Watched)
    off = {each.constant: each.off for each in MOVES if each.constant != keep}
    for name, value in (off | {"PHASES": PHASES, "QUIET_CHANCE": 1} | scene).items():
        monkeypatch.setattr(tuning, name, value)
    for number in range(runs):
        played.clear()
        generate(scenario, 1, number, nemesis="hand-overs", budget="unlimited")
        yield from played[1:]


each_move = pytest.mark.parametrize("move", MOVES, ids=lambda move: move.sign.__name__)


@pytest.mark.medium
@each_move
def test_the_director(move, monkeypatch):
    assert any(map(move.sign, play(monkeypatch, move.scenario, keep=move.constant, **move.scene)))


@pytest.mark.smoke("excludes_a_host_before_the_first_election")
@pytest.mark.slow
@each_move
def test_no_sign_appears_without_its_move(move, monkeypatch):
    assert not any(map(move.sign, play(monkeypatch, move.scenario, **move.scene)))


def test_every_client_reads_at_once_before_the_first_write(monkeypatch):
    first = next(play(monkeypatch, PHASES=2)).before
    assert {read.client for read in first.reads if read.at < first.calls[0].at + 0.001} == set(Paxos.client_names())


def test_the_excluded_host_nearly_always_returns(monkeypatch):
    phases = list(play(monkeypatch, runs=1, **ONLY_HAND_OVERS, STALL_PENALTY=0))
    assert sum(phase.sides.excluded == phase.before.sides.excluded for phase in phases) < len(phases) / 5
    assert all(phase.cuts == 1 for phase in phases)


def test_restarts_prefer_the_shared_host(monkeypatch):
    phases = list(play(monkeypatch, runs=1, **ONLY_HAND_OVERS, RESTART_CHOICES=[1]))
    assert sum(phase.restarted[0] in phase.before.sides.majority for phase in phases) > 0.75 * len(phases)


def test_other_faults_prefer_the_excluded_host(monkeypatch):
    phases = list(play(monkeypatch, Drifting, runs=1, **ONLY_HAND_OVERS, OTHER_FAULT_CHANCE=1))
    hits = [each.fault.target in phase.sides.excluded for phase in phases for each in phase.find("clock")]
    assert sum(hits) > len(hits) / 2


def test_a_host_without_which_nothing_is_served_is_seldom_excluded(monkeypatch):
    phases = list(play(monkeypatch, OneStore, runs=3, PHASES=60, NO_WRITES_CHANCE=1))
    assert sum("n1" in phase.sides.excluded for phase in phases) < len(phases) / 6
