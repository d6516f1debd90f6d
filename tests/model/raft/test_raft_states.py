"""The invariants hold in every state of a small Raft cluster, and removing a protocol rule violates one."""

import pytest

from killpoint.explore.states import visit
from killpoint.model.raft.core import Raft
from killpoint.model.raft.effects import Read
from killpoint.model.raft.states import RaftStates
from killpoint.properties.verdict import Status


@pytest.mark.slow
@pytest.mark.parametrize("bounds", [{}, {"restarts": 1, "reads": 0}, {"elections": 1, "commands": 2}])
def test_each_invariant_holds_in_every_state(bounds):
    visited = visit(RaftStates(**bounds))
    assert visited.status is Status.VALID
    assert visited.states > 1000


class VotesTwice(Raft):
    """Grants every vote request."""

    __slots__ = ()

    def grant_vote(self, candidate, request):
        return request.term == self.term and self.log_is_current(request)


class VotesForAnybody(Raft):
    """Does not look at the candidate's log."""

    __slots__ = ()

    def log_is_current(self, request):
        return True


class ReadsEarly(Raft):
    """Answers reads before an entry of its own term is committed."""

    __slots__ = ()

    def may_read(self):
        return True


class TrustsAnOldRound(Raft):
    """Confirms a read with replies from before the read began."""

    __slots__ = ()

    def start_read(self, request):
        if self.may_read():
            self._reads.append((self._round, Read(request, self.commit)))
            self._round_due = True


@pytest.mark.medium
@pytest.mark.parametrize(
    ("core", "wrong"),
    [
        (VotesTwice, "is a second leader of term 1"),
        (VotesForAnybody, "commits another entry 1 than was committed before"),
        (ReadsEarly, "answers a read from entry 0, but entry 1 was committed before the read began"),
        (TrustsAnOldRound, "answers a read from entry 1, but entry 2 was committed before the read began"),
    ],
)
def test_a_missing_rule_is_detected(core, wrong):
    visited = visit(RaftStates(core))
    assert wrong in visited.wrong
    assert "stands for election" in visited.path[0]
