"""Generate the source of state machines that test a cloakroom.  Each one passes unless a bug is switched on."""

from random import Random
from textwrap import indent

SYSTEM = """
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum

from hypothesis import strategies as st
from hypothesis.stateful import Bundle, RuleBasedStateMachine, consumes, initialize, invariant, multiple, precondition, rule

from killpoint import ClusterMachine, Failed, Scenario, Unknown, faults, operation

BUG = None
EVENTS = Counter()
Size = Enum("Size", "SMALL LARGE")


@dataclass(frozen=True)
class Coat:
    size: Size
    mark: bytes


class Room:
    def __init__(self, tickets, prefix):
        self.tickets = list(tickets)
        self.prefix = prefix + ("b" if BUG else "")  # the fix changes the tickets too
        self.issued = 0

    def answer(self, verb, argument):
        if verb == "put":
            self.issued += 1
            ticket = f"{self.prefix}-{self.issued}"
            if BUG == "overwrites":
                self.tickets.clear()
            self.tickets += [ticket] * (2 if BUG == "duplicates" else 1)
            return ticket
        if verb == "listing":
            return tuple(self.tickets)
        if argument not in self.tickets:
            assert not CRASHES, "no such ticket"
            return False
        if verb == "take":
            self.tickets.remove(argument)
        return True


async def serve(host):
    room = Room([] if BUG == "forgets" else await host.disk.list(), str(host.incarnation))
    while True:
        message = await host.receive()
        result = room.answer(*message.body)
        if message.body[0] == "put":
            await host.disk.write(result, b"")
        message.reply(result)


class Cloakroom(Scenario):
    hosts = {"n1": serve}
    tolerates = 1
    faults = faults.kills() if HAS_FAULTS else Scenario.faults
    message_noise = ()
    extra_faults = False
    waive = ["no-faults", "operation-never-ok", "no-calls", "nothing-ok"]

    @operation(item=[0])
    async def put(self, client, item):
        return await client.request("n1", ("put", item), timeout=0.2)

    @operation(verb=["look"], ticket=[""], weight=0)
    async def show(self, client, verb, ticket):
        return await client.request("n1", (verb, ticket), timeout=0.2)

    @operation(final=True)
    async def listing(self, client):
        return await client.request("n1", ("listing", None), timeout=0.2)


class Rules:
    tickets = Bundle("tickets")

    def __init__(self):
        super().__init__()
        EVENTS["created"] += 1
        self.held = []

    def deposit(self, item):
        with suppress(Failed, Unknown):
            self.held.append(self.send("put", item))
            return self.held[-1]
        return multiple()

    def present(self, verb, ticket):
        with suppress(Failed, Unknown):
            assert self.send("show", verb, ticket), "refused"

    @invariant()
    def no_ticket_is_listed_twice(self):
        for listing in self.read_listings():
            assert len(listing) == len(set(listing))
"""

MACHINES = """

class Simulated(Rules, ClusterMachine):
    scenario = Cloakroom
    run_long = hand_over = None
    {restriction}

    def send(self, *call):
        return self.cluster.call(*call)

    def read_listings(self):
        return [call.result for call in self.cluster.history.operations if call.ok and call.function == "listing"]


class Plain(Rules, RuleBasedStateMachine):
    def __init__(self):
        super().__init__()
        self.room = Room([], "0")

    def send(self, *call):
        return self.room.answer(*call[-2:])

    def read_listings(self):
        return [self.room.answer("listing", None)]
"""

ITEMS = [
    *("st.integers()", "st.binary()", "st.uuids()", "st.dates()", "st.floats(allow_nan=False)", "st.sampled_from(Size)"),
    *("st.builds(Coat)", "st.frozensets(st.text())", "st.tuples(st.decimals(0, 9, places=2), st.timedeltas())"),
]
DEPOSITS = [
    "@rule(target=tickets, item={item})\ndef give(self, item):\n    return self.deposit(item)",
    "@rule(target=tickets, data=st.data())\ndef give(self, data):\n    return self.deposit(data.draw({item}))",
    (
        "@rule(target=tickets, items=st.lists({item}, min_size=1, max_size=2))\ndef give(self, items):\n"
        "    return multiple(*(each for each in map(self.deposit, items) if isinstance(each, str)))"
    ),
]
HELD = "@precondition(lambda self: self.held)\n"
CHECKS = [
    "@rule(ticket=tickets)\ndef look(self, ticket):\n    self.present('look', ticket)",
    "@rule(ticket=consumes(tickets))\ndef take(self, ticket):\n    self.held.remove(ticket)\n    self.present('take', ticket)",
    HELD + "@rule()\ndef oldest(self):\n    self.present('look', self.held[0])",
    HELD + "@rule(data=st.data())\ndef drawn(self, data):\n    self.present('look', data.draw(st.sampled_from(tuple(self.held))))",
    HELD + "@rule(pair=st.tuples(tickets, st.booleans()))\ndef nested(self, pair):\n    self.present('look', pair[0])",
    HELD + "@invariant()\ndef first_is_kept(self):\n    self.present('look', self.held[0])",
]
OPENINGS = ["", "@initialize(target=tickets, item={item})\ndef begin(self, item):\n    return self.deposit(item)"]
COUNTING = "def teardown(self):\n    EVENTS['torn down'] += 1\n"
TEARDOWNS = ["", COUNTING + "    super().teardown()", COUNTING + "    self.held = None"]


def generate_machine(seed, *, has_faults):
    """Return the source of a module, and the name of a bug that its machines can find."""
    random = Random(seed)
    members = [random.choice(DEPOSITS), *random.sample(CHECKS, random.randint(1, 3)), random.choice(OPENINGS), random.choice(TEARDOWNS)]
    body = "\n\n".join(member.format(item=random.choice(ITEMS)) for member in members)
    machines = MACHINES.format(restriction=random.choice(["", "call_put = None", "follow_schedule = None", "kill_at = None"]))
    constants = f"CRASHES = {random.random() < 0.5}\nHAS_FAULTS = {has_faults}"
    bug = random.choice(["overwrites", "duplicates", *["forgets"] * 3 * has_faults])
    return "\n".join([constants, SYSTEM, indent(body, "    "), machines]), bug
