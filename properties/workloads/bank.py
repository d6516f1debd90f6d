"""Jepsen's `bank` workload: transfers between accounts must conserve the total.

Every read of all accounts must show the same sum, whichever transfers succeeded.  Unknown outcomes therefore need no special handling.
Snapshot isolation and stronger levels guarantee this, and a read that sees half of a transfer violates it.

The error kinds follow Jepsen's `tests/bank.clj`.  Unlike Jepsen, this checker can take the total from the first read, and it looks for a
concurrent transfer that explains a wrong sum.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import ClassVar

from .._support.phrases import join_with_and
from ..history import FAIL, Operation, Value, render
from ..judged import Need
from ..models.revealing import RevealingOperations
from ..verdict import Verdict
from .findings import MAX_DESCRIBED, Findings, count_noun, describe_completion
from .shapes import as_integer, as_mapping, field, malformed_error
from .workload import Workload

__all__ = ["Bank"]

KINDS = ("unexpected-account", "repeated-account", "missing-account", "nil-balance", "wrong-total", "negative-balance")


@dataclass(frozen=True)
class Bank(Workload):
    """Every read of all accounts shows the same total: `transfer((from, to, amount))`, `read() -> ((account, balance), ...)`.

    A transfer's argument may also be a map with `from`, `to` and `amount`.  It is used only to explain a wrong total.  A read returns
    integer balances, either by account or as a plain sequence.  Each account must have exactly one balance, and plain sequences must be as
    long as in the first read.

    Evidence kinds: `unexpected-account`, `repeated-account`, `missing-account`, `nil-balance`, `wrong-total`, `negative-balance`.  Cost:
    linear.

    Args:
        total: The expected sum of the balances.  None takes it from the first read.  Nothing is then tested until two reads
            surround a successful transfer.
        negative: Allow negative balances.
        accounts: The accounts that a read may show.  None allows any.
    """

    total: int | None = None
    negative: bool = False
    accounts: frozenset[Value] | None = None

    functions: ClassVar[frozenset[str]] = frozenset({"transfer", "read"})
    revealing: ClassVar[tuple[str, ...]] = ("read",)
    unfit: ClassVar[frozenset[str]] = frozenset({"deposit", "withdraw"})
    lasting: ClassVar[frozenset[str]] = frozenset(KINDS)

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        reads = [one for one in operations if one.function == "read" and one.ok]
        if not reads:
            return self._kp_unknown_verdict("the accounts were never read")
        reads.sort(key=lambda one: one.completed or 0)
        for one in operations:
            if one.function == "transfer" and one.outcome is not FAIL:
                self._kp_parse_amount(one)
        total, assumed = self.total, ""
        rows = next(map(_count_positional_balances, reads))
        findings = Findings(self.name, *KINDS)
        for read in reads:
            balances = self._kp_parse_balances(read)
            unexpected = self._kp_unknown_accounts(balances)
            amounts = [balance for balance in balances.values() if balance is not None]
            has_nil = len(amounts) < len(balances)
            seen = sum(amounts)
            if total is None and not has_nil and not unexpected:
                total, assumed = seen, f" (as the first read, {describe_completion(read)}, shows)"
            if rows and 0 < _count_positional_balances(read) != rows:
                kind = "missing-account" if len(balances) < rows else "unexpected-account"
                self._kp_record_bad_read(findings, kind, read, f"shows {count_noun(len(balances), 'account')}, and the first read {rows}")
            elif unexpected:
                self._kp_record_bad_read(findings, "unexpected-account", read, f"shows an unknown account: {_format_accounts(unexpected)}")
            elif isinstance(read.result, tuple) and len(balances) < len(read.result):
                counts = Counter(account for account, _balance in read.result)
                twice = [account for account, times in counts.items() if times > 1]
                self._kp_record_bad_read(findings, "repeated-account", read, f"shows more than one balance of {_format_accounts(twice)}")
            elif has_nil:
                nil = [account for account, balance in balances.items() if balance is None]
                self._kp_record_bad_read(findings, "nil-balance", read, f"shows no balance of {_format_accounts(nil)}")
            elif total is not None and seen != total:
                self._kp_record_wrong_total(findings, read, total, assumed, operations)
            elif not self.negative and amounts and min(amounts) < 0:
                self._kp_record_negative_balance(findings, read)
        if findings:
            return findings.verdict()
        if self.total is None and not _surround_transfer(operations):
            return self._kp_untested_verdict("no total is given, and no two reads surround a successful transfer")
        return self._kp_valid_verdict(f"{count_noun(len(reads), 'read')}, each with a total of {total}{assumed}")

    def _kp_find_revealing(self) -> RevealingOperations:
        revealing = super()._kp_find_revealing()
        return (
            revealing if self.total is not None else replace(revealing, condition=_shows_accounts, list_further_needs=_list_comparison_need)
        )

    def _kp_unknown_accounts(self, accounts: Iterable[Value]) -> list[Value]:
        if self.accounts is None:
            return []
        return [account for account in accounts if account not in self.accounts]

    def _kp_record_negative_balance(self, findings: Findings, read: Operation) -> None:
        below = []
        for account, balance in self._kp_parse_balances(read).items():
            if balance is not None and balance < 0:
                below.append(f"{render(account)}: {balance}")
        self._kp_record_bad_read(findings, "negative-balance", read, f"shows a negative balance: {join_with_and(below[:MAX_DESCRIBED])}")

    def _kp_parse_balances(self, read: Operation) -> dict[Value, int | None]:
        result = read.result
        accounts = as_mapping(result)
        if accounts and {*map(type, accounts.values())} == {int}:
            return accounts  # type: ignore[return-value]  # all values are ints
        if accounts is None and isinstance(result, tuple):
            accounts = dict(enumerate(result))
        if accounts is None:
            raise malformed_error(self.name, read, f"a read returns balances by account, not {render(result)}")
        balances: dict[Value, int | None] = {}
        for account, balance in accounts.items():
            balances[account] = amount = as_integer(balance)
            if amount is None and balance is not None:
                raise malformed_error(self.name, read, f"a balance is a whole number, not {render(balance)}")
        return balances

    def _kp_parse_amount(self, transfer: Operation) -> int:
        argument = transfer.argument
        if isinstance(argument, tuple) and len(argument) == 3 and type(argument[2]) is int:
            return argument[2]
        amount = as_integer(field(argument, "amount"))
        if amount is None and isinstance(argument, tuple) and len(argument) == 3:
            amount = as_integer(argument[2])
        if amount is None:
            raise malformed_error(self.name, transfer, "the argument of a transfer is from, to and a whole amount")
        return amount

    @staticmethod
    def _kp_record_bad_read(findings: Findings, kind: str, read: Operation, what: str) -> None:
        findings.record_violation(kind, lambda: f"{describe_completion(read)} {what}", read)

    def _kp_record_wrong_total(
        self, findings: Findings, read: Operation, total: int, assumed: str, operations: Sequence[Operation]
    ) -> None:
        if findings.counts["wrong-total"] >= MAX_DESCRIBED:
            findings.record_violation("wrong-total", lambda: "", read)
            return
        seen = sum(balance for balance in self._kp_parse_balances(read).values() if balance is not None)
        transfers = (one for one in operations if one.function == "transfer" and one.outcome is not FAIL and _overlaps(one, read))
        half = [one for one in transfers if abs(self._kp_parse_amount(one)) == abs(seen - total)][:1]
        hint = f"; {describe_completion(half[0])} concurrently moved exactly the difference" if half else ""
        findings.record_violation(
            "wrong-total",
            lambda: f"{describe_completion(read)} shows a total of {seen}, and it must be {total}{assumed}{hint}",
            *half,
            read,
        )


def _shows_accounts(read: Operation) -> bool:
    return bool(read.result)


def _map_balances(read: Operation) -> object:
    return as_mapping(read.result) or read.result


def _surround_transfer(operations: Sequence[Operation]) -> bool:
    """Return True if a successful transfer lies between two reads of some accounts, or two reads show that one has taken effect."""
    reads = [one for one in operations if one.function == "read" and one.ok and _shows_accounts(one)]
    if not reads:
        return False
    earliest = _map_balances(reads[0])
    if any(_map_balances(read) != earliest for read in reads):
        return True
    first, last = min(read.completed or 0 for read in reads), max(read.invoked for read in reads)
    return any(one.function == "transfer" and one.ok and first < one.invoked and (one.completed or 0) < last for one in operations)


def _list_comparison_need(operations: Sequence[Operation]) -> list[Need]:
    what = "two reads around a successful transfer, which Bank needs without total="
    return [Need(what, _surround_transfer(operations), operations=("read", "transfer"))]


def _count_positional_balances(read: Operation) -> int:
    """Return the number of balances in a read that lists them without accounts, or 0 for any other read."""
    result = read.result
    return len(result) if isinstance(result, tuple) and result and not isinstance(result[0], tuple) else 0


def _overlaps(transfer: Operation, read: Operation) -> bool:
    """Return True if the transfer is concurrent with the read."""
    before = transfer.invoked < (read.completed or 0)
    return before and (transfer.completed is None or transfer.completed > read.invoked)


def _format_accounts(accounts: Sequence[Value]) -> str:
    return join_with_and([render(account) for account in accounts[:MAX_DESCRIBED]])
