"""A server that closes connections hides no stall, and data that expires or runs out does not look like one."""

from math import inf

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, Unknown, faults, operation
from killpoint.sim.base.marks import RECOVERY
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

PASS, WARNING, FAILURE = ("valid", []), ("valid", ["stuck-operation"]), ("invalid", [])


def play(*, idle=inf, age=inf, reconnects=False, has_proxy=False, answers=lambda _host, _count: True, **members):
    """Restart a database that ignores a connection after `idle` seconds without a query, or after `age` seconds in all."""

    async def database(host):
        links, count = {}, 0
        while True:
            message = await host.receive()
            now = trio.current_time()
            if message.body == "connect":
                link = f"{host.incarnation}.{len(links)}"
                links[link] = now, now
                message.reply(link)
            elif message.body in links:
                opened, used = links[message.body]
                if now - used < idle and now - opened < age:
                    links[message.body] = opened, now
                    count += 1
                    message.reply("rows" if answers(host, count) else "error")

    async def ask(host, memory):
        with trio.move_on_after(0.05):
            if not memory:
                memory["link"] = await host.request("db", "connect", timeout=1)
            return await host.request("db", memory["link"], timeout=1)
        if reconnects:
            memory.clear()
        return "error"

    async def proxy(host):
        memory = {}
        while True:
            message = await host.receive()
            message.reply("up" if message.body == "ping" else await ask(host, memory))

    class Shop(Scenario):
        hosts = {"db": database, "web": proxy}  # noqa: RUF012
        clients = 1
        recovery_time = 120

        @operation()
        async def query(self, client):
            reply = await (client.request("web", "query", timeout=1) if has_proxy else ask(client, client.memory))
            if reply != "rows":
                raise Unknown(reply)

        @operation()
        async def ping(self, client):
            await client.request("web", "ping", timeout=1)

    actions = Call(0.1, "c1", "query"), Inject(1.0, faults.Kill(target="db", duration=0.1))
    return run(Schedule("Shop", 0, actions, budget="unlimited"), type("Shop", (Shop,), members))


def summarize(**shape):
    record = play(**shape)
    return record.status, [doubt.code for doubt in record.doubts]


@pytest.mark.parametrize("idle", [10, 60, inf])
@pytest.mark.parametrize(("shape", "expected"), [({"has_proxy": True}, FAILURE), ({"clients_under_test": True}, FAILURE), ({}, WARNING)])
def test_an_idle_timeout_changes_no_result(idle, shape, expected):
    assert summarize(idle=idle, **shape) == expected
    assert summarize(idle=idle, reconnects=True, **shape) == PASS


@pytest.mark.parametrize("limit", [{"idle": 0.5}, {"age": 30}])
def test_a_client_under_test_is_not_excused_by_needing_a_restart_without_faults(limit):
    assert "only when the clients were restarted" in play(clients_under_test=True, **limit).failure.reason
    assert summarize(clients_under_test=True, reconnects=True, **limit) == PASS


@pytest.mark.parametrize("idle", [0.5, 10, 60])
def test_one_error_after_each_silence_does_not_excuse_a_broken_server(idle):
    assert summarize(idle=idle, reconnects=True, answers=lambda host, _: host.incarnation == 1) == FAILURE


@pytest.mark.parametrize("is_tested", [False, True])
@pytest.mark.parametrize(
    "answers",
    [
        pytest.param(lambda host, _: host.incarnation == 1 and host.world.now < 50, id="expires during a slow recovery"),
        pytest.param(lambda host, count: host.incarnation == 1 and count < 70, id="sold out"),
    ],
)
def test_a_call_that_ends_under_traffic_too_is_no_violation(answers, is_tested):
    record = play(reconnects=True, answers=answers, clients_under_test=is_tested)
    assert (record.status, list(record.doubts)) == PASS
    mark = record.marks[RECOVERY]
    assert mark.is_unanswered
    assert "query() keeps ending with" in mark.reason
