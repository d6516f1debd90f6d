"""Access control: replayed, unsigned, foreign and oversized requests are refused and logged, and change nothing."""

import socket

import msgspec
import pytest
from clusters import civictrust, cluster, until

from killpoint.model.civictrust.command.installation import CLUSTER, NODE, OPERATOR, Cluster, Node, Operator, parse_address, read
from killpoint.model.civictrust.keys import KeyRing, public_of
from killpoint.real.service.auth import Signer, member_proof, new_secret
from killpoint.real.service.client import RefusedError, ServiceConnection, UnreachableError
from killpoint.real.service.protocol import REFUSED, Answer, Ask, Greeting, Introduction
from killpoint.real.service.wire import GREETING, LONGEST, REQUEST, Frames, decode, encode, frame

pytestmark = pytest.mark.slow

ISSUE = ("issue", "captured", "registry", "somebody else's house", 0.0)


@pytest.fixture(scope="module")
def alone(tmp_path_factory):
    """Run a cluster of one node."""
    with cluster(tmp_path_factory.mktemp("civictrust") / "cluster", "--nodes", 1, start=False) as made:
        made.start("n1")
        until(lambda: made.status()["processes"]["n1"].get("role") == "leader", "the node leads")
        yield made


@pytest.fixture
def told(alone):
    return read(alone.folder / CLUSTER, Cluster)


@pytest.fixture
def signer(alone):
    operator = read(alone.folder / OPERATOR, Operator)
    return Signer(operator.name, bytes.fromhex(operator.secret))


class Wire:
    """A raw connection that can send any frame."""

    def __init__(self, address: str) -> None:
        self.socket = socket.create_connection(parse_address(address), 5)
        self.frames = Frames(GREETING)
        self.greeting = msgspec.msgpack.decode(self.hear(), type=Greeting)
        self.frames.limit = LONGEST

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def say(self, *structs: msgspec.Struct) -> None:
        self.socket.sendall(b"".join(frame(msgspec.msgpack.encode(struct)) for struct in structs))

    def hear(self) -> bytes | None:
        """Return the next frame, or None if the peer closes the connection."""
        while (body := self.frames.pop_frame()) is None:
            data = self.socket.recv(65536)
            if not data:
                return None
            self.frames.feed(data)
        return body

    def refusal(self) -> str:
        answer = msgspec.msgpack.decode(self.hear(), type=Answer)
        assert answer.form == REFUSED
        assert self.hear() is None  # it hangs up
        return decode(answer.body)


def signed(signer: Signer, greeting: Greeting, number: int = 1, body: object = ISSUE) -> Ask:
    data = encode(body)
    return Ask(number, data, signer.name, signer.sign(greeting, number, data))


def requests(alone) -> list[str]:
    return [row["request"] for row in alone.run("documents", "--json").json["documents"]]


def journal(alone) -> str:
    return (alone.folder / "n1" / "output.txt").read_text()


@pytest.mark.smoke
def test_a_captured_request_is_refused_on_another_connection(alone, told, signer):
    with Wire(told.nodes["n1"]) as mine, Wire(told.nodes["n1"]) as thiefs:
        thiefs.say(signed(signer, mine.greeting))
        assert "not made for this request on this connection" in thiefs.refusal()
    assert "captured" not in requests(alone)
    assert "refused" in journal(alone)
    assert "asked=issue signer=operator" in journal(alone)


def test_a_request_is_refused_a_second_time_on_its_own_connection(told, signer):
    with Wire(told.nodes["n1"]) as wire:
        ask = signed(signer, wire.greeting, body=("revoke", "nobody"))
        wire.say(ask, ask)
        answers = [msgspec.msgpack.decode(wire.hear(), type=Answer)]
        if answers[0].form != REFUSED:  # both orders are right: the refusal needs no log entry
            answers.append(msgspec.msgpack.decode(wire.hear(), type=Answer))
        assert decode(answers[-1].body) == "it was sent a second time"


def test_a_signed_request_cannot_be_changed(alone, told, signer):
    with Wire(told.nodes["n1"]) as wire:
        ask = signed(signer, wire.greeting)
        wire.say(msgspec.structs.replace(ask, body=encode((*ISSUE[:3], "my house", 0.0))))
        assert "not made for this request" in wire.refusal()
    assert "captured" not in requests(alone)


def test_changes_need_a_signature_of_an_operator_and_reads_need_none(told, signer):
    address = parse_address(told.nodes["n1"])
    with ServiceConnection(address, told.name) as anybody:
        assert anybody.ask(("state-hash",), timeout=5)
        with pytest.raises(RefusedError, match="takes an operator's signature"):
            anybody.ask(ISSUE, timeout=5)
    with (
        ServiceConnection(address, told.name, Signer("mallory", new_secret())) as mallory,
        pytest.raises(RefusedError, match="is no operator"),
    ):
        mallory.ask(ISSUE, timeout=5)
    with (
        ServiceConnection(address, told.name, Signer(signer.name, new_secret())) as mallory,
        pytest.raises(RefusedError, match="not made for"),
    ):
        mallory.ask(ISSUE, timeout=5)


@pytest.mark.parametrize("body", [("append", "x", ("revoke", "registry")), ("store", b"x"), ("no such thing",), "status", None])
def test_clients_may_not_send_node_to_node_requests(told, signer, body):
    refused = pytest.raises(RefusedError, match="only members may make it")
    with ServiceConnection(parse_address(told.nodes["n1"]), told.name, signer) as connection, refused:
        connection.ask(body, timeout=5)


def test_a_member_must_prove_the_cluster_secret(alone, told):
    with Wire(told.nodes["n1"]) as wire:
        nonce = new_secret()
        wire.say(Introduction("log", nonce, member_proof(new_secret(), "member", wire.greeting, "log", nonce)))
        assert wire.hear() is None
    assert "does not know the cluster's secret" in journal(alone)


def test_a_request_that_is_too_long_is_refused_before_it_is_read(alone, told):
    with Wire(told.nodes["n1"]) as wire:
        wire.socket.sendall((REQUEST + 1).to_bytes(4, "big") + b"x" * 100)
        assert wire.hear() is None
    assert f"{REQUEST + 1:,} bytes was announced" in journal(alone)


@pytest.mark.parametrize("data", [b"", b"\xc1", b"GET / HTTP/1.1\r\n\r\n", b"\x93\xa3ask", encode((1, 2, 3))])
def test_garbage_ends_its_connection_and_nothing_else(alone, told, data):
    with Wire(told.nodes["n1"]) as wire:
        wire.socket.sendall(frame(data) + data)
        assert wire.hear() is None
    assert alone.run("documents").code == 0


def test_a_client_notices_that_it_has_reached_another_cluster(told):
    with pytest.raises(UnreachableError, match=f"cluster {told.name} listens at .* not elsewhere"):
        ServiceConnection(parse_address(told.nodes["n1"]), "elsewhere")


def test_the_request_for_a_new_key_does_not_hold_its_secret(alone, monkeypatch):
    captured = bytes(range(32))
    monkeypatch.setattr("killpoint.model.civictrust.command.keys.new_secret", lambda: captured)
    assert civictrust("keys", "register", "harbour", "--cluster", alone.folder).code == 0
    (row,) = [row for row in civictrust("keys", "list", "--json", "--cluster", alone.folder).json["keys"] if row["issuer"] == "harbour"]
    ring = read(alone.folder / "n1" / NODE, Node).make_key_ring()
    assert row["public"] == public_of(ring.derive_secret(captured)).hex() != public_of(captured).hex()
    assert KeyRing((), "another passphrase").derive_secret(captured) != ring.derive_secret(captured)
