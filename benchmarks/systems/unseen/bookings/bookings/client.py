"""The client library. Its calls retry, and then raise `Unavailable` if the outcome is unknown. `Refused` means no effect."""

import asyncio
import uuid
from typing import Any, NamedTuple

from bookings.config import CLIENT_DEADLINE, CLIENT_TIMEOUT, DESKS, RETRY_PAUSE, desk_for, gate_for
from bookings.rpc import Unavailable, after, call, retry
from bookings.tickets import Ticket


class Audit(NamedTuple):
    """The records of three services. `booked` and `sold` hold pairs of a reference and a seat."""

    booked: list[tuple[str, str]]
    sold: list[tuple[str, str]]
    charged: list[str]


class BookingClient:
    def __init__(self, patience: float = CLIENT_DEADLINE) -> None:
        self.patience = patience

    async def request(self, host: str, method: str, **arguments: Any) -> Any:
        return await retry(host, method, deadline=after(self.patience), timeout=CLIENT_TIMEOUT, **arguments)

    async def book(self, ref: str, seat: str, account: str) -> Ticket:
        """Buy a seat. The caller chooses a reference that is new for each purchase."""
        return Ticket(*await self.request(desk_for(ref), "book", ref=ref, seat=seat, account=account))

    async def cancel(self, ref: str) -> bool:
        return await self.request(desk_for(ref), "cancel", ref=ref)

    async def bookings(self, desk: str) -> dict[str, str]:
        return (await self.request(desk, "listing"))["seats"]

    async def admit(self, ticket: Ticket) -> bool:
        return await self.request(gate_for(ticket.seat), "admit", ticket=ticket, scan=uuid.uuid4().hex)

    async def verify(self, ticket: Ticket) -> bool:
        return await self.request(gate_for(ticket.seat), "verify", ticket=ticket)

    async def top_up(self, account: str, amount: int) -> None:
        await self.request("payments", "top_up", key=uuid.uuid4().hex, account=account, amount=amount)

    async def statement(self, account: str) -> dict:
        return await self.request("payments", "statement", account=account)

    async def rotate(self) -> None:
        """Replace the signing key. This call is not idempotent, so it is sent once."""
        await call("signer", "rotate", timeout=CLIENT_TIMEOUT)

    async def revoke(self, kid: str) -> None:
        await self.request("signer", "revoke", kid=kid)

    async def audit(self) -> Audit:
        """Read the records of all services at a time when the desks are idle."""
        deadline = after(self.patience)
        while after(0) < deadline:
            before = [await self.request(desk, "listing") for desk in DESKS]
            sales = await self.request("inventory", "sales")
            charges = await self.request("payments", "charges")
            listings = [await self.request(desk, "listing") for desk in DESKS]
            if listings == before and not any(listing["busy"] for listing in listings):
                booked = [pair for listing in listings for pair in listing["seats"].items()]
                return Audit(sorted(booked), sorted((ref, seat) for seat, ref in sales.items()), sorted(charges))
            await asyncio.sleep(RETRY_PAUSE)
        raise Unavailable("the desks are busy")
