"""Raft's safety properties hold under thousands of random schedules, and fail if any rule of the core is removed."""

import collections

import pytest
from effort import effort
from msgspec.structs import replace
from raft_network import Network, Storage, Violation

from killpoint.model.raft import HardState, Raft, Read


def run(seed, steps=300, **kwargs):
    network = Network(seed, **kwargs)
    for _ in range(steps):
        network.step()
        assert not any(raft.forgotten for raft in network.rafts.values()), "every disk keeps what it was given"
    return network


@pytest.mark.medium
def test_a_host_that_lost_acknowledged_entries_is_notified():
    for seed in range(40):
        network = run(seed)
        network.calm()
        (leader,) = network.leaders()
        network.propose(leader)
        network.perform(leader)
        network.calm(0.3)
        forgetful = next(name for name in network.names if name != leader)
        network.disks[forgetful].entries.pop()
        network.start(forgetful)
        network.calm(0.3)
        assert network.rafts[forgetful].forgotten == network.rafts[leader].log.last
        assert not any(network.rafts[name].forgotten for name in network.names if name != forgetful)


@pytest.mark.slow
@pytest.mark.parametrize("part", range(effort(2, 40)))
def test_three_hosts_are_safe_under_500_schedules_of_loss_duplication_reordering_cuts_and_crashes(part):
    committed = answered = terms = 0
    for seed in range(part * 500, part * 500 + 500):
        network = run(seed)
        committed += network.commit
        answered += network.answered
        terms += max(raft.term for raft in network.rafts.values())
    # The schedules must be hard and must still make progress.
    assert committed > 500 * 8
    assert answered > 500 * 2
    assert terms > 500 * 6


@pytest.mark.slow
def test_five_hosts_are_safe_under_200_schedules():
    assert sum(run(seed, n=5, steps=400).commit for seed in range(effort(200, 5_000))) > 200 * 4


@pytest.mark.medium
@pytest.mark.parametrize("n", [1, 2, 3, 5])
def test_when_faults_end_one_leader_commits_everything_and_all_logs_agree(n):
    for seed in range(40):
        network = run(seed, n=n)
        network.calm()
        (leader,) = network.leaders()
        network.propose(leader)
        network.perform(leader)
        network.calm(0.3)
        (chain,) = {raft.log.chain_hash(raft.log.last) for raft in network.rafts.values()}
        (commit,) = {raft.commit for raft in network.rafts.values()}
        assert commit == network.rafts[leader].log.last
        assert chain


@pytest.mark.slow
@pytest.mark.parametrize("part", range(effort(1, 40)))
def test_compaction_and_changing_members_are_safe_under_250_schedules(part):
    installed = changed = committed = 0
    for seed in range(part * 250, part * 250 + 250):
        network = run(seed, n=2 + seed % 3, snapshots=True, spares=2)
        installed += network.installed
        changed += network.changed
        committed += network.commit
    assert installed > 100
    assert changed > 200  # a part has about 270, and the fewest of the forty has 234
    assert committed > 250 * 6


@pytest.mark.medium
def test_when_faults_end_every_member_catches_up_despite_compaction():
    installed = 0
    for seed in range(30):
        network = run(seed, n=3, snapshots=True, spares=2)
        network.changes = 0
        network.calm(6.0)
        (leader,) = (name for name in network.leaders() if name in network.rafts[name].members)
        network.propose(leader)
        network.perform(leader)
        network.calm(0.5)
        members = [network.rafts[name] for name in network.rafts[leader].members]
        assert {raft.members for raft in members} == {network.rafts[leader].members}
        assert {raft.log.chain_hash(raft.log.last) for raft in members} == {
            network.rafts[leader].log.chain_hash(network.rafts[leader].log.last)
        }
        assert {raft.commit for raft in members} == {network.rafts[leader].log.last}
        installed += network.installed
    assert installed > 10


class TermAndVoteNotSaved(Storage):
    def save(self, persist):
        super().save(persist)
        self.hard_state = HardState()


class VoteNotSaved(Storage):
    def save(self, persist):
        super().save(persist)
        self.hard_state = HardState(self.hard_state.term)


class EntriesNotSaved(Storage):
    def save(self, persist):
        if persist.hard_state is not None:
            self.hard_state = persist.hard_state


class CommitsPriorTerms(Raft):
    def may_commit(self, index):
        return True


class EveryAppendTruncates(Raft):
    def accept_entries(self, previous, entries):
        self.write_log(previous + 1, entries)


class VotesForAnyLog(Raft):
    def log_is_current(self, request):
        return True


class VotesTwice(Raft):
    def grant_vote(self, candidate, request):
        return request.term == self.term and self.log_is_current(request)


class ComparesLengthBeforeTerm(Raft):
    def log_is_current(self, request):
        return (request.last, request.last_term) >= (self.log.last, self.log.last_term)


class CountsStaleVotes(Raft):
    def is_current_vote(self, reply):
        return reply.granted


class ReadsWithoutConfirmation(Raft):
    def start_read(self, request):
        self.confirm_read(Read(request, self.commit))


class ReadsBeforeOwnTermCommit(Raft):
    def may_read(self):
        return True


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug",
    [
        TermAndVoteNotSaved,
        VoteNotSaved,
        EntriesNotSaved,
        CommitsPriorTerms,
        EveryAppendTruncates,
        VotesForAnyLog,
        VotesTwice,
        ComparesLengthBeforeTerm,
        CountsStaleVotes,
        ReadsWithoutConfirmation,
        ReadsBeforeOwnTermCommit,
    ],
)
def test_a_core_without_one_rule_is_caught(bug):
    part = {"storage": bug} if issubclass(bug, Storage) else {"core": bug}
    with pytest.raises(Violation):
        collections.deque((run(seed, **part) for seed in range(1000)), maxlen=0)


class StaleSnapshotTruncates(Raft):
    def snapshot_is_stale(self, index, term):
        return False


class ChangesBeforeAnEntryOfTheOwnTerm(Raft):
    def own_term_is_committed(self):
        return True


class SeveralChangesAtOnce(Raft):
    def change_is_under_way(self):
        return False


class ForgetsTheMembersOfASnapshot(Raft):
    def install_snapshot(self, snapshot):
        super().install_snapshot(replace(snapshot, members=(self.name,)))


class KeepsAnOldSnapshot(Storage):
    def save(self, persist):
        snapshot = self.snapshot if persist.snapshot and self.snapshot else persist.snapshot
        super().save(replace(persist, snapshot=snapshot))


@pytest.mark.medium
@pytest.mark.parametrize(
    ("bug", "world"),
    [
        (StaleSnapshotTruncates, {"snapshots": True}),
        (ForgetsTheMembersOfASnapshot, {"snapshots": True}),
        (KeepsAnOldSnapshot, {"snapshots": True}),
        (SeveralChangesAtOnce, {"spares": 2}),
        (ChangesBeforeAnEntryOfTheOwnTerm, {"n": 4, "spares": 1}),
    ],
)
def test_compaction_or_membership_without_one_rule_is_caught(bug, world):
    part = {"storage": bug} if issubclass(bug, Storage) else {"core": bug}
    with pytest.raises(Violation):
        collections.deque((run(seed, **part, **world) for seed in range(1000)), maxlen=0)
