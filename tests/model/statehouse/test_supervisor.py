"""The supervisor in a simulated host, where it supervises the daemon's own program."""

from collections.abc import Awaitable, Callable
from itertools import count

import pytest
import trio
from simulated import SETTINGS, check, client

from killpoint.model.statehouse.client import Statehouse
from killpoint.model.statehouse.daemon import live
from killpoint.model.statehouse.supervisor import Supervisor
from killpoint.sim.host import Host
from killpoint.sim.world import World


def play(service: Callable[[Host], Awaitable[object]], used: Callable[[], int] | None = None) -> World:
    """Run a service that uses `used()` bytes under a limit of 100, and a client that writes until it has 20 responses."""

    async def server(host: Host) -> None:
        lines: list[str] = []
        supervisor = Supervisor(lambda: service(host), log=lines.append, restart_sec=0.5, limit=lambda: 100, memory=used)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(supervisor.run)
            while True:
                await trio.sleep(0.1)
                host.observe(restarts=supervisor.restarts, log=tuple(lines))

    async def act(host: Host, statehouse: Statehouse) -> None:
        for number in range(20):
            async with statehouse.begin_transaction(staged=False) as tx:
                await tx.write("a", "k", {"n": number})
            await trio.sleep(0.2)
        assert (await statehouse.get_state("a", "k")).version == 20

    made = World({"server": server, "c": client(act)}, seed=1, trace=True)
    made.boot()
    made.advance(30.0)
    return made


async def daemon(host: Host) -> None:
    await live(SETTINGS, log=lambda _: None, create=True)


@pytest.mark.medium
def test_a_service_that_fails_or_exits_is_restarted() -> None:
    runs = count(1)

    async def service(host: Host) -> None:
        with trio.move_on_after(1.0):
            await daemon(host)
        if next(runs) < 4:
            raise OSError("the disk is gone")

    made = play(service)
    check(made)
    seen = made.machines["server"].observed
    assert "failed: the disk is gone; restart 1 in 0.5 s" in seen["log"]
    assert seen["log"][-1] == f"ended; restart {seen['restarts']} in 0.5 s"
    assert 15 <= seen["restarts"] <= 21


@pytest.mark.medium
def test_a_service_above_its_memory_limit_is_restarted() -> None:
    def used() -> int:
        return int(trio.current_time() * 100) % 300 // 2  # beyond the limit for one second of three

    made = play(daemon, used)
    check(made)
    seen = made.machines["server"].observed
    assert seen["restarts"] >= 8
    assert "and 100 are allowed" in seen["log"][0]


def test_a_defect_is_not_hidden_by_restarts() -> None:
    async def service(host: Host) -> None:
        raise ZeroDivisionError("a defect")

    made = play(service)
    assert "a defect" in str([event.detail for event in made.event_log.trace if event.kind == "crash"])


def test_a_restart_does_not_need_its_log_line() -> None:
    def log(line: str) -> None:
        raise BrokenPipeError

    async def service() -> None:
        supervisor.ending = supervisor.restarts == 2

    supervisor = Supervisor(service, log=log, restart_sec=0)
    trio.run(supervisor.run)
    assert supervisor.restarts == 2
