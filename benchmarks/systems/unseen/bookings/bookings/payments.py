"""Prepaid accounts. Each change has an idempotency key."""

from bookings.config import DATA, OPENING_CREDIT
from bookings.rpc import Refused, serve
from bookings.store import Store


class Payments:
    def __init__(self) -> None:
        self.store = Store(DATA / "payments.log")

    def account(self, name: str) -> dict:
        return self.store.get(f"account/{name}", {"credited": OPENING_CREDIT, "spent": 0})

    def adjusted(self, name: str, field: str, amount: int) -> dict:
        """Return the change that adds `amount` to one field of an account."""
        account = self.account(name)
        return {f"account/{name}": account | {field: account[field] + amount}}

    async def top_up(self, key: str, account: str, amount: int) -> None:
        if amount <= 0:
            raise Refused("bad-amount")
        if self.store.get(f"top-up/{key}"):
            return
        self.store.put(self.adjusted(account, "credited", amount) | {f"top-up/{key}": True})

    async def charge(self, key: str, account: str, amount: int) -> None:
        if earlier := self.store.get(f"charge/{key}"):
            if earlier["refunded"]:
                raise Refused("refunded")
            return
        funds = self.account(account)
        if funds["credited"] - funds["spent"] < amount:
            raise Refused("no-funds")
        charge = {"account": account, "amount": amount, "refunded": False}
        self.store.put(self.adjusted(account, "spent", amount) | {f"charge/{key}": charge})

    async def refund(self, key: str) -> None:
        charge = self.store.get(f"charge/{key}")
        if charge is None:
            self.store.put({f"charge/{key}": {"refunded": True}})
        elif not charge["refunded"]:
            changes = self.adjusted(charge["account"], "spent", -charge["amount"])
            self.store.put(changes | {f"charge/{key}": charge | {"refunded": True}})

    async def statement(self, account: str) -> dict:
        return self.account(account)

    async def charges(self) -> list[str]:
        """Return the keys of the charges that were not refunded."""
        return [key for key, charge in self.store.scan("charge/").items() if not charge["refunded"]]


async def main() -> None:
    payments = Payments()
    await serve(payments.top_up, payments.charge, payments.refund, payments.statement, payments.charges)
