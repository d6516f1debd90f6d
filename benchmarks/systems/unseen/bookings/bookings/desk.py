"""The orchestrator. It logs the state of each booking, and runs the saga that the state calls for.

pending     Hold, charge, sign and sell. Ends as confirmed or aborted.
confirmed   The customer has a ticket.
cancelling  Void the ticket at its gate. Ends as cancelled, or as confirmed if the ticket was used.
aborted     Release the seat and refund the charge. Then mark the booking as settled.
cancelled   The same as aborted.
"""

import asyncio

from bookings.config import BOOKING_DEADLINE, DATA, PRICE, REPLY_WAIT, RETRY_PAUSE, gate_for
from bookings.rpc import Refused, Unavailable, after, call, retry, serve
from bookings.store import Store


def is_at_rest(booking: dict) -> bool:
    return booking["state"] == "confirmed" or booking["settled"]


class Desk:
    def __init__(self, group: asyncio.TaskGroup) -> None:
        self.store = Store(DATA / "desk.log")
        self.group = group
        self.sagas: dict[str, asyncio.Task] = {}

    def recover(self) -> None:
        """Abort the bookings that a crash interrupted, and resume all other work."""
        for ref, booking in self.store.scan("").items():
            if booking["state"] == "pending":
                self.update(ref, state="aborted", reason="interrupted")
            if not is_at_rest(booking):
                self.start(ref)

    def update(self, ref: str, **fields: object) -> None:
        self.store.put({ref: self.store.get(ref, {}) | fields})

    def start(self, ref: str) -> None:
        self.sagas[ref] = self.group.create_task(self.drive(ref))

    async def drive(self, ref: str) -> None:
        try:
            while not is_at_rest(booking := self.store.get(ref)):
                try:
                    match booking["state"]:
                        case "pending":
                            await self.purchase(ref, booking["seat"], booking["account"])
                        case "cancelling":
                            voided = await call(gate_for(booking["seat"]), "void", ref=ref)
                            self.update(ref, state="cancelled" if voided else "confirmed")
                        case _:
                            await self.compensate(ref, booking["seat"])
                except Unavailable:
                    await asyncio.sleep(RETRY_PAUSE)
        finally:
            del self.sagas[ref]

    async def purchase(self, ref: str, seat: str, account: str) -> None:
        deadline = after(BOOKING_DEADLINE)
        try:
            await retry("inventory", "hold", deadline=deadline, ref=ref, seat=seat)
            await retry("payments", "charge", deadline=deadline, key=ref, account=account, amount=PRICE)
            ticket = await retry("signer", "sign", deadline=deadline, ref=ref, seat=seat)
            await retry("inventory", "sell", deadline=deadline, ref=ref, seat=seat)
        except (Refused, Unavailable) as error:
            self.update(ref, state="aborted", reason=str(error))
        else:
            self.update(ref, state="confirmed", ticket=ticket)

    async def compensate(self, ref: str, seat: str) -> None:
        await call("inventory", "release", ref=ref, seat=seat)
        await call("payments", "refund", key=ref)
        self.update(ref, settled=True)

    async def outcome(self, ref: str) -> dict:
        """Give a running saga some time, and return the booking."""
        if saga := self.sagas.get(ref):
            await asyncio.wait([saga], timeout=REPLY_WAIT)
        return self.store.get(ref)

    async def book(self, ref: str, seat: str, account: str) -> list:
        if self.store.get(ref) is None:
            self.update(ref, state="pending", seat=seat, account=account, settled=False)
            self.start(ref)
        booking = await self.outcome(ref)
        if booking["state"] == "pending":
            raise Unavailable("in-progress")
        if booking["state"] == "aborted":
            raise Refused(booking["reason"])
        return booking["ticket"]

    async def cancel(self, ref: str) -> bool:
        """Cancel a booking. Return False if its ticket was used."""
        booking = self.store.get(ref)
        if booking is None or "ticket" not in booking:
            raise Refused("no-such-booking")
        if booking["state"] == "confirmed":
            self.update(ref, state="cancelling")
            self.start(ref)
        booking = await self.outcome(ref)
        if booking["state"] == "cancelling":
            raise Unavailable("in-progress")
        return booking["state"] == "cancelled"

    async def listing(self) -> dict:
        """Return the seat of each booking in force, the count of all bookings, and whether a saga is running."""
        bookings = self.store.scan("")
        seats = {ref: booking["seat"] for ref, booking in bookings.items() if booking["state"] in ("confirmed", "cancelling")}
        return {"seats": seats, "count": len(bookings), "busy": bool(self.sagas)}


async def main() -> None:
    async with asyncio.TaskGroup() as group:
        desk = Desk(group)
        desk.recover()
        await serve(desk.book, desk.cancel, desk.listing)
