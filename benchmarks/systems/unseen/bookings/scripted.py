"""One script for each patch in bugs/. A script fails only when its patch is applied."""

from contextlib import suppress
from itertools import count

import pytest
from test_bookings_invariants import Bookings

from bookings.config import desk_for
from bookings.store import COMPACT_AFTER
from killpoint import Boundary, Cluster, Failed, faults

pytestmark = pytest.mark.filterwarnings("ignore::killpoint.KillpointWarning")


def ref_at(desk):
    return next(ref for number in count(1) if desk_for(ref := f"order-{number}") == desk)


def test_torn_tail_kept():
    with Cluster(Bookings) as cluster:
        cluster.advance(0.5)
        cluster.power_loss("payments", keep="zeros", at="disk:fsync")
        call = cluster.start("top_up", account="ada", amount=40)
        cluster.advance(0.5)
        cluster.restart("payments")
        call.wait()
        cluster.kill("payments")


def test_refund_leaves_no_marker():
    with Cluster(Bookings) as cluster:
        cluster.advance(0.5)
        # The charge is sent into a partition. TCP delivers it after the refund.
        cluster.inject(faults.Partition("payments", shape="inbound", duration=4.0), Boundary("desk1", "send", 2))
        with suppress(Failed):
            cluster.call("book", ref=ref_at("desk1"), seat="N1", account="ada")
        cluster.advance(10)


def test_sell_ignores_owner():
    with Cluster(Bookings) as cluster:
        cluster.advance(0.5)
        cluster.inject(faults.Partition("desk1", duration=2.3), Boundary("payments", "deliver"))
        slow = cluster.start("book", ref=ref_at("desk1"), seat="N1", account="ada")
        cluster.advance(2.1)
        cluster.call("book", ref=ref_at("desk2"), seat="N1", account="ben")
        with suppress(Failed):
            slow.wait()


def test_compensation_gives_up():
    with Cluster(Bookings) as cluster:
        cluster.advance(0.5)
        ticket = cluster.call("book", seat="S1", account="ada")
        cluster.partition("payments")
        cluster.call("cancel", ticket=ticket)
        cluster.advance(5)
        cluster.heal()


def test_number_block_saved_early():
    with Cluster(Bookings) as cluster:
        cluster.advance(0.5)
        cluster.call("book", seat="N1", account="ada")
        cluster.kill("signer")
        cluster.restart("signer")
        cluster.call("book", seat="N2", account="ada")


def test_revoke_retry_skips_gates():
    with Cluster(Bookings) as cluster:
        cluster.advance(0.5)
        cluster.compromise_key("signer")
        cluster.advance(1)
        cluster.kill("south")
        cluster.notice_theft("signer")
        cluster.advance(1)
        cluster.restart("south")
        cluster.advance(2)


def test_compaction_rename_unsynced():
    with Cluster(Bookings) as cluster:
        cluster.advance(0.5)
        for _ in range(COMPACT_AFTER + 1):
            cluster.call("top_up", account="ada", amount=40)
        cluster.power_loss("payments")


def test_top_up_key_written_apart():
    with Cluster(Bookings) as cluster:
        cluster.advance(0.5)
        cluster.kill("payments", at="disk:fsync")
        call = cluster.start("top_up", account="ben", amount=100)
        cluster.advance(0.5)
        cluster.restart("payments")
        call.wait()
