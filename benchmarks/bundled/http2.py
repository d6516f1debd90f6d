"""Compare the HTTP/2 cost of one gRPC call in Killpoint's implementation and in the h2 library, with both sides in memory.

python -m benchmarks.bundled.http2
"""

import time
from collections.abc import Callable

from benchmarks.support.command import Parser
from benchmarks.support.optional import has_packages, require_extra

with require_extra("statehouse"):
    from killpoint.model.statehouse.grpc_channel import encode_request_headers
    from killpoint.model.statehouse.grpc_http2 import Http2, encode_header_block

CALLS = 20_000
REQUEST, ANSWER = b"x" * 60, b"y" * 20
PATH = "/statehouse.v1.StatehouseService/Write"
HEADERS = [(b":status", b"200"), (b"content-type", b"application/grpc")]
TRAILERS = [(b"grpc-status", b"0")]


def ours() -> Callable[[], None]:
    """Return a function that makes one call over Killpoint's HTTP/2 connections."""
    client, server = Http2(client=True), Http2(client=False)
    block, headers, trailers = encode_request_headers(PATH, "localhost:50051"), encode_header_block(HEADERS), encode_header_block(TRAILERS)

    def hand(source: Http2, target: Http2) -> None:
        data, source.out = bytes(source.out), bytearray()
        target.receive(data)

    def call() -> None:
        stream = client.send_request(block, REQUEST)
        hand(client, server)
        server.send_fields(stream, headers)
        server.send(stream, ANSWER)
        server.finish(stream, trailers)
        hand(server, client)

    return call


def library() -> Callable[[], None]:
    """Return a function that makes the same call over h2 connections."""
    from h2.config import H2Configuration  # noqa: PLC0415  # optional
    from h2.connection import H2Connection  # noqa: PLC0415

    # Header validation is turned off, which favours h2.
    checks = {f"{what}_{way}_headers": False for what in ("validate", "normalize") for way in ("inbound", "outbound")}
    client, server = (H2Connection(H2Configuration(client_side=side, header_encoding=None, **checks)) for side in (True, False))
    request = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", PATH.encode()), (b":authority", b"localhost:50051")]
    request += [(b"te", b"trailers"), (b"content-type", b"application/grpc"), (b"user-agent", b"killpoint-statehouse")]
    client.initiate_connection()
    server.initiate_connection()

    def call() -> None:
        stream = client.get_next_available_stream_id()
        client.send_headers(stream, request)
        client.send_data(stream, REQUEST, end_stream=True)
        server.receive_data(client.data_to_send())
        server.acknowledge_received_data(len(REQUEST), stream)
        server.send_headers(stream, HEADERS)
        server.send_data(stream, ANSWER)
        server.send_headers(stream, TRAILERS, end_stream=True)
        client.receive_data(server.data_to_send())
        client.acknowledge_received_data(len(ANSWER), stream)

    return call


def measure_call(call: Callable[[], None], number: int) -> float:
    """Return the CPU microseconds per call, after a warm-up."""
    for _ in range(100):
        call()
    began = time.process_time()
    for _ in range(number):
        call()
    return (time.process_time() - began) / number * 1e6


def main() -> None:
    """Measure, and print one line for each implementation."""
    Parser(__doc__).parse_args()
    own = measure_call(ours(), CALLS)
    print(f"Killpoint {own:.0f} µs")
    if has_packages("h2"):
        other = measure_call(library(), CALLS // 10)
        print(f"h2 {other:.0f} µs: {other / own:.0f} times as long")


if __name__ == "__main__":
    main()
