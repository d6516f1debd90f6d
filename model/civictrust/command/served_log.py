"""The transparency log that `civictrust serve` runs."""

from __future__ import annotations

from ..anchoring import GuardedLog
from .symptoms import WatchedHost

__all__ = ["ServedLog"]


class ServedLog(GuardedLog):
    """A log whose failed writes `civictrust status` shows."""

    def report_disk_error(self, trouble: str | None) -> None:
        """Also record a failed write as a symptom."""
        super().report_disk_error(trouble)
        if trouble is not None:
            assert isinstance(self.host, WatchedHost)
            self.host.symptoms.record_disk_error(trouble)
