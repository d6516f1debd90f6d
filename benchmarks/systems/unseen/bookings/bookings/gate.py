"""An entrance. It admits each ticket once, and works without the signer while it knows the ticket's key."""

from bookings.config import DATA, gate_for
from bookings.rpc import Refused, call, serve
from bookings.store import Store
from bookings.tickets import Ticket, is_signed_by


class Gate:
    def __init__(self, name: str) -> None:
        self.name = name
        self.store = Store(DATA / "gate.log")

    @property
    def keyset(self) -> dict:
        return self.store.get("keyset", {"version": 0, "keys": {}})

    async def install(self, keyset: dict) -> None:
        if keyset["version"] > self.keyset["version"]:
            self.store.put({"keyset": keyset})

    async def verify(self, ticket: list) -> bool:
        """Return True if the ticket is for this gate and has a trusted signature."""
        parsed = Ticket(*ticket)
        if gate_for(parsed.seat) != self.name:
            return False
        if parsed.kid not in self.keyset["keys"]:
            await self.install(await call("signer", "keyset"))
        public = self.keyset["keys"].get(parsed.kid)
        return public is not None and is_signed_by(parsed, public)

    async def admit(self, ticket: list, scan: str) -> bool:
        """Return True if this scan is the first use of the ticket."""
        ref = Ticket(*ticket).ref
        if self.store.get(f"used/{ref}") == scan:
            return True
        if not await self.verify(ticket):
            raise Refused("bad-ticket")
        if self.store.get(f"void/{ref}"):
            raise Refused("void")
        if self.store.get(f"used/{ref}") is None:
            self.store.put({f"used/{ref}": scan})
        return self.store.get(f"used/{ref}") == scan

    async def void(self, ref: str) -> bool:
        """Bar a ticket. Return False if it was already used."""
        if self.store.get(f"used/{ref}"):
            return False
        self.store.put({f"void/{ref}": True})
        return True


async def main(name: str) -> None:
    gate = Gate(name)
    await serve(gate.install, gate.verify, gate.admit, gate.void)
