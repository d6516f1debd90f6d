"""Idioms of the manual that type checkers must accept.  `.ci/check_types.py` checks this file, and nothing runs it."""

from collections.abc import Iterator

from hypothesis.stateful import invariant, rule

from killpoint import Client, Cluster, ClusterMachine, Host, Scenario, any_of, any_value, earlier, faults, operation, unique
from killpoint.properties import Call, Linearizable, Observe, Operation, Refusal, Specification, State


async def serve(host: Host) -> None:
    while True:
        message = await host.receive()
        message.reply(message.body[0])


class SoldOutError(Exception):
    pass


class Seats:
    def __init__(self) -> None:
        self.free = {1, 2}
        self.tickets: dict[str, int] = {}

    def book(self) -> str:
        if not self.free:
            raise SoldOutError
        ticket = any_value(unlike=self.tickets)
        self.tickets[ticket] = any_of(self.free)
        self.free.remove(self.tickets[ticket])
        return ticket

    def seat(self, ticket: str) -> int:
        return self.tickets[ticket]


class Theatre(Scenario):
    hosts = dict.fromkeys(("n1", "n2"), serve)
    faults = faults.twins(hosts=["n1"]) | faults.disk_rollbacks()
    max_faulty_hosts = 1
    properties = (Linearizable(Seats),)

    @operation(request=unique, raises=SoldOutError)
    def book(self, client: Client, request: int) -> str:
        ticket, _ = client.request("n1", ("book", request), timeout=1.0)
        client.memory.setdefault("tickets", []).append(ticket)
        return ticket

    @operation(ticket=earlier("book"))
    async def seat(self, client: Client, ticket: str) -> int:
        return await client.request("n1", ("seat", ticket), timeout=1.0)


def clone_a_host() -> None:
    with Cluster(Theatre) as cluster:
        cluster.inject(faults.Twin("n1", peers=("n2", "c1"), apart=True, duration=1.0))
        cluster.inject(faults.DiskRollback("n2", duration=1.0))
        assert cluster.start("book").wait().startswith("T")


class Visits(ClusterMachine):
    scenario = Theatre
    run_long = None
    pause = None

    def kill(self, host: str) -> None:
        super().kill(host)
        self.restart(host)

    @rule()
    def book_a_seat(self) -> None:
        assert self.cluster.call("seat", ticket=self.cluster.call("book")) <= 2

    @invariant()
    def terms_are_positive(self) -> None:
        assert self.cluster.observed("n1").get("term", 1) > 0


class FiveVisits(Visits):
    scenario = Theatre.sized(hosts=5)


class Stack(Specification):
    initial: State = ()

    def step(self, state: tuple[int, ...], call: Call) -> tuple[int, ...] | Refusal:
        if call.function == "push":
            return (*state, call.argument)
        return state[:-1] if state[-1:] == (call.result,) else Refusal("the top is not {}", call.result)


def list_late_reads(operations: list[Operation], event: Observe) -> Iterator[str]:
    for each in operations:
        if each.result < event.values["version"]:
            yield each.argument[0]
