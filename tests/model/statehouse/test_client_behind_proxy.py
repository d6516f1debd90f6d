"""Only the daemon's own answer promises that nothing was applied, and a pause ends no transaction."""

from contextlib import suppress
from functools import partial

import pytest
import trio
from simulated import client, world

from killpoint.model.statehouse.client import ConnectionError as ConnectionFailed
from killpoint.model.statehouse.client import Statehouse, TransactionError, UnknownOutcomeError
from killpoint.model.statehouse.grpc_http2 import Fields, Http2, encode_header_block
from killpoint.model.statehouse.grpc_status import Status

GRPC = [(b":status", b"200"), (b"content-type", b"application/grpc")]


def send_status(status, http, stream):
    http.finish(stream, encode_header_block([*GRPC, (b"grpc-status", b"%d" % status), (b"grpc-message", b"upstream")]))


def send_page(code, http, stream):
    http.send_fields(stream, encode_header_block([(b":status", code), (b"content-type", b"text/html")]))
    http.send(stream, b"<html>Bad Gateway</html>")


def proxy(path, answer):
    """Return a host that forwards each call, but loses the response to the first call of `path` and sends `answer` instead."""
    lost = []

    async def relay(near):
        http = Http2(client=False)
        async with near, await trio.open_tcp_stream("server", 50051) as far:
            async for request in near:
                calls = [event.stream for event in http.receive(request) if type(event) is Fields and path in event.fields[b":path"]]
                await far.send_all(request)
                response = b""
                with trio.move_on_after(0.2):
                    async for part in far:
                        response += part
                if calls and not lost:
                    lost.append(response)
                    http.out.clear()
                    answer(http, calls[0])
                    response = bytes(http.out)
                await near.send_all(response)

    async def main(host):
        async def relay_quietly(near):
            with suppress(trio.BrokenResourceError):
                await relay(near)

        host.observe(done=True)
        await trio.serve_tcp(relay_quietly, 50051)

    return main


def run_behind(path, answer, act):
    async def program(host):
        await trio.sleep(1)
        async with Statehouse("proxy:50051") as statehouse:
            await act(statehouse)
        host.observe(done=True)

    world({"proxy": proxy(path, answer), "client": program})


ANSWERS = {status.name: (partial(send_status, status), status is Status.UNAVAILABLE) for status in Status if status}
ANSWERS |= {code.decode(): (partial(send_page, code), code == b"502") for code in (b"502", b"403", b"200")}


@pytest.mark.medium
@pytest.mark.parametrize("name", ANSWERS)
@pytest.mark.parametrize("staged", [True, False])
def test_no_answer_of_a_proxy_denies_an_applied_commit(name, staged):
    answer, is_retried = ANSWERS[name]

    async def act(statehouse):
        tx = statehouse.begin_transaction(staged=staged)
        await tx.write("a", "k", {})
        if not is_retried:
            with pytest.raises(UnknownOutcomeError, match=r"upstream|HTTP status"):
                await tx.commit()
        assert await tx.commit() == await tx.commit() == 1
        assert (await statehouse.get_state("a", "k")).version == 1

    run_behind(b"/Commit" if staged else b"/Apply", answer, act)


@pytest.mark.medium
@pytest.mark.parametrize("name", ["UNAVAILABLE", "INTERNAL", "502"])
def test_a_write_that_seemed_to_fail_is_never_committed(name):
    async def act(statehouse):
        tx = statehouse.begin_transaction()
        with pytest.raises(ConnectionFailed):
            await tx.write("a", "k", {})
        with pytest.raises(TransactionError, match="a write was lost"):
            await tx.commit()
        assert not (await statehouse.get_state("a", "k")).exists

    run_behind(b"/Write", ANSWERS[name][0], act)


@pytest.mark.medium
@pytest.mark.parametrize("pause", [29, 65, 90, 100, 500])
def test_a_transaction_outlasts_its_idle_connection(pause):
    async def act(_host, statehouse):
        async with statehouse.begin_transaction(timeout_ms=600_000) as tx:
            await tx.write("a", "question", {})
            await trio.sleep(pause)
            await tx.write("a", "answer", {})
        assert await statehouse.list_keys("a") == ["answer", "question"]

    world({"client": client(act)}, seconds=pause + 20)
