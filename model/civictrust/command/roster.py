"""The members that the operators chose, which differ from Raft's members while a node is repaired.

A node that lost its log has itself removed and added again.  Raft's log looks the same after `members remove`, so the leader first logs
the reason as a *choice*: whether the node belongs to the cluster.  A node may add itself only if it does, and `status` then expects it.

A choice is logged as the abort of a request whose name no client can use.  Release 0.8.0 thus applies it, with the same state hash, and
keeps it in its snapshots.  The name includes the epoch, because after a restore `cluster.json` decides the members.  Only a removal
outlasts its epoch, so that a folder which has not recorded it does not miss the node.
"""

from collections.abc import Awaitable, Callable

import trio

from ....properties.history import Value
from ..administration import AdministeredNode, Administration
from ..ledger import RESERVED, Ledger

__all__ = ["RosterAdministration", "list_chosen_members", "read_choices"]

_PREFIX = f"{RESERVED}member "


def read_choices(ledger: Ledger, epoch: int) -> dict[str, bool]:
    """Return whether each node belongs to the cluster, for the nodes with a logged choice.  Cost: linear in the aborted requests."""
    choices: dict[str, bool] = {}
    for request in ledger.aborted:
        if not request.startswith(_PREFIX):
            continue
        logged_in, _, belongs, name = request.removeprefix(_PREFIX).split(" ", 3)
        if belongs == "in" and logged_in != str(epoch):
            choices.pop(name, None)
        else:
            choices[name] = belongs == "in"
    return choices


def list_chosen_members(ledger: Ledger) -> list[str]:
    """Return the nodes that belong to the cluster by a choice of the last epoch with one, even if they have left for a repair."""
    epochs = [int(request.removeprefix(_PREFIX).partition(" ")[0]) for request in ledger.aborted if request.startswith(_PREFIX)]
    if not epochs:
        return []
    return [name for name, belongs in read_choices(ledger, epochs[-1]).items() if belongs]


class RosterAdministration(Administration):
    """Handles operator requests, and logs the reason for each change of the members."""

    def __init__(self, node: AdministeredNode, epoch: int) -> None:
        super().__init__(node)
        self._epoch = epoch
        self._changing = trio.Lock()  # A choice and its change must not interleave with another pair.

    def find_handler(self, body: Value) -> Callable[[], Awaitable[Value]] | None:
        """Return an async function that handles `body`, or None if it is not an operator request."""
        match body:
            case ("add-member", str(name)):
                return lambda: self._add(name)
            case ("remove-member", str(name)):
                return lambda: self._remove(name)
            case ("rejoin", str(name)):
                return lambda: self._change_unless_busy(self._readmit, name)
            case ("replace-member", str(name)):
                return lambda: self._confirm_absence(name)
        return super().find_handler(body)

    async def _add(self, name: str) -> Value:
        async with self._changing:
            reply = await self.change_members(add=name)
            if name in self._node.raft.members:
                await self._log_choice(name, belongs=True)
            return reply

    async def _remove(self, name: str) -> Value:
        """Remove a node for good, even if it has already left for a repair."""
        raft = self._node.raft
        async with self._changing:
            await self._node.read_barrier()
            if raft.members == (name,):
                return await self.change_members(remove=name)  # This is rejected, so there is no choice to log.
            is_news = await self._log_choice(name, belongs=False)
            if is_news and name not in raft.members and not raft.core.change_is_under_way():
                return "members", raft.members
            return await self.change_members(remove=name)

    async def _change_unless_busy(self, change: Callable[[str], Awaitable[Value]], name: str) -> Value:
        """Make a change that a node asks for.  Nodes repeat their requests, which must not queue up before an operator's."""
        if self._changing.locked():
            return "retry", "another change of the membership is under way"
        async with self._changing:
            await self._node.read_barrier()
            return await change(name)

    async def _readmit(self, name: str) -> Value:
        if name in self._node.raft.members:
            return "members", self._node.raft.members
        if not read_choices(self._node.ledger, self._epoch).get(name):
            return "removed", f"it did not leave for a repair, so it joins only after: civictrust members add {name}"
        return await self.change_members(add=name)

    async def _confirm_absence(self, name: str) -> Value:
        """Reply once a node without a log is not a member.  A new node must get its reply while `members add` waits for it."""
        await self._node.read_barrier()
        if name not in self._node.raft.members:
            return "members", self._node.raft.members
        return await self._change_unless_busy(self._remove_for_repair, name)

    async def _remove_for_repair(self, name: str) -> Value:
        if name in self._node.raft.members:
            await self._log_choice(name, belongs=True)
        return await self.make_room_for(name)

    async def _log_choice(self, name: str, *, belongs: bool) -> bool:
        """Log a choice unless it is the current one.  Return True if it was logged."""
        await self._node.read_barrier()
        if read_choices(self._node.ledger, self._epoch).get(name) is belongs:
            return False
        place = self._node.raft.core.log.last  # It makes the name unique, since a repeated abort has no effect.
        await self._node.raft.propose(("abort", f"{_PREFIX}{self._epoch} {place} {'in' if belongs else 'out'} {name}", ""))
        return True
