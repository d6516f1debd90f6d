"""The runbook's RESTORE, after which the machine that was given up returns with its old data.

killpoint explore examples/bundled/civictrust_restore.py:Restored --examples 20
"""

import os
import shutil
import time
from functools import partial
from importlib.metadata import entry_points
from pathlib import Path
from random import Random
from typing import Self

from civictrust_cluster import ENV, ROLES, boot, demand, fetch_configuration, run

from killpoint import Client, Host, Scenario, affords, app, faults, operation, set_up, unique
from killpoint.faults import Cast, Fault, FaultOutcome
from killpoint.properties import NoDuplicates
from killpoint.sim.world import World

NODES = ("n1", "n2", "n3")

NOTE = "replaced"
"""The file that tells a machine to discard its folder and restore the backup."""

DATA = Path("/node/data")

civictrust = entry_points(group="console_scripts")["civictrust"].load()


class Restore(Fault, frozen=True):
    """The machine `target` is out of reach, and the others lose their data and are restored.  It returns after `duration` seconds."""

    target: str

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        return cls(target=random.choice(cast.hosts), duration=round(random.uniform(0.02, 2.0), 3))

    def strike(self, world: World) -> FaultOutcome:
        absent = world.resolve(self.target)
        machines = [world.machines[name] for name in NODES]
        if absent is None or any(machine.lost_durable_data for machine in machines):
            return FaultOutcome("nothing")
        if not affords(world, [absent.name]):
            return FaultOutcome("over-budget")
        for machine in machines:
            if machine.alive:
                world.kill(machine, cause=world.strike_index)
        for machine in machines:
            if machine is not absent:
                machine.disk.write(NOTE, 0, b"restore the backup")
                machine.disk.fsync(NOTE)
                machine.disk.fsync_directory("")
                world.restart(machine)
        absent.lost_durable_data = True  # Its data is of no use to the restored cluster, so it counts as impaired.
        world.end_later(self.duration, partial(world.restart, absent))
        return FaultOutcome("struck", NODES)


def download(name: str, path: Path) -> None:
    while not (content := fetch_configuration(name)):
        time.sleep(0.1)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch(0o600)
    path.write_bytes(content)


def restore_if_replaced(name: str) -> None:
    """Restore the backup if this machine was told to.  Each machine does so by itself."""
    if not Path("/", NOTE).exists():
        return
    shutil.rmtree(DATA.parent, ignore_errors=True)
    home = Path("/restore")
    shutil.rmtree(home, ignore_errors=True)  # A crash may have interrupted an attempt.
    download(name, home / name / "node.json")
    for file in ("cluster.json", "nightly"):
        download(file, home / file)
    assert civictrust(["restore", str(home / "nightly"), "--cluster", str(home)]) == 0
    DATA.parent.mkdir(exist_ok=True)
    (home / name / "data").rename(DATA)
    os.sync()
    Path("/", NOTE).unlink()
    os.sync()


def restore_and_boot(host: Host) -> object:
    restore_if_replaced(host.name)
    return boot(host)


def is_restored(client: Client) -> bool:
    return client.http.get("http://workstation/restored").json()


class Restored(Scenario):
    """Documents acknowledged after the restore stay, discarded ones do not return, nodes agree, and old bundles verify."""

    hosts = dict.fromkeys(NODES, restore_and_boot)
    outsiders = {"log": boot, "workstation": app("civictrust_workstation.py", args=["registry"], env=ENV)}
    roles = tuple(ROLES)
    faults = faults.kills() | faults.partitions() | Restore.mix()
    properties = (NoDuplicates("list_documents"),)
    calm = 1.5
    recovery_time = 30.0

    @set_up(timeout=10)
    def take_checkpoint(self, client: Client) -> None:
        self.before: dict[str, int] = {}
        self.after: dict[str, int] = {}
        demand(client, "issue --issuer registry --subject first --request first")
        demand(client, "verify first --save bundles")
        demand(client, "checkpoint %2Ftrust%2Fnightly")

    @operation(request=unique.text("lot-{}"), weight=6, timeout=5, effect="write")
    def issue(self, client: Client, request: str) -> None:
        began_after = is_restored(client)
        index = demand(client, f"issue --issuer registry --subject {request} --request {request}")["index"]
        if began_after:
            self.after[request] = index
        elif not is_restored(client):  # Otherwise either cluster may have issued it.
            self.before[request] = index

    @operation(final=True, timeout=5, effect="read")
    def list_documents(self, client: Client) -> list[str]:
        before, after = {**self.before}, {**self.after}
        began_after = is_restored(client)
        rows = demand(client, "documents")["documents"]
        listed = {row["request"]: row["index"] for row in rows}
        assert "first" in listed, "the document of the checkpoint has vanished"
        if began_after == is_restored(client):
            for request, index in (after if began_after else before).items():
                assert listed.get(request) == index, f"{request} was acknowledged at index {index}, but is at {listed.get(request)}"
        if began_after:
            returned = [request for request in before if request in listed]
            assert not returned, f"documents that the restore discarded are back: {', '.join(returned)}"
        return [row["request"] for row in rows]

    @operation(final=True, weight=0.5, timeout=5, effect="read")
    def compare_nodes(self, client: Client) -> None:
        was_restored = is_restored(client)
        problems = run(client, "status --quick")[1]["problems"]
        if was_restored == is_restored(client):
            assert not any("differ at index" in problem for problem in problems), problems

    @operation(final=True, weight=0.5, timeout=5, effect="read")
    def verify_old_bundle(self, client: Client) -> None:
        demand(client, "verify --bundle bundles%2Ffirst.bundle")
