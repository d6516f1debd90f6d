"""Mistakes that type checkers must report.  mypy reports the `type: ignore` comment of a mistake that it misses."""

import killpoint
from killpoint import Client, Cluster, ClusterMachine, Host, Scenario, earlier, faults, operation
from killpoint.properties import Linearizable, Register


def import_misspelt_names() -> None:
    from killpoint import Senario  # type: ignore[attr-defined]  # noqa: F401
    from killpoint.properties import Linearisable  # type: ignore[attr-defined]  # noqa: F401


async def serve(host: Host) -> None:
    host.receive()  # type: ignore[unused-coroutine]
    host.disk.fsync("log")  # type: ignore[unused-coroutine]
    await host.disk.write("log", "text")  # type: ignore[arg-type]
    await host.send("n2", "ping")  # type: ignore[misc, func-returns-value]
    message = await host.receive()
    message.respond("done")  # type: ignore[attr-defined]


class Store(Scenario):
    hosts = (serve,)  # type: ignore[assignment]
    clients = "2"  # type: ignore[assignment]
    faults = faults.kills() | faults.twin()  # type: ignore[attr-defined]
    properties = Linearizable(Register())  # type: ignore[assignment]

    @operation(timeout="1s")  # type: ignore[arg-type]
    async def write(self, client: Client) -> None:
        await client.request("n1", "write")  # type: ignore[call-arg]

    @operation(card=earlier("write", feild="id"))  # type: ignore[call-arg]
    def read(self, client: Client, card: str) -> None:
        client.requets("n1", card, timeout=1.0)  # type: ignore[attr-defined]


class Steps(ClusterMachine):
    scenario = Store()  # type: ignore[assignment]

    def crash(self) -> None:
        self.kill(hots="n1")  # type: ignore[call-arg]
        self.advance("1s")  # type: ignore[arg-type]


def script(cluster: Cluster) -> None:
    cluster.inject(faults.Twin("n1", peers="n2"))  # type: ignore[arg-type]
    cluster.inject(faults.kills())  # type: ignore[arg-type]
    killpoint.laod("failure.json")  # type: ignore[attr-defined]
    killpoint.load("failure.json").explian()  # type: ignore[union-attr]
