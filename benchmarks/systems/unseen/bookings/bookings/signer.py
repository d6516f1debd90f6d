"""The ticket signer. It numbers tickets, and decides which keys the gates trust."""

from bookings.config import DATA, GATES
from bookings.rpc import call, serve
from bookings.store import Store
from bookings.tickets import Ticket, key_id, new_secret, public_key, sign_ticket

JOURNAL = DATA / "signer.log"
NUMBER_BLOCK = 5


class Signer:
    def __init__(self) -> None:
        self.store = Store(JOURNAL)
        if self.store.get("secret") is None:
            self.update_keys(new_secret(), {})
        # A restart skips the rest of the reserved block.
        self.last_number = self.reserved = self.store.get("reserved", 0)

    def update_keys(self, secret: str, trusted: dict[str, str]) -> None:
        """Sign with `secret` from now on, and trust it along with the keys in `trusted`."""
        version = self.store.get("keyset", {"version": 0})["version"] + 1
        keys = trusted | {key_id(secret): public_key(secret)}
        self.store.put({"secret": secret, "keyset": {"version": version, "keys": keys}})

    def next_number(self) -> int:
        if self.last_number == self.reserved:
            self.reserved += NUMBER_BLOCK
            self.store.put({"reserved": self.reserved})
        self.last_number += 1
        return self.last_number

    async def sign(self, ref: str, seat: str) -> Ticket:
        return sign_ticket(self.store.get("secret"), ref, seat, self.next_number())

    async def keyset(self) -> dict:
        return self.store.get("keyset")

    async def rotate(self) -> None:
        """Start to use a new key. Earlier tickets stay valid, and the gates fetch the key when they meet it."""
        self.update_keys(new_secret(), self.store.get("keyset")["keys"])

    async def revoke(self, kid: str) -> None:
        """Withdraw a key. Return once no gate accepts it."""
        keys = self.store.get("keyset")["keys"]
        if kid in keys:
            secret = self.store.get("secret")
            if key_id(secret) == kid:
                secret = new_secret()
            self.update_keys(secret, {other: public for other, public in keys.items() if other != kid})
        for gate in GATES:
            await call(gate, "install", keyset=self.store.get("keyset"))


async def main() -> None:
    signer = Signer()
    await serve(signer.sign, signer.keyset, signer.rotate, signer.revoke)
