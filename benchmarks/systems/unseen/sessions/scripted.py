"""One script for each patch in bugs/. A script passes on the correct service and fails with its patch."""

from contextlib import suppress

import pytest
from killpoint import Cluster, Failed, Unknown
from test_sessions_invariants import CONFIG, Sessions

pytestmark = pytest.mark.filterwarnings("ignore::killpoint.KillpointWarning")


@pytest.fixture
def cluster():
    """Start the service, and wait until it accepts all writes."""
    with Cluster(Sessions) as cluster:
        cluster.advance(CONFIG.key_lease + 0.1)
        yield cluster


def test_short_grace(cluster):
    cluster.compromise_key("signing")
    cluster.advance(0.3)
    cluster.kill("auth")
    cluster.restart("auth")
    cluster.notice_theft("signing")
    cluster.advance(6)


def test_holders_forgotten(cluster):
    token = cluster.call("login", user="ada")
    cluster.call("cart", token=token, via="edge3")
    cluster.partition("edge3")
    cluster.call("add", token=token, via="edge2")
    cluster.call("cart", token=token, via="edge3")


def test_snapshot_drops_replies(cluster):
    token = cluster.call("login", user="ada")
    for _ in range(CONFIG.snapshot_every - 2):
        cluster.call("add", token=token, via="edge1")
    # This write causes a snapshot. The origin dies before it replies.
    cluster.kill("origin", at="send")
    call = cluster.start("add", token=token, via="edge1")
    cluster.advance(0.5)
    cluster.restart("origin")
    call.wait()
    cluster.call("cart", token=token, via="edge1")


def test_torn_tail_kept(cluster):
    token = cluster.call("login", user="ada")
    cluster.power_loss("origin", keep="zeros", at="disk:fsync")
    call = cluster.start("add", token=token, via="edge1")
    cluster.advance(0.5)
    cluster.restart("origin")
    call.wait()
    cluster.kill("origin")
    cluster.restart("origin")
    cluster.call("cart", token=token, via="edge1")


def test_keyring_rename_unsynced(cluster):
    # The restart makes the first keyring durable.
    cluster.kill("auth")
    cluster.restart("auth")
    cluster.advance(CONFIG.key_lease)
    cluster.compromise_key("signing")
    cluster.advance(1)
    cluster.notice_theft("signing")
    cluster.advance(1)
    cluster.power_loss("auth")
    cluster.restart("auth")
    cluster.advance(5)


def test_last_attempt_decides(cluster):
    token = cluster.call("login", user="ada")
    cluster.kill("origin", at="disk:fsync")
    with suppress(Unknown, Failed):
        cluster.call("add", token=token, via="edge1")
    cluster.restart("origin")
    cluster.call("cart", token=token, via="edge1")


def test_revoke_spares_retired(cluster):
    cluster.compromise_key("signing")
    cluster.advance(1)
    cluster.call("rotate")
    cluster.notice_theft("signing")
    cluster.advance(2)


def test_lease_from_reply(cluster):
    token = cluster.call("login", user="ada")
    cluster.call("add", token=token, via="edge1")
    start = cluster.now
    call = cluster.start("cart", token=token, via="edge1")
    # The request reaches the origin, but a short partition delays the reply.
    cluster.advance(0.0055)
    cluster.partition("origin", shape="outbound")
    cluster.advance(0.4)
    cluster.heal()
    call.wait()
    # A second partition makes the next write wait until the lease expires.
    cluster.partition("edge1")
    cluster.advance(start + 1.5 - cluster.now)
    cluster.call("add", token=token, via="edge2")
    cluster.call("cart", token=token, via="edge1")
