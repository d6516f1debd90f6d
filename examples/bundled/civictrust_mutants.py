"""Planted bugs, which show that the checks of `Restored`, `Moved` and `Monitored` can fail.

killpoint explore examples/bundled/civictrust_mutants.py:OldNodeAccepted
"""

from civictrust_cluster import ENV, SERVE, boot
from civictrust_monitoring import Monitored
from civictrust_move import Moved, change_address, restore, restore_when_told
from civictrust_restore import DATA, Restored, restore_if_replaced

from killpoint import Host, app

UNFENCED_LOG = app("killpoint.model.civictrust.command.planted_log:main", args=["serve", "/node"], env=ENV)


def plant(bug: str) -> dict:
    return {"log": boot, "workstation": app("civictrust_faulty_workstation.py", args=[bug, "registry"], env=ENV)}


def restore_without_epoch(host: Host) -> object:
    restore_if_replaced(host.name)
    (DATA / "epoch.json").unlink(missing_ok=True)
    return boot(host)


class OldNodeAccepted(Restored):
    """`restore` begins no new epoch, so a node with old data votes, can be elected, and replaces the restored history."""

    hosts = dict.fromkeys(Restored.hosts, restore_without_epoch)


def boot_without_revocations(host: Host) -> object:
    restore_when_told()
    (DATA / "reapply.json").unlink(missing_ok=True)
    return SERVE(host)


def restore_without_asking() -> int:
    change_address()
    return restore("--stop-old-nodes")


def boot_without_asking(host: Host) -> object:
    restore_when_told(restore_without_asking)
    return SERVE(host)


def boot_unfenced_log(host: Host) -> object:
    return boot(host, UNFENCED_LOG)


class RevocationsLost(Moved):
    """`restore` does not apply `revocations.json`, so a revoked key signs again and its suspect documents are valid."""

    outsiders = {**Moved.outsiders, "new": boot_without_revocations}


class OldMajorityIgnored(Moved):
    """`restore` does not ask the old nodes, so two majorities acknowledge requests."""

    outsiders = {**Moved.outsiders, "new": boot_without_asking}


class OldMajorityAnchored(Moved):
    """The transparency log serves every epoch, so the documents of an old majority verify."""

    outsiders = {**Moved.outsiders, "log": boot_unfenced_log}


class MissingMemberHidden(Monitored):
    """`status` takes every stopped node that is not a member for a removed one, although it may have left for a repair."""

    outsiders = plant("StatusWithoutChoices")


class FailedWritesHidden(Monitored):
    """`status` looks only at modes and connections, which are normal while a stalled disk makes every write time out."""

    outsiders = plant("StatusWithoutSymptoms")
