"""Planted bugs, which show that the checks of `Restored` and `Monitored` can fail.

killpoint explore examples/bundled/civictrust_mutants.py:OldNodeAccepted
"""

from civictrust_cluster import ENV, boot
from civictrust_monitoring import Monitored
from civictrust_restore import DATA, Restored, restore_if_replaced

from killpoint import Host, app


def plant(bug: str) -> dict:
    return {"log": boot, "workstation": app("civictrust_faulty_workstation.py", args=[bug, "registry"], env=ENV)}


def restore_without_epoch(host: Host) -> object:
    restore_if_replaced(host.name)
    (DATA / "epoch.json").unlink(missing_ok=True)
    return boot(host)


class OldNodeAccepted(Restored):
    """`restore` begins no new epoch, so a node with old data votes, can be elected, and replaces the restored history."""

    hosts = dict.fromkeys(Restored.hosts, restore_without_epoch)


class MissingMemberHidden(Monitored):
    """`status` takes every stopped node that is not a member for a removed one, although it may have left for a repair."""

    outsiders = plant("StatusWithoutChoices")


class FailedWritesHidden(Monitored):
    """`status` looks only at modes and connections, which are normal while a stalled disk makes every write time out."""

    outsiders = plant("StatusWithoutSymptoms")
