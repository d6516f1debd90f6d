"""The transparency log that `civictrust serve` runs.

The log stores the latest epoch that has had a leader, and drops the submissions of earlier ones.  It also repeats that leader's
announcement to all nodes, since an old majority may reach the log and no restored node.
"""

from contextlib import suppress

from ....properties.history import Value
from ....real.mailbox import PLAIN, REPLY
from ....real.service.host import HEARTBEAT, ServiceHost
from ....real.service.wire import decode
from ..anchoring import GuardedLog
from .fence import LEADS, is_submission
from .installation import EPOCH, Epoch, write
from .symptoms import WatchedHost

__all__ = ["LogHost", "ServedLog"]


class LogHost(WatchedHost):
    """The host of the transparency log.  It answers the queries of every epoch."""

    def _from_member(self, sender: str, parcel: Value) -> None:
        epoch, parcel = _split_epoch(parcel)
        match parcel:
            case (form, _, bytes(data)) if form not in (HEARTBEAT, REPLY):
                body = decode(data)
                if epoch > self.epoch or body == LEADS:  # Only a leader announces or submits.
                    self._record_epoch(epoch)
                    self.repeat_announcement()
                if body == LEADS:
                    return
                if self.is_replaced(epoch) and is_submission(body):
                    self._refuse(sender, epoch)
                    return
        ServiceHost._from_member(self, sender, parcel)

    def _record_epoch(self, epoch: int) -> None:
        if epoch > self.epoch:
            self.epoch = epoch
            self._established = False
        if not self._established:
            with suppress(OSError):  # The next announcement repeats the attempt.
                write(self.data / EPOCH, Epoch(self.epoch, established=True))
                self._established = True

    def report(self) -> Value:
        """Return the answer to the `SERVICE` request, with the addresses to which the log repeats an announcement."""
        report = super().report()
        assert isinstance(report, tuple)
        return (*report, ("nodes", tuple((name, str(self._members[name])) for name in self._nodes)))

    def is_replaced(self, epoch: int) -> bool:
        """Return True if a later epoch has had a leader."""
        return epoch < self.epoch

    def repeat_announcement(self) -> None:
        """Send the log's epoch to all nodes, which stops those of earlier ones."""
        for name in self._nodes:
            self.transmit(name, LEADS, PLAIN, 0)


def _split_epoch(parcel: Value) -> tuple[int, Value]:
    """Return the epoch of a message, and the message without it."""
    match parcel:
        case (form, request, bytes(wrapped)) if form == HEARTBEAT:
            match decode(wrapped):
                case (int(epoch), inner_form, data):
                    return epoch, (inner_form, request, data)
    return 0, parcel


class ServedLog(GuardedLog):
    """A log whose failed writes `civictrust status` shows."""

    def report_disk_error(self, trouble: str | None) -> None:
        """Also record a failed write as a symptom."""
        super().report_disk_error(trouble)
        if trouble is not None:
            assert isinstance(self.host, WatchedHost)
            self.host.symptoms.record_disk_error(trouble)
