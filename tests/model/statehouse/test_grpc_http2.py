"""The HTTP/2 implementation against the h2 library, as client and as server, and against invalid input."""

import pytest

pytest.importorskip("h2")

import h2.config
import h2.connection
import h2.events
import h2.settings
from hypothesis import given, settings
from hypothesis import strategies as st

from killpoint.model.statehouse.grpc_http2 import PREFACE, Data, Fields, GoAway, Http2, Reset, encode_header_block

REQUEST = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/a"), (b":authority", b"x"), (b"content-type", b"application/grpc")]
ANSWER = encode_header_block([(b":status", b"200"), (b"content-type", b"application/grpc")])
DONE = encode_header_block([(b"grpc-status", b"0"), (b"grpc-message", b"x" * 300)])


def take(side: Http2) -> bytes:
    data, side.out = bytes(side.out), bytearray()
    return data


def library(*, client: bool) -> h2.connection.H2Connection:
    made = h2.connection.H2Connection(h2.config.H2Configuration(client_side=client, header_encoding=None))
    made.initiate_connection()
    return made


def settle(ours: Http2, theirs: h2.connection.H2Connection) -> tuple[list[object], list[h2.events.Event]]:
    """Exchange bytes until neither side has more to send.  The library acknowledges all data."""
    seen: list[object] = []
    told: list[h2.events.Event] = []
    while True:
        sent, received = theirs.data_to_send(), take(ours)
        if not sent and not received:
            return seen, told
        seen += ours.receive(sent)
        for event in theirs.receive_data(received):
            told.append(event)
            if isinstance(event, h2.events.DataReceived):
                theirs.acknowledge_received_data(event.flow_controlled_length, event.stream_id)


def body(told: list[h2.events.Event]) -> bytes:
    return b"".join(event.data for event in told if isinstance(event, h2.events.DataReceived))


def test_calls_of_the_library_are_served_and_large_bodies_wait_for_room_both_ways() -> None:
    ours, theirs = Http2(client=False), library(client=True)
    settle(ours, theirs)
    for stream in (1, 3, 5):
        theirs.send_headers(stream, REQUEST)
        sent = bytes(range(256)) * 4000
        seen: list[object] = []
        rest = sent
        while rest:
            size = min(theirs.local_flow_control_window(stream), theirs.max_outbound_frame_size, len(rest))
            theirs.send_data(stream, rest[:size], end_stream=size == len(rest))
            rest = rest[size:]
            seen += settle(ours, theirs)[0]
        assert isinstance(seen[0], Fields)
        assert dict(seen[0].fields) == dict(REQUEST)
        assert b"".join(event.data for event in seen if isinstance(event, Data)) == sent
        assert [event.ended for event in seen if isinstance(event, Data)][-1]
        ours.send_fields(stream, ANSWER)
        ours.send(stream, sent)
        ours.finish(stream, DONE)
        _, told = settle(ours, theirs)
        assert body(told) == sent
        assert any(isinstance(event, h2.events.TrailersReceived) for event in told)
        assert ours.idle


def test_calls_are_made_to_the_library() -> None:
    ours, theirs = Http2(client=True), library(client=False)
    for _ in range(3):
        stream = ours.send_request(encode_header_block(REQUEST), b"question" * 20_000)
        _, told = settle(ours, theirs)
        assert body(told) == b"question" * 20_000
        theirs.send_headers(stream, [(b":status", b"200"), (b"content-type", b"application/grpc")])
        theirs.send_data(stream, b"answer")
        theirs.send_headers(stream, [(b"grpc-status", b"0")], end_stream=True)
        seen, _ = settle(ours, theirs)
        assert [type(event) for event in seen] == [Fields, Data, Fields]
        assert ours.idle


def test_a_window_that_shrinks_while_data_wait_is_respected() -> None:
    ours, theirs = Http2(client=False), library(client=True)
    settle(ours, theirs)
    theirs.send_headers(1, REQUEST, end_stream=True)
    theirs.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: 100})
    settle(ours, theirs)
    ours.send_fields(1, ANSWER)
    ours.send(1, b"x" * 1000)
    ours.finish(1, DONE)
    assert ours.blocked_bytes(1) == 900
    _, told = settle(ours, theirs)
    assert body(told) == b"x" * 1000
    assert ours.blocked_bytes(1) == 0


def test_the_same_bytes_mean_other_fields_once_the_table_has_changed() -> None:
    ours, theirs = Http2(client=False), library(client=True)
    for number in range(100):
        stream = 2 * number + 1
        fields = [*REQUEST, (b"x-number", b"%d" % (number // 3)), (b"x-long", b"y" * (number // 5 * 40))]
        theirs.send_headers(stream, fields, end_stream=True)
        (event,) = (event for event in settle(ours, theirs)[0] if isinstance(event, Fields))
        assert dict(event.fields) == dict(fields)
        ours.finish(stream, ANSWER)


def test_a_table_size_change_is_acknowledged_in_the_next_headers() -> None:
    ours, theirs = Http2(client=False), library(client=True)
    theirs.update_settings({h2.settings.SettingCodes.HEADER_TABLE_SIZE: 0})
    settle(ours, theirs)
    for stream in (1, 3):
        theirs.send_headers(stream, REQUEST, end_stream=True)
        settle(ours, theirs)
        ours.finish(stream, ANSWER)
        assert any(isinstance(event, h2.events.StreamEnded) for event in settle(ours, theirs)[1])


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload


def server() -> Http2:
    begun = Http2(client=False)
    begun.receive(PREFACE + frame(4, 0, 0))
    take(begun)
    return begun


BLOCK = encode_header_block(REQUEST)

BROKEN = {
    "no HTTP/2 at all": (b"GET / HTTP/1.1\r\n", "did not send HTTP/2"),
    "no settings first": (PREFACE + frame(6, 0, 0, bytes(8)), "not SETTINGS"),
}

BROKEN_LATER = {
    "a frame beyond the limit": (b"\xff\xff\xff\0\0\0\0\0\1" + bytes(17000), "more than 16384"),
    "data of no stream": (frame(0, 0, 7, b"x"), "stream 7 was never opened"),
    "data of the connection": (frame(0, 0, 0, b"x"), "stream 0 was never opened"),
    "a stream that only servers begin": (frame(1, 5, 2, BLOCK), "stream 2 was never opened"),
    "padding beyond the frame": (frame(1, 0xD, 1, b"\xff" + BLOCK), "more padding"),
    "a header block cut by another frame": (frame(1, 1, 1, BLOCK[:5]) + frame(6, 0, 0, bytes(8)), "interrupted a header block"),
    "the rest of no header block": (frame(9, 4, 1, BLOCK), "no preceding HEADERS"),
    "an endless header block": (frame(1, 1, 1, bytes(16000)) + frame(9, 0, 1, bytes(16000)) * 70, "more than 1048576 bytes"),
    "a compression that means nothing": (frame(1, 5, 1, b"\xff\xff\xff\xff\x0f"), "cannot be read"),
    "a header bomb": (frame(1, 5, 1, b"\x40\x01a\x7f\x81\x1e" + b"b" * 3968 + b"\xbe" * 5000), "cannot be read"),
    "a window that grows by nothing": (frame(8, 0, 0, bytes(4)), "window increment 0"),
    "a window that overflows": (frame(8, 0, 0, b"\x7f\xff\xff\xff"), "window increment"),
    "settings of a strange length": (frame(4, 0, 0, b"x"), "invalid length"),
    "a push": (frame(5, 4, 1, bytes(4)), "push is not supported"),
    "a ping of a stream": (frame(6, 0, 1, bytes(8)), "stream id 0"),
    "a short priority": (frame(2, 0, 1, b"x"), "must have 5 bytes"),
    "a priority of the connection": (frame(2, 0, 0, bytes(5)), "needs a stream"),
    "a push setting of 2": (frame(4, 0, 0, b"\0\2\0\0\0\2"), "cannot be 2"),
    "a falling stream id": (frame(1, 5, 5, BLOCK) + frame(1, 5, 3, BLOCK), "above 5"),
    "a short ping": (frame(6, 0, 0, b"x"), "must have 8 bytes"),
}


@pytest.mark.parametrize("what", BROKEN | BROKEN_LATER)
def test_a_protocol_violation_ends_the_connection_with_a_reason(what: str) -> None:
    ours = server() if what in BROKEN_LATER else Http2(client=False)
    sent, reason = (BROKEN | BROKEN_LATER)[what]
    ours.receive(sent)
    assert reason in ours.over
    assert ours.over.encode() in take(ours)
    assert ours.receive(frame(6, 0, 0, bytes(8))) == []


@pytest.mark.parametrize("size", [100, 16384, 16385, 100_000])
def test_the_start_of_a_frame_is_never_delivered(size: int) -> None:
    ours = server()
    ours.receive(frame(1, 4, 1, BLOCK))
    assert ours.receive(frame(0, 1, 1, bytes(size))[:14]) == []
    assert bool(ours.over) == (size > 16384)


@pytest.mark.parametrize(
    "field", [(b"Upper", b""), (b":path", b"/b"), (b"connection", b"close"), (b"te", b"gzip"), (b"a", b"\n"), (b"", b"")]
)
def test_a_malformed_field_resets_only_its_stream(field: tuple[bytes, bytes]) -> None:
    malformed = BLOCK + encode_header_block([field])
    seen = server().receive(frame(1, 5, 1, malformed) + frame(1, 5, 3, malformed) + frame(1, 5, 5, BLOCK))
    assert seen == [Reset(1, 1), Reset(3, 1), Fields(5, dict(REQUEST), ended=True)]


def test_oversized_fields_reach_their_stream_and_keep_the_table_in_step() -> None:
    ours, theirs = Http2(client=False), library(client=True)
    theirs.send_headers(1, [*REQUEST, (b"x-large", b"x" * 20_000), (b"x-small", b"kept")], end_stream=True)
    theirs.send_headers(3, [*REQUEST, (b"x-small", b"kept")], end_stream=True)
    seen = [event for event in settle(ours, theirs)[0] if isinstance(event, Fields)]
    assert [(event.oversized, event.fields[b"x-small"]) for event in seen] == [(True, b"kept"), (False, b"kept")]


def test_more_streams_than_allowed_are_refused_and_a_reset_makes_room() -> None:
    ours = server()
    seen = ours.receive(b"".join(frame(1, 5, stream, BLOCK) for stream in range(1, 203, 2)))
    assert len(seen) == 100
    assert take(ours) == frame(3, 0, 201, (7).to_bytes(4, "big"))
    assert ours.receive(frame(3, 0, 1, (8).to_bytes(4, "big"))) == [Reset(1, 8)]
    assert len(ours.receive(frame(1, 5, 203, BLOCK))) == 1


def test_after_goaway_open_streams_finish_and_new_ones_are_ignored() -> None:
    ours = server()
    ours.receive(frame(1, 4, 1, BLOCK))
    ours.send_goaway()
    assert ours.receive(frame(1, 4, 3, BLOCK) + frame(0, 1, 3, b"x")) == []
    assert ours.receive(frame(0, 1, 1, b"x")) == [Data(1, b"x", ended=True)]
    client = Http2(client=True)
    (away,) = client.receive(frame(4, 0, 0) + take(ours))
    assert isinstance(away, GoAway)
    assert away.last == 1


@pytest.mark.medium
@settings(max_examples=200, deadline=None, derandomize=True, database=None)
@given(
    st.lists(st.tuples(st.integers(0, 11), st.integers(0, 255), st.integers(0, 5), st.binary(max_size=30) | st.just(BLOCK)), max_size=12)
)
def test_arbitrary_frames_never_raise_and_parse_the_same_in_pieces(frames: list[tuple[int, int, int, bytes]]) -> None:
    data = b"".join(frame(*one) for one in frames)
    whole, pieces = server(), server()
    seen = whole.receive(data)
    assert [event for at in range(len(data)) for event in pieces.receive(data[at : at + 1])] == seen
    assert (pieces.out, pieces.over) == (whole.out, whole.over)
