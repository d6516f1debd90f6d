"""Invariants of the booking saga while hosts crash, links fail and signing keys leak."""

from contextlib import suppress

from hypothesis import strategies as st
from hypothesis.stateful import Bundle, consumes, multiple, rule

from bookings import desk, gate, inventory, payments, signer
from bookings.client import BookingClient
from bookings.config import DESKS, GATES, OPENING_CREDIT, SEATS, desk_for
from bookings.rpc import Refused, Unavailable
from bookings.store import replay
from bookings.tickets import Ticket, key_id, sign_ticket
from killpoint import ClusterMachine, Failed, KeyTheft, Unknown, any_value, earlier, faults, operation, unique
from killpoint.properties import Linearizable, NoDuplicates, RevocationEnforced, Violation, graph_property

ACCOUNTS = ("ada", "ben")
CALL_TIMEOUT = 7.5


async def run_service(host):
    if host.name in DESKS:
        await desk.main()
    elif host.name in GATES:
        await gate.main(host.name)
    else:
        await {"inventory": inventory, "payments": payments, "signer": signer}[host.name].main()


async def outcome_of(request):
    """Await a call of the library, and translate its errors to outcomes of the history."""
    try:
        return await request
    except Refused as error:
        raise Failed(str(error)) from error
    except Unavailable as error:
        raise Unknown(str(error)) from error


class Venue:
    """The sequential model of bookings. A booking may be refused at any time, because another may hold its seat."""

    def __init__(self):
        self.seats = {}
        self.entered = set()

    def book(self, ref, seat):
        if seat in self.seats.values():
            return "the seat is taken"
        self.seats[ref] = seat
        return Ticket(ref, seat, any_value(), any_value(), any_value())

    def cancel(self, ticket):
        if ticket.ref in self.entered:
            return False
        self.seats.pop(ticket.ref, None)
        return True

    def admit(self, ticket):
        if ticket.ref not in self.seats:
            return "the ticket is cancelled"
        if ticket.ref in self.entered:
            return False
        self.entered.add(ticket.ref)
        return True

    def bookings(self, desk):
        return {ref: seat for ref, seat in self.seats.items() if desk_for(ref) == desk}


class Accounts:
    """The sequential model of the money paid into each account."""

    def __init__(self):
        self.totals = dict.fromkeys(ACCOUNTS, OPENING_CREDIT)

    def top_up(self, account, amount):
        self.totals[account] += amount

    def credited(self, account):
        return self.totals[account]


def ticket_numbers(op):
    return [op.result.number] if op.function == "book" and op.ok else []


@graph_property
def records_agree(graph):
    """Each booking in force has one sold seat and one charge. No other booking has either."""
    for _, op in graph.nodes(data="operation"):
        if op.function != "audit" or not op.ok:
            continue
        if op.result.sold != op.result.booked:
            yield Violation("the sold seats differ from the bookings", op, kind="seats")
        if list(op.result.charged) != [ref for ref, _ in op.result.booked]:
            yield Violation("the charges differ from the bookings", op, kind="charges")


class Bookings(KeyTheft):
    """Two desks sell six seats."""

    loop = "asyncio"
    hosts = dict.fromkeys((*DESKS, "inventory", "payments", "signer", *GATES), run_service)
    keys = ("signer",)
    verifiers = GATES
    revokers = ("signer",)
    waive = ["verifiers-omit-hosts"]  # Only the gates accept tickets.
    recovery_time = 40
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.key_compromise()
    properties = [
        Linearizable(Venue, functions=("book", "cancel", "admit", "bookings")),
        Linearizable(Accounts, functions=("top_up", "credited"), per="account"),
        NoDuplicates(ticket_numbers, across=True),
        RevocationEnforced(),
        records_agree,
    ]

    @operation(ref=unique.text("order-{}"), seat=SEATS, account=ACCOUNTS, effect="write", weight=3, timeout=CALL_TIMEOUT)
    async def book(self, client, ref, seat, account):
        return await outcome_of(BookingClient().book(ref, seat, account))

    @operation(ticket=earlier("book"), effect="remove", weight=2, timeout=CALL_TIMEOUT)
    async def cancel(self, client, ticket):
        return await outcome_of(BookingClient().cancel(ticket.ref))

    @operation(ticket=earlier("book"), effect="write", timeout=CALL_TIMEOUT)
    async def admit(self, client, ticket):
        return await outcome_of(BookingClient().admit(ticket))

    @operation(desk=DESKS, effect="read", final=True, weight=1, timeout=CALL_TIMEOUT)
    async def bookings(self, client, desk):
        return await outcome_of(BookingClient().bookings(desk))

    @operation(account=ACCOUNTS, amount=(40, 100), effect="write", timeout=CALL_TIMEOUT)
    async def top_up(self, client, account, amount):
        await outcome_of(BookingClient().top_up(account, amount))

    @operation(account=ACCOUNTS, effect="read", final=True, weight=1, timeout=CALL_TIMEOUT)
    async def credited(self, client, account):
        return (await outcome_of(BookingClient().statement(account)))["credited"]

    @operation(effect="write", weight=0.5, timeout=CALL_TIMEOUT)
    async def rotate(self, client):
        await outcome_of(BookingClient().rotate())

    @operation(effect="read", final=True, timeout=CALL_TIMEOUT)
    async def audit(self, client):
        return await outcome_of(BookingClient().audit())

    async def steal(self, host, name):
        values, _, _ = replay(host.files(name).read_bytes(str(signer.JOURNAL)))
        if "secret" not in values:
            raise Failed("the signer has no key yet")
        return key_id(values["secret"]), values["secret"]

    async def present(self, host, verifier, key, secret, claim):
        forgery = sign_ticket(secret, claim, {"north": "N1", "south": "S1"}[verifier], 0)
        return await outcome_of(BookingClient(patience=0).verify(forgery))

    async def revoke(self, host, revoker, key):
        await outcome_of(BookingClient(patience=0).revoke(key))


class BookingMachine(ClusterMachine):
    scenario = Bookings
    tickets = Bundle("tickets")

    @rule(target=tickets, seat=st.sampled_from(SEATS), account=st.sampled_from(ACCOUNTS))
    def purchase(self, seat, account):
        with suppress(Failed, Unknown):
            return self.cluster.call("book", seat=seat, account=account)
        return multiple()

    @rule(seat=st.sampled_from(SEATS))
    def compete_for_a_seat(self, seat):
        for attempt in [self.cluster.start("book", seat=seat, account=account) for account in ACCOUNTS]:
            with suppress(Failed, Unknown):
                attempt.wait()

    @rule(ticket=consumes(tickets))
    def cancel_at_the_gate(self, ticket):
        entry = self.cluster.start("admit", ticket=ticket)
        refund = self.cluster.start("cancel", ticket=ticket)
        with suppress(Failed, Unknown):
            cancelled, entered = refund.wait(), entry.wait()
            assert not (cancelled and entered)

    @rule(account=st.sampled_from(ACCOUNTS))
    def pay_in(self, account):
        with suppress(Failed, Unknown):
            self.cluster.call("top_up", account=account, amount=40)
            assert self.cluster.call("credited", account=account) >= OPENING_CREDIT + 40

    @rule(delay=st.sampled_from([0.5, 2.0]))
    def leak_the_signing_key(self, delay):
        self.compromise_key("signer")
        self.advance(delay)
        self.notice_theft("signer")


TestBookingInvariants = BookingMachine.TestCase
