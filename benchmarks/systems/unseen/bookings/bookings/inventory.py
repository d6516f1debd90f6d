"""The seats. A booking first holds a seat, and must buy it before the hold expires."""

import time

from bookings.config import DATA, HOLD_TIME, SEATS
from bookings.rpc import Refused, serve
from bookings.store import Store


class Inventory:
    def __init__(self) -> None:
        self.store = Store(DATA / "inventory.log")

    def claim_on(self, seat: str) -> dict | None:
        """Return the sale or the live hold of a seat."""
        claim = self.store.get(f"seat/{seat}")
        if claim and (claim["sold"] or claim["expires"] > time.time()):
            return claim
        return None

    async def hold(self, ref: str, seat: str) -> None:
        if seat not in SEATS:
            raise Refused("no-such-seat")
        if self.store.get(f"released/{ref}"):
            raise Refused("released")
        claim = self.claim_on(seat)
        if claim is None:
            self.store.put({f"seat/{seat}": {"ref": ref, "sold": False, "expires": time.time() + HOLD_TIME}})
        elif claim["ref"] != ref:
            raise Refused("seat-taken")

    async def sell(self, ref: str, seat: str) -> None:
        claim = self.claim_on(seat)
        if claim is None or claim["ref"] != ref:
            raise Refused("hold-expired")
        if not claim["sold"]:
            self.store.put({f"seat/{seat}": claim | {"sold": True}})

    async def release(self, ref: str, seat: str) -> None:
        """Undo the hold or the sale of a booking."""
        changes = {f"released/{ref}": True}
        claim = self.claim_on(seat)
        if claim and claim["ref"] == ref:
            changes[f"seat/{seat}"] = None
        self.store.put(changes)

    async def sales(self) -> dict[str, str]:
        """Return the booking of each sold seat."""
        return {seat: claim["ref"] for seat, claim in self.store.scan("seat/").items() if claim and claim["sold"]}


async def main() -> None:
    inventory = Inventory()
    await serve(inventory.hold, inventory.sell, inventory.release, inventory.sales)
