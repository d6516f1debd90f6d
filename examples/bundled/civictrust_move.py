"""A checkpoint is restored on a new machine while the old one keeps running.  The cluster has one node, which is its majority.

killpoint explore examples/bundled/civictrust_move.py:Moved --examples 20
"""

import os
import shutil
import time
from collections.abc import Callable
from pathlib import Path

from civictrust_cluster import ENV, SERVE, boot, demand, fetch_configuration, run
from civictrust_restore import civictrust, download

from killpoint import Client, Host, Scenario, app, faults, operation, set_up, unique

FOLDER, HOME = Path("/node"), Path("/restore")

NEW = "--cluster=%2Fmoved"
"""The option that selects the restored cluster."""


def restore(*options: str) -> int:
    return civictrust(["restore", str(HOME / "nightly"), f"--cluster={HOME}", *options])


def restore_when_told(first_attempt: Callable[[], int] = restore) -> None:
    """Restore the backup.  The second attempt has the new address, and leaves it to the log to stop the old node."""
    if FOLDER.exists():
        return
    while not fetch_configuration("moved"):
        time.sleep(0.2)
    shutil.rmtree(HOME, ignore_errors=True)  # A crash may have interrupted an attempt.
    download("n1", HOME / "n1" / "node.json")
    for file in ("cluster.json", "nightly", "revocations.json"):
        download(file, HOME / file)
    assert first_attempt() == 3, "restore succeeds although the old majority answers"
    change_address()
    assert restore("--stop-old-nodes") == 0
    (HOME / "n1").rename(FOLDER)
    os.sync()


def change_address() -> None:
    assert civictrust(["address", "n1=new:7100", f"--cluster={HOME}"]) == 0


def boot_restored(host: Host) -> object:
    restore_when_told()
    return SERVE(host)


class Moved(Scenario):
    """A restore keeps the revocations and refuses beside an old majority.  One that it missed gets nothing anchored."""

    hosts = {"n1": boot}
    outsiders = {
        "log": boot,
        "new": boot_restored,
        "workstation": app("civictrust_workstation.py", args=["registry", "court"], env={**ENV, "NODES": "1"}),
    }
    faults = faults.kills(hosts=["log", "new"]) | faults.power_losses(hosts=["log", "new"])
    calm = 1.5
    recovery_time = 30.0

    @set_up(timeout=10)
    def revoke_after_checkpoint(self, client: Client) -> None:
        self.has_begun = self.is_moved = False
        demand(client, "issue --issuer court --subject forged --request forged")
        demand(client, "checkpoint %2Ftrust%2Fnightly")
        demand(client, "keys revoke court --since 1h")

    @operation(weight=2, timeout=10)
    def move(self, client: Client) -> None:
        if self.has_begun:
            return
        self.has_begun = True
        client.http.post("http://workstation/copy")
        demand(client, f"address n1=new:7100 {NEW}")
        self.is_moved = True

    @operation(request=unique.text("lot-{}"), weight=2, timeout=10, effect="write", may_block=True)
    def issue_on_old_node(self, client: Client, request: str) -> None:
        is_fenced = run(client, "status --quick")[1]["processes"]["log"].get("epoch")
        demand(client, f"issue --issuer registry --subject {request} --request {request}")
        if is_fenced:
            assert run(client, f"verify {request}")[0], f"the old majority got {request} anchored after the log had seen the restore"

    @operation(final=True, weight=1, timeout=10, effect="read")
    def check_revocation(self, client: Client) -> None:
        cluster = NEW if self.is_moved else ""
        verdicts = {row["request"]: row["verdict"] for row in demand(client, f"documents {cluster}")["documents"]}
        assert verdicts["forged"] == "SUSPECT", f"the suspect document is {verdicts['forged']} again"
        assert run(client, f"issue --issuer court --subject more {cluster}")[0] == 3, "the revoked key signs again"
