"""The counters and the trace of the network agree with the messages that the programs have seen."""

from collections import Counter

import pytest
import trio

from killpoint import Call, Scenario, Schedule, operation
from killpoint.sim.schedule import Noise
from killpoint.sim.session import run


@pytest.mark.parametrize("noise", [Noise(), Noise(latency=2.0, loss=0.2, duplicate=0.3, reorder=0.3)], ids=["quiet", "rough"])
def test_each_send_and_each_delivery_is_a_numbered_boundary_of_its_host(noise):
    seen = {"send": Counter(), "deliver": Counter()}

    async def chat(host):
        for number in range(8):
            host.send(host.random.choice([host.name, *host.peers]), (host.name, number))
            seen["send"][host.name] += 1
            await trio.sleep(host.random.choice([0, 0.001]))
        while True:
            await host.receive()
            seen["deliver"][host.name] += 1

    class Chat(Scenario):
        hosts = dict.fromkeys(("n1", "n2", "n3"), chat)
        check_hangs = False

        @operation(timeout=10.0)
        async def wait(self, client):
            await trio.sleep(5)

    record = run(Schedule("Chat", 1, (Call(0.0, "c1", "wait"),), noise=noise), Chat, trace=True)
    for kind, counts in seen.items():
        assert record.statistics.boundaries[kind] == counts.total() > 0
        for host, count in counts.items():
            numbers = [event.detail["boundary"] for event in record.trace if (event.kind, event.host) == (kind, host)]
            assert numbers == list(range(1, count + 1))
    events = {event.index: event for event in record.trace}
    for event in record.trace:
        if event.kind == "deliver":
            sent = events[event.cause]
            assert (sent.host, sent.time, sent.detail["to"]) == (event.detail["sender"], event.detail["sent"], event.host)
            assert sent.detail["body"] == event.detail["body"]
