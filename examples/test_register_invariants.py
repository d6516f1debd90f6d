# test_register_invariants.py
from killpoint import Client, Host, Scenario, faults, machine, operation, unique
from killpoint.properties import Linearizable, Register

NODES = ("n1", "n2", "n3")


async def replica(host: Host) -> None:
    """An ordinary trio program: n1 takes the writes and passes them on, every replica answers reads."""
    value = None
    while True:
        message = await host.receive()
        match message.body:
            case ("write", new):
                value = new
                for peer in host.peers:
                    host.send(peer, ("copy", new))
                message.reply("done")  # too early: the others need not have it yet
            case ("copy", new):
                value = new
            case "read":
                message.reply(value)


class ReplicatedRegister(Scenario):
    """Three replicas of one register, written and read by three clients."""
    hosts = dict.fromkeys(NODES, replica)
    faults = faults.pauses() | faults.partitions()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client: Client, value: int) -> None:
        await client.request("n1", ("write", value), timeout=1.0)

    @operation(replica=NODES)
    async def read(self, client: Client, replica: str) -> int | None:
        return await client.request(replica, "read", timeout=1.0)


TestRegisterInvariants = machine(ReplicatedRegister).TestCase
