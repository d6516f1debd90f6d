"""Rate limits, breakers, back-off and idempotency keys neither hide a stall nor look like one."""

import pytest
import trio

from killpoint import Call, Failed, Inject, Scenario, Schedule, Unknown, faults, operation
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

PASS, WARNING, FAILURE = ("valid", []), ("valid", ["stuck-operation"]), ("invalid", [])


def play(start, *, error=Unknown, back_off=0.0, has_ping=True, times=(0, 2, 3, 4, 5, 6), greets=False):
    """Restart a server after one second.  `start(is_restarted)` returns its function from the time to a reply, or to None for silence."""

    async def serve(host):
        answer, began = start(host.incarnation > 1), trio.current_time()
        while True:
            message = await host.receive()
            if reply := "done" if message.body == "ping" else answer(trio.current_time() - began):
                message.reply(reply)

    async def ping(self, client):
        await client.request("db", "ping", timeout=0.5)

    async def order(self, client):
        if greets:
            await ping(self, client)
        reply = "silence"
        with trio.move_on_after(0.5):
            reply = await client.request("db", "order", timeout=1.0)
        if reply != "done":
            await trio.sleep(back_off)
            raise error(reply)

    members = {"hosts": {"db": serve}, "order": operation()(order), "ping": operation()(ping) if has_ping else None}
    actions = [Inject(1.0, faults.Kill(target="db", duration=0.1)), *(Call(at, "c1", "order") for at in times)]
    actions.sort(key=lambda action: action.at)
    record = run(Schedule("Shop", 0, tuple(actions), budget="unlimited"), type("Shop", (Scenario,), members))
    assert all("order()" in doubt.message for doubt in record.doubts)
    return record.status, [doubt.code for doubt in record.doubts]


def limit(most, window, reply="done", excess="busy"):
    served = []

    def answer(now):
        if sum(time > now - window for time in served) >= most:
            return excess
        served.append(now)
        return reply

    return answer


@pytest.mark.parametrize("window", [1, 60])
@pytest.mark.parametrize(("reply", "expected"), [("done", PASS), ("locked", FAILURE), ("busy", FAILURE)])
def test_a_rate_limit_hides_no_stall(window, reply, expected):
    assert play(lambda is_restarted: limit(3, window, reply if is_restarted else "done")) == expected


@pytest.mark.parametrize("window", [1, 60])
@pytest.mark.parametrize(
    ("error", "has_ping", "expected"),
    [(Unknown, True, FAILURE), (Unknown, False, FAILURE), (Failed, False, FAILURE), (Failed, True, WARNING)],
)
def test_a_limiter_must_refill(window, error, has_ping, expected):
    assert play(lambda is_restarted: limit(3, 1e9 if is_restarted else window), error=error, has_ping=has_ping) == expected
    assert play(lambda _: limit(3, window), error=error, has_ping=has_ping) == PASS


@pytest.mark.parametrize(("error", "has_ping"), [(Unknown, True), (Failed, True), (Failed, False)])
@pytest.mark.parametrize(("restarts_timer", "expected"), [(False, PASS), (True, WARNING)])
def test_a_breaker_must_close_under_traffic(error, has_ping, restarts_timer, expected):
    def start(is_restarted):
        closes_at = 40 if is_restarted else 0

        def answer(now):
            nonlocal closes_at
            if restarts_timer and now < closes_at:
                closes_at = now + 40
            return "open" if now < closes_at else "done"

        return answer

    assert play(start, error=error, has_ping=has_ping) == expected


@pytest.mark.parametrize(("reply", "expected"), [("duplicate of 17", PASS), ("in progress", WARNING)])
def test_a_used_idempotency_key_does_not_excuse_a_stuck_one_in_silence(reply, expected):
    def start(is_restarted):
        return limit(0, 1, excess=reply) if is_restarted else limit(1, 1e9, excess="duplicate of 4")

    assert play(start, times=[1.01]) == expected


@pytest.mark.parametrize("back_off", [0.0, 0.01, 0.4])
@pytest.mark.parametrize(("reply", "expected"), [("closed", WARNING), (None, FAILURE)])
def test_a_refusal_counts_after_any_back_off_but_a_handshake_does_not(back_off, reply, expected):
    assert play(lambda is_restarted: lambda _: reply if is_restarted else "done", error=Failed, back_off=back_off, greets=True) == expected
