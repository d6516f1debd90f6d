"""Stores each account's entries. A worker opens an account with its fencing token, and then posts the new balance."""

from dispatch.config import Config
from dispatch.journal import Journal
from dispatch.wire import Refused, serve


class Ledger:
    def __init__(self, config: Config):
        self.entries: dict[str, list[list]] = {}
        self.posted: set[str] = set()
        self.fences: dict[str, int] = {}
        self.journal = Journal(config.data / "ledger.log", self.apply)

    def apply(self, record: dict) -> None:
        match record:
            case {"kind": "open", "account": account, "fence": fence}:
                self.fences[account] = fence
            case {"kind": "post", "account": account, "entry": entry}:
                self.entries.setdefault(account, []).append(entry)
                self.posted.add(entry[0])

    def check_fence(self, account: str, fence: int) -> None:
        if fence < self.fences.get(account, 0):
            raise Refused("fenced")

    async def open(self, account: str, fence: int) -> int:
        """Shut out all older leases, and return the balance."""
        self.check_fence(account, fence)
        self.journal.append(kind="open", account=account, fence=fence)
        entries = self.entries.get(account)
        return entries[-1][3] if entries else 0

    async def post(self, account: str, fence: int, job: str, reference: str, amount: int, balance: int) -> None:
        if job in self.posted:
            return
        self.check_fence(account, fence)
        self.journal.append(kind="post", account=account, entry=[job, reference, amount, balance])

    async def statement(self, account: str) -> list[list]:
        return list(self.entries.get(account, ()))


async def main(config: Config) -> None:
    ledger = Ledger(config)
    await serve(config.ledger, ledger.journal, ledger.open, ledger.post, ledger.statement)
