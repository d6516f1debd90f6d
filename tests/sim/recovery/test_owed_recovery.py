"""The crashes and links that decide whether a system owes its recovery or its service."""

from contextlib import closing, contextmanager

import pytest
import trio
from test_stall_conditions import ASK, answer, find_kind
from test_stall_conditions import play as play_program

from killpoint import Inject, Scenario, Schedule
from killpoint.faults import DiskLoss, Kill
from killpoint.sim.recovery.lasting_faults import LastingFaults
from killpoint.sim.recovery.promise import Recovery, classify_recovery
from killpoint.sim.session import Session


async def idle(_host):
    await trio.sleep_forever()


class Five(Scenario):
    hosts = dict.fromkeys("abcde", idle)
    tolerates = 1
    calm = 1.0


@contextmanager
def play(*actions):
    """Yield the session of these actions at 10 s."""
    with closing(Session.under(Schedule("Five", 0, actions, budget="unlimited"), Five)) as session:
        for action in actions:
            session.apply(action)
        session.advance_to(10.0)
        yield session


@pytest.mark.parametrize(
    ("second", "at", "promise"), [("a", 3.0, Recovery.OWED), ("b", 3.0, Recovery.LIKELY), ("b", 1.2, Recovery.POSSIBLE)]
)
def test_the_number_of_crashed_hosts_and_their_overlap_decide_whether_recovery_is_owed(second, at, promise):
    with play(Inject(1.0, Kill("a", duration=0.5)), Inject(at, Kill(second, duration=0.5))) as session:
        assert classify_recovery(session.world, Five) is promise


def find_quorum(cuts=(), restart=1.0):
    """Return the quorum after `a` has died for good at 5 s.  `b` has restarted before."""
    with play(Inject(0.5, Kill("b", duration=restart - 0.5)), Inject(5.0, Kill("a"))) as session:
        session.world.network.cut(cuts)
        return "".join(LastingFaults(session.world, Five(), session.strikes, 1.0).find_quorum())


def test_a_quorum_needs_each_link_in_both_directions():
    assert find_quorum() == "bcde"
    assert find_quorum([("b", "c")]) in ("bde", "cde")
    assert find_quorum([("b", "d"), ("c", "d")]) == find_quorum([("d", "b"), ("d", "c")]) == "bce"


def test_a_host_that_has_just_restarted_is_not_in_the_quorum():
    assert (find_quorum(restart=3.5), find_quorum(restart=4.5)) == ("bcde", "cde")


@pytest.mark.parametrize(("peer_is_needed", "second", "kind"), [(True, DiskLoss, None), (False, Kill, "no-recovery")])
def test_a_rerun_that_cannot_keep_two_crashes_apart_proves_no_stall(peer_is_needed, second, kind):
    async def need_a_peer(host):
        if host.incarnation > 1 and host.name == "n1":
            try:
                await host.request("n2" if peer_is_needed else "c1", "state", timeout=0.1)
            except trio.TooSlowError:
                await trio.sleep_forever()
        await answer(host)

    outage = Inject(0.5, Kill("n1", duration=0.1)), Inject(0.5, second("n2", duration=0.3))
    record = play_program(need_a_peer, ASK, *outage, hosts=dict.fromkeys(("n1", "n2", "n3"), need_a_peer), budget="unlimited")
    assert find_kind(record) == kind
