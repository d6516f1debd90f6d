"""Slow, misbehaving and vanished clients do not affect the server's other clients."""

from collections.abc import Awaitable, Callable
from functools import partial

import pytest
import trio
from simulated import SETTINGS, check, client, world

from killpoint.model.statehouse import messages as m
from killpoint.model.statehouse.client import ConnectionError as ConnectionFailed
from killpoint.model.statehouse.client import Statehouse
from killpoint.model.statehouse.daemon import live
from killpoint.model.statehouse.grpc_channel import Channel, encode_request_headers
from killpoint.model.statehouse.grpc_http2 import Data, Event, Fields, GoAway, Http2, Reset, encode_header_block
from killpoint.model.statehouse.grpc_server import Lasting, Prompt, Server
from killpoint.model.statehouse.grpc_status import RpcError, Status, build_trailers, frame, read_message, read_status, read_timeout
from killpoint.model.statehouse.server import explain, listen
from killpoint.model.statehouse.storage import DamageError
from killpoint.sim.host import Host
from killpoint.sim.world import World

Raw = Callable[[trio.SocketStream], Awaitable[object]]


def raw(act: Raw) -> Callable[[Host], Awaitable[None]]:
    """Return a host program that runs a function on a raw connection."""

    async def program(host: Host) -> None:
        stream = await trio.open_tcp_stream("server", 50051)
        host.observe(result=await act(stream), done=True)

    return program


async def steady(host: Host, statehouse: Statehouse) -> None:
    """Run a well-behaved client, which must get each response within a second."""
    for number in range(30):
        with trio.fail_after(1.0):
            async with statehouse.begin_transaction() as tx:
                await tx.write("steady", "k", {"n": number})
        await trio.sleep(0.2)
    assert (await statehouse.get_state("steady", "k")).version == 30


def played(act: Raw) -> object:
    made = world({"odd": raw(act), "steady": client(steady)}, seconds=200.0)
    return made.machines["odd"].observed["result"]


async def until_closed(stream: trio.SocketStream) -> bytes:
    """Return all bytes that the server sends before it closes the connection."""
    received = b""
    try:
        while data := await stream.receive_some():
            received += data
    except trio.BrokenResourceError:
        pass
    return received


async def talk(stream: trio.SocketStream, http: Http2, until: Callable[[list[Event]], bool]) -> list[Event]:
    """Exchange bytes until an event arrives."""
    events: list[Event] = []
    while not until(events):
        data, http.out = bytes(http.out), bytearray()
        if data:
            await stream.send_all(data)
        received = await stream.receive_some()
        assert received, f"the server hung up after {events}"
        events += http.receive(received)
    return events


def ended(events: list[Event]) -> bool:
    return any(isinstance(event, Fields) and event.ended for event in events)


def block(method: str, *more: tuple[bytes, bytes]) -> bytes:
    return encode_request_headers(f"/{m.SERVICE}/{method}", "server") + encode_header_block(more)


def test_garbage_is_answered_with_a_reason_and_a_closed_connection() -> None:
    async def act(stream: trio.SocketStream) -> bytes:
        await stream.send_all(b"GET / HTTP/1.1\r\nhost: server\r\n\r\n")
        return await until_closed(stream)

    told = played(act)
    assert isinstance(told, bytes)
    assert b"this is a gRPC service" in told


@pytest.mark.parametrize("size", [0, 5, 40, 60])
def test_a_client_that_stalls_in_its_preface_is_disconnected(size: int) -> None:
    async def act(stream: trio.SocketStream) -> float:
        http = Http2(client=True)
        http.send_request(block("Health"), frame(b""))
        await stream.send_all(bytes(http.out[:size]))
        began = trio.current_time()
        await until_closed(stream)
        return trio.current_time() - began

    waited = played(act)
    assert isinstance(waited, float)
    assert 10 < waited < 100


def test_a_disconnect_within_a_message_is_harmless() -> None:
    async def act(stream: trio.SocketStream) -> None:
        http = Http2(client=True)
        http.send_request(block("Write"), frame(m.encode(m.WriteRequest("t", "", "a", "k", {"x": "y" * 1000}))))
        await stream.send_all(bytes(http.out[:-500]))
        await stream.aclose()

    assert played(act) is None


@pytest.mark.parametrize("withheld", [1, 14])
def test_an_unfinished_request_ends_at_its_deadline(withheld: int) -> None:
    async def act(stream: trio.SocketStream) -> tuple[bytes, int]:
        http = Http2(client=True)
        http.send_request(block("Health", (b"grpc-timeout", b"1S")), frame(b""))  # its earlier timer must not clear the next one
        await talk(stream, http, ended)
        http.send_request(block("Health", (b"grpc-timeout", b"2S")), frame(b""))
        del http.out[-withheld:]
        began = trio.current_time()
        (event,) = await talk(stream, http, ended)
        return event.fields[b"grpc-status"], round(trio.current_time() - began)

    assert played(act) == (b"%d" % Status.DEADLINE_EXCEEDED, 2)


@pytest.mark.parametrize("length", [b"4", b"5", b"6", b"five"])
def test_a_request_runs_only_if_it_has_its_announced_length(length: bytes) -> None:
    async def act(stream: trio.SocketStream) -> bool:
        http = Http2(client=True)
        http.send_request(block("Health", (b"content-length", length)), frame(b""))
        return await talk(stream, http, bool) == [Reset(1, 1)]

    assert played(act) == (length != b"5")


@pytest.mark.medium
def test_a_reply_to_a_closing_connection_raises_nothing_in_the_replying_task() -> None:
    async def serve(host: Host) -> None:
        async def reply_in_every_turn(reply: Callable[[bytes], None]) -> None:
            (connection,) = server.connections
            connection.http.out += bytes(8_000_000)  # more than the socket takes
            connection.scope.cancel()
            for _ in range(10):
                reply(b"")
                await trio.lowlevel.checkpoint()

        async with trio.open_nursery() as nursery:
            server = Server(
                {f"/{m.SERVICE}/Late": Lasting(lambda _, reply: nursery.start_soon(reply_in_every_turn, reply))}, explain, print
            )
            await server.serve((await listen("0.0.0.0:50051"))[0])

    async def call(host: Host) -> None:
        for _ in range(8):
            async with await trio.open_tcp_stream("server", 50051) as stream:
                http = Http2(client=True)
                http.send_request(block("Late"), frame(b""))
                await stream.send_all(bytes(http.out))
                await trio.sleep(2)
        host.observe(done=True)

    world({"server": serve, "odd": call})


def test_a_message_beyond_the_limit_is_refused_before_it_has_come() -> None:
    async def act(stream: trio.SocketStream) -> tuple[int, str]:
        http = Http2(client=True)
        http.send_request(block("Write"), b"\0" + (100_000_000).to_bytes(4, "big") + bytes(100_000))
        events = await talk(stream, http, ended)
        error = read_status(events[0].fields)  # type: ignore[union-attr]
        assert error is not None
        return int(error.status), error.message

    assert played(act) == (Status.RESOURCE_EXHAUSTED, "the message has 100000000 bytes, and 4000000 are allowed")


WRONG = {
    "another method": ("Fly", frame(b""), (), Status.UNIMPLEMENTED, "there is no method /statehouse.v1.StatehouseService/Fly"),
    "a compressed message": ("Health", b"\1\0\0\0\0", (), Status.UNIMPLEMENTED, "compressed"),
    "no message": ("Health", b"", (), Status.UNIMPLEMENTED, "exactly one message"),
    "two messages": ("Health", frame(b"") * 2, (), Status.UNIMPLEMENTED, "exactly one message"),
    "half a message": ("Health", frame(b"ab")[:-1], (), Status.INTERNAL, "ends within a message"),
    "bytes that are no message": ("Commit", frame(b"\x0a\xff"), (), Status.INTERNAL, "not a valid CommitRequest"),
    "a strange deadline": ("Health", frame(b""), ((b"grpc-timeout", b"soon"),), Status.INTERNAL, "up to 8 digits"),
}


@pytest.mark.parametrize("what", WRONG)
def test_a_wrong_call_ends_with_a_status_and_the_next_one_on_the_connection_is_answered(what: str) -> None:
    method, body, more, status, said = WRONG[what]

    async def act(stream: trio.SocketStream) -> tuple[int, str]:
        http = Http2(client=True)
        http.send_request(block(method, *more), body)
        events = await talk(stream, http, ended)
        error = read_status(events[0].fields)  # type: ignore[union-attr]
        http.send_request(block("Health"), frame(b""))
        answered = await talk(stream, http, ended)
        assert m.decode(m.HealthResponse, answered[1].data[5:]).status == "ok"  # type: ignore[union-attr]
        assert error is not None
        return int(error.status), error.message

    told = played(act)
    assert isinstance(told, tuple)
    assert told[0] == status
    assert said in told[1]


def test_a_compressed_message_is_answered_with_the_accepted_encodings() -> None:
    with pytest.raises(RpcError) as raised:
        read_message(b"\1\0\0\0\0", 10)
    assert (b"grpc-accept-encoding", b"identity") in build_trailers(raised.value)


@pytest.mark.medium
def test_the_same_clients_make_the_same_run() -> None:
    def digest() -> str:
        return world({"a": client(steady)}, seconds=30.0).event_log.digest.hexdigest()

    assert digest() == digest()


def test_calls_that_come_together_are_answered_in_order() -> None:
    async def act(stream: trio.SocketStream) -> tuple[int, ...]:
        http = Http2(client=True)
        for _ in range(50):
            http.send_request(block("Health"), frame(b""))
        events = await talk(stream, http, lambda events: sum(isinstance(event, Fields) and event.ended for event in events) == 50)
        return tuple(event.stream for event in events if isinstance(event, Data))

    assert played(act) == tuple(range(1, 100, 2))


async def fill(statehouse: Statehouse, count: int) -> None:
    for number in range(count):
        async with statehouse.begin_transaction(staged=False) as tx:
            await tx.write("much", "k", {"text": "x" * 100_000, "n": number})


@pytest.mark.medium
def test_a_replay_follows_its_readers_pace_and_stops_on_cancel() -> None:
    async def act(host: Host, statehouse: Statehouse) -> None:
        await fill(statehouse, 40)
        stream = await trio.open_tcp_stream("server", 50051)
        http = Http2(client=True)
        first = http.send_request(block("Replay"), frame(m.encode(m.ReplayRequest("default", "much"))))
        events = await talk(stream, http, lambda events: len(events) > 3)
        await trio.sleep(5.0)  # virtual time: the server must cope with output that it cannot send
        http.reset(first, 8)
        http.send_request(block("Health"), frame(b""))
        assert not ended(events)
        await talk(stream, http, lambda events: any(isinstance(event, Fields) and event.stream == 3 for event in events))
        assert [event.commit_ts async for event in statehouse.replay("much")] == list(range(1, 41))

    world({"reader": client(act)}, seconds=30.0)


@pytest.mark.medium
def test_a_stopping_server_finishes_open_calls_and_accepts_no_new_ones() -> None:
    async def ending(host: Host) -> None:
        stop, began = trio.Event(), trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(partial(live, SETTINGS, log=lambda _: None, create=True, stop=stop))
            await trio.sleep(5.0)
            stop.set()
        host.observe(ended=trio.current_time() - began)

    async def act(host: Host, statehouse: Statehouse) -> None:
        later = trio.current_time() + 5.5
        await fill(statehouse, 40)
        stream = await trio.open_tcp_stream("server", 50051)
        http = Http2(client=True)
        http.send_request(block("Replay"), frame(m.encode(m.ReplayRequest("default", "much"))))
        events = await talk(stream, http, lambda events: len(events) > 3)
        await trio.sleep_until(later)
        http.send_request(block("Health"), frame(b""))
        events += await talk(stream, http, ended)
        assert [event.last for event in events if isinstance(event, GoAway)] == [1]
        assert [event.stream for event in events if isinstance(event, Fields)] == [1, 1]
        assert await until_closed(stream) == b""
        with pytest.raises(ConnectionFailed):
            await statehouse.health()

    made = World({"server": ending, "reader": client(act)}, seed=1, trace=True)
    made.boot()
    made.advance(30.0)
    check(made)
    assert 5.5 < made.machines["server"].observed["ended"] < 6.0


@pytest.mark.medium
def test_a_call_ends_at_its_deadline_however_long_its_reader_sleeps() -> None:
    async def act(host: Host, statehouse: Statehouse) -> None:
        await fill(statehouse, 40)
        stream = await trio.open_tcp_stream("server", 50051)
        http = Http2(client=True)
        http.send_request(block("Replay", (b"grpc-timeout", b"1500m")), frame(m.encode(m.ReplayRequest("default", "much"))))
        await stream.send_all(bytes(http.out))
        http.out = bytearray()
        await trio.sleep(3.0)
        events = await talk(stream, http, ended)
        error = read_status(events[-1].fields)  # type: ignore[union-attr]
        assert error is not None
        assert error.status is Status.DEADLINE_EXCEEDED

    world({"reader": client(act)}, seconds=30.0)


def test_a_silent_client_is_pinged_and_dropped_if_it_does_not_answer() -> None:
    async def act(stream: trio.SocketStream) -> tuple[float, int]:
        http = Http2(client=True)
        http.send_request(block("Health"), frame(b""))
        await talk(stream, http, ended)
        began = trio.current_time()
        asked = await stream.receive_some()
        assert asked[3] == 6, "no PING"
        rest = await until_closed(stream)
        return trio.current_time() - began, len(rest)

    told = played(act)
    assert isinstance(told, tuple)
    assert 60 < told[0] < 100


# -- what gRPC adds ------------------------------------------------------------------------------------


def test_messages_of_errors_are_percent_encoded_and_read_back() -> None:
    message = "100 % für\nalle 🎲"
    (_, code), (_, text), more = build_trailers(RpcError(Status.ABORTED, message, {"kind": "x"}))
    assert (code, text, more) == (b"10", b"100 %25 f%C3%BCr%0Aalle %F0%9F%8E%B2", (b"kind", b"x"))
    error = read_status({b"grpc-status": code, b"grpc-message": text, b"kind": b"x"})
    assert error is not None
    assert (error.status, error.message, error.fields["kind"]) == (Status.ABORTED, message, "x")


def test_a_long_message_is_cut_so_that_clients_accept_it() -> None:
    (_, _), (_, text) = build_trailers(RpcError(Status.ABORTED, "🎲" * 5000))
    assert 1000 < len(text) <= 4000
    assert text.endswith(b"...")


@pytest.mark.parametrize(
    ("field", "seconds"), [(b"5S", 5.0), (b"250m", 0.25), (b"1H", 3600.0), (b"2M", 120.0), (b"7u", 7e-6), (b"9n", 9e-9)]
)
def test_deadlines_have_six_units(field: bytes, seconds: float) -> None:
    assert read_timeout(field) == pytest.approx(seconds)


def test_a_message_is_read_as_soon_as_it_is_there() -> None:
    body = frame(b"abc") + frame(b"")
    assert [read_message(body[:size], 10) for size in range(8)] == [None] * 8
    assert read_message(body, 10) == (b"abc", 8)
    assert read_message(body, 10, start=8) == (b"", 13)


def test_a_bug_in_one_method_ends_its_call_and_is_logged() -> None:
    lines: list[str] = []

    async def flawed(host: Host) -> None:
        listeners, _ = await listen("0.0.0.0:50051")
        methods = {"/a": Prompt(lambda _: bytes(1 // 0)), "/b": Prompt(lambda data: data)}
        await Server(methods, lambda _: None, lines.append).serve(listeners)

    async def act(host: Host) -> None:
        async with await Channel.open("server", 50051) as channel:
            with pytest.raises(RpcError, match="ZeroDivisionError") as raised:
                await channel.call(encode_request_headers("/a", "server"), b"")
            assert raised.value.status is Status.UNKNOWN
            assert await channel.call(encode_request_headers("/b", "server"), b"same") == b"same"
        host.observe(done=True)

    made = World({"server": flawed, "c": act}, seed=1, trace=True)
    made.boot()
    made.advance(5.0)
    check(made)
    (line,) = lines
    assert line.startswith("defect: /a failed: ZeroDivisionError: ")


def test_damaged_data_has_its_own_status() -> None:
    told = explain(DamageError("archive 3 cannot be read"))
    assert told is not None
    assert (told.status, told.message) == (Status.DATA_LOSS, "archive 3 cannot be read")
