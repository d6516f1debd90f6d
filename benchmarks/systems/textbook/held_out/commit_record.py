"""A coordinator announces a commit before its commit record is synced, and presumes an abort after a power loss.

Source: C. Mohan, B. Lindsay and R. Obermarck, "Transaction Management in the R* Distributed Database Management System", TODS 1986.
"""

from functools import partial

import trio

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.properties import Agreement

PARTICIPANTS = ("p1", "p2")


async def coordinator(host: Host, *, sync_first: bool) -> None:
    """Run one transaction at a time.  A transaction without a commit record is presumed to have aborted."""
    await host.disk.fsync_directory()  # A killed incarnation may have left a record that is not yet durable.
    while True:
        message = await host.receive()
        kind, transaction = message.body
        if kind == "status":
            message.reply("commit" if await host.disk.exists(f"{transaction}.commit") else "abort")
            continue
        try:
            for name in PARTICIPANTS:
                await host.request(name, ("prepare", transaction), timeout=0.3)
        except trio.TooSlowError:
            continue
        await host.disk.write(f"{transaction}.commit", b"")
        if sync_first:
            await host.disk.fsync_directory()
        for name in PARTICIPANTS:
            host.send(name, ("commit", transaction))
        await host.disk.fsync_directory()
        message.reply("committed")


async def participant(host: Host) -> None:
    """Vote yes, and ask the coordinator about each transaction that stays in doubt.  A participant has no data to recover."""
    resolved: set[int] = set()

    async def resolve(transaction: int) -> None:
        await trio.sleep(0.5)
        while transaction not in resolved:
            with trio.move_on_after(0.5):
                outcome = await host.request("coordinator", ("status", transaction), timeout=1.0)
                host.observe(decided=(transaction, outcome))
                return

    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            kind, transaction = message.body
            if kind == "prepare":
                nursery.start_soon(resolve, transaction)
                message.reply("yes")
            else:
                resolved.add(transaction)
                host.observe(decided=(transaction, "commit"))


class Good(Scenario):
    """The coordinator syncs its commit record before it announces the commit."""

    hosts = {"coordinator": partial(coordinator, sync_first=True), **dict.fromkeys(PARTICIPANTS, participant)}  # noqa: RUF012
    message_noise = ("loss", "reorder")  # A client's request must start its transaction only once.
    faults = faults.kills() | faults.power_losses() | faults.partitions()
    properties = (Agreement("decided"),)

    @operation(transaction=unique)
    async def transact(self, client: Client, transaction: int) -> None:
        """Ask the coordinator to run a new transaction."""
        await client.request("coordinator", ("run", transaction), timeout=1.5)


class Bad(Good):
    """The coordinator announces the commit first."""

    hosts = {**Good.hosts, "coordinator": partial(coordinator, sync_first=False)}  # noqa: RUF012
