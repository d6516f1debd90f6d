"""Under random kills, power losses, partitions and packet loss, each transaction's outcome matches the one reported to its client."""

from collections import Counter, deque
from functools import partial
from itertools import count
from random import Random

import pytest
import trio
from simulated import check, server

from killpoint.model.statehouse.apply import decode_apply, encode_apply
from killpoint.model.statehouse.client import ConnectionError as ConnectionFailed
from killpoint.model.statehouse.client import Statehouse, TransactionError, UnknownOutcomeError
from killpoint.model.statehouse.grpc_server import Reply
from killpoint.model.statehouse.server import Service
from killpoint.sim.host import Host
from killpoint.sim.noise import NoiseSource
from killpoint.sim.schedule import Noise
from killpoint.sim.world import World

COUNT = 40
CLIENTS = ("c1", "c2", "c3")


async def writer(staged: bool, host: Host) -> None:
    """Commit transactions of two writes, and record each outcome."""
    told: list[tuple[int, str]] = []
    async with Statehouse("server:50051", timeout=1.5, patience=0.4) as client:
        for number in range(COUNT):
            tx = client.begin_transaction(staged=staged)
            outcome = "never"
            try:
                await tx.write("a", "shared", {"by": host.name, "n": number})
                await tx.write("a", host.name, {"by": host.name, "n": number})
                outcome = "unknown"
                for _ in range(1 + number % 3):  # some give up, others ask again
                    try:
                        await tx.commit()
                        outcome = "committed"
                        break
                    except UnknownOutcomeError:
                        await trio.sleep(0.2)
            except TransactionError:
                outcome = "never"
            except ConnectionFailed:
                pass
            told.append((number, outcome))
            host.observe(told=tuple(told))
    host.observe(done=True)


async def reader(host: Host) -> None:
    """Read everything after the faults have ended."""
    await trio.sleep(200.0)
    async with Statehouse("server:50051") as client:
        events = [event async for event in client.replay("a")]
        rows = [tuple((one.value or {}).get("n") for one in event.operations) for event in events]
        names = [str((event.operations[0].value or {}).get("by")) for event in events]
        versions = [event.operations[0].version for event in events]
        host.observe(rows=tuple(zip(names, rows, strict=True)), versions=tuple(versions), done=True)


def play(seed: int) -> Counter[str]:
    """Run once, and return the count of each reported outcome."""
    programs = {name: partial(writer, number != 1) for number, name in enumerate(CLIENTS)}
    noise = NoiseSource(seed, Noise(latency=3.0, loss=0.02, reorder=0.1, duplicate=0.05, tasks=0.2, disk=3.0))
    made = World({"server": server, **programs, "reader": reader}, seed=seed, noise=noise, trace=True)
    made.boot()
    random = Random(seed)
    machine = made.machines["server"]
    for _ in range(25):
        made.advance(random.choice((0.01, 0.1, 0.7)) * random.random())
        links = [link for name in CLIENTS for link in ((name, "server"), ("server", name)) if random.random() < 0.4]
        strike = random.choice(("kill", "power", "cut", "cut"))
        if strike == "cut":
            made.network.cut(links)
            made.advance(random.random() * 2)
            made.network.heal(links)
        else:
            made.kill(machine, **({"keep": "none"} if strike == "power" else {}))
            made.advance(random.random())
            made.restart(machine)
    made.advance(400.0)
    check(made)
    seen = made.machines["reader"].observed
    assert all(len(set(numbers)) == 1 and len(numbers) == 2 for _, numbers in seen["rows"]), "a transaction was applied in part"
    applied = Counter((name, numbers[0]) for name, numbers in seen["rows"])
    assert set(applied.values()) == {1}, f"applied twice: {applied.most_common(3)}"
    assert seen["versions"] == tuple(range(1, len(seen["rows"]) + 1))
    outcomes: Counter[str] = Counter()
    for name in CLIENTS:
        for number, outcome in made.machines[name].observed["told"]:
            outcomes[outcome] += 1
            if outcome != "unknown":
                assert ((name, number) in applied) == (outcome == "committed"), f"{name} was told {outcome} of {number}"
    return outcomes


@pytest.mark.smoke("0")
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_each_reported_outcome_is_true(seed: int) -> None:
    outcomes = play(seed)
    assert outcomes["committed"] > 50
    assert outcomes["never"] + outcomes["unknown"] > 0


@pytest.mark.slow
def test_a_daemon_that_forgets_its_commits_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    apply = Service._handle_apply
    fresh = count(1)

    def forgetful(self: Service, data: bytes, reply: Reply) -> None:
        txn_id, changes = decode_apply(data)
        apply(self, encode_apply(f"{txn_id}-{next(fresh)}", changes), reply)

    monkeypatch.setattr(Service, "_handle_apply", forgetful)
    with pytest.raises(AssertionError, match="applied twice"):
        deque(map(play, range(4, 8)), maxlen=0)
