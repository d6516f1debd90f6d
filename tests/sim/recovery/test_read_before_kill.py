"""A read before the last kill does not show that a counter has survived it."""
# ruff: noqa: RUF012

from killpoint import Call, Inject, Scenario, Session, faults, operation
from killpoint.properties import CounterFinal


async def forgetful(host):
    count = 0
    while True:
        message = await host.receive()
        count += message.body
        message.reply(count)


class Visits(Scenario):
    hosts = {"db": forgetful}
    tolerates = 1
    properties = [CounterFinal()]

    @operation()
    async def inc(self, client):
        await client.request("db", 1, timeout=1.0)

    @operation()
    async def read(self, client):
        return await client.request("db", 0, timeout=1.0)


def test_the_final_sum_is_not_valid():
    session = Session(Visits)
    session.apply(Call(0.1, "c1", "inc"))
    session.apply(Call(0.2, "c1", "read"))
    session.apply(Inject(0.3, faults.Kill(target="db", duration=0.1)))
    assert session.finish().status != "valid"
