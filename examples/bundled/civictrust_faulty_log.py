"""A transparency log that records the epoch of a restore, but serves every epoch."""

from killpoint.model.civictrust.command import serve
from killpoint.model.civictrust.command.arguments import parse
from killpoint.model.civictrust.command.served_log import LogHost


class UnfencedHost(LogHost):
    def is_replaced(self, _epoch: int) -> bool:
        return False

    def repeat_announcement(self) -> None:
        pass


serve.run(parse(["serve", "/node"]), log_host_type=UnfencedHost)
