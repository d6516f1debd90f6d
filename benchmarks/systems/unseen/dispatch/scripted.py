"""One script for each patch in bugs/. A script passes on the service, and fails once its patch is applied."""

import pytest
from test_dispatch_invariants import Dispatch

from killpoint import Cluster, Unknown, faults

pytestmark = pytest.mark.filterwarnings("ignore::killpoint.KillpointWarning")


def pay(cluster, amount=5, client="c1"):
    return cluster.call("submit", account="rent", amount=amount, client=client)


def start(cluster):
    """Post one job, so that the connections are open."""
    cluster.advance(0.5)
    pay(cluster)
    cluster.advance(0.5)


def leave_one_worker(cluster):
    cluster.kill("w2")
    cluster.advance(2.5)


def test_relay_before_commit():
    with Cluster(Dispatch) as cluster:
        start(cluster)
        cluster.power_loss("api", at="disk:fsync")
        with pytest.raises(Unknown):
            pay(cluster)
        cluster.restart("api")
        pay(cluster, 20)


def test_torn_tail_kept():
    with Cluster(Dispatch) as cluster:
        start(cluster)
        cluster.power_loss("api", keep="zeros", at="disk:fsync")
        call = cluster.start("submit", account="rent", amount=20)
        cluster.advance(0.3)
        cluster.restart("api")
        call.wait()
        cluster.kill("api")
        cluster.restart("api")
        cluster.call("count", account="rent")


def test_fence_in_memory():
    with Cluster(Dispatch) as cluster:
        start(cluster)
        leave_one_worker(cluster)
        pay(cluster, 20)
        cluster.advance(0.09)
        cluster.partition("w1")
        cluster.restart("w2")
        pay(cluster, 100)
        cluster.advance(2.7)
        cluster.kill("w2")
        cluster.kill("ledger")
        cluster.restart("ledger")
        cluster.heal()
        cluster.advance(3)


def test_key_age_from_reply():
    with Cluster(Dispatch) as cluster:
        start(cluster)
        cluster.compromise_key("signing")
        cluster.advance(0.1)
        # The next forgery times out. That puts the revocation just after the API's next request for keys.
        cluster.inject(faults.Partition("api", shape="inbound", system=False, outsiders=True, duration=2.3))
        cluster.advance(0.2)
        cluster.notice_theft("signing")
        cluster.advance(0.85)
        cluster.inject(faults.Partition("auth", shape="outbound", duration=1.25))
        cluster.start("count", account="rent", client="c1")
        cluster.advance(4)


def test_cancel_after_expiry():
    with Cluster(Dispatch) as cluster:
        start(cluster)
        leave_one_worker(cluster)
        job = pay(cluster, 20)
        cluster.run_until(lambda: job.encode() in cluster.files("ledger").read_bytes("data/ledger.log"))
        cluster.kill("w1")
        cluster.advance(2.6)
        cluster.call("cancel", job=job)


def test_reuse_after_timeout():
    with Cluster(Dispatch) as cluster:
        start(cluster)
        cluster.inject(faults.Partition("api", shape="outbound", system=False, clients=True, duration=1.1))
        pay(cluster, 20)
        cluster.advance(1)
        pay(cluster, 100)


def test_restored_lease_never_expires():
    with Cluster(Dispatch) as cluster:
        start(cluster)
        leave_one_worker(cluster)
        pay(cluster, 20)
        cluster.advance(0.09)
        cluster.kill("w1")
        cluster.kill("broker")


def test_request_id_per_attempt():
    with Cluster(Dispatch) as cluster:
        start(cluster)
        cluster.kill("api", at="disk:fsync")
        call = cluster.start("submit", account="rent", amount=20)
        cluster.advance(0.3)
        cluster.restart("api")
        call.wait()
