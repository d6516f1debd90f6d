"""No report shows the bytes of a buffer in an argument, because `readinto`'s buffer starts with old memory of the process."""

import pytest

from killpoint import Call, Run, Scenario, Schedule, operation
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


class Source:
    def forward(self, *arguments):
        return self.readinto(*arguments)

    def readinto(self, buffer):
        buffer[:3] = b"new"
        if len(buffer) > 3:
            raise ValueError("broken")


def read():
    Source().forward(bytearray(bytes.fromhex("2e2e2e5a5a5a5a5a5a5a")))


async def server(host):
    await host.receive()
    read()


class Reads(Scenario):
    hosts = dict.fromkeys(["db"], server)

    @operation()
    async def send(self, client):
        await client.request("db", 1, timeout=1)


def test_an_answer_has_only_the_length_of_a_buffer():
    failed = Run(run(Schedule(f"{__file__}:Reads", 0, (Call(0.1, "c1", "send"),)), Reads), Reads)
    for question in ("trace", "calls readinto", "lines readinto"):
        answer = str(list(failed.ask(*question.split(), full=True)))
        assert "<bytearray of 10>" in answer
        assert "ZZZ" not in answer
        assert "5a5a5a" not in answer.replace("2e2e2e5a5a5a5a5a5a5a", "")
    assert "ZZZ" not in str(list(failed.changes_of("buffer")))
    story = str(failed.explain(limit=None))
    assert "ZZZ" not in story
    assert "5a5a5a" not in story.replace("2e2e2e5a5a5a5a5a5a5a", "")
