"""A sick cluster says so: if writes keep failing or a member is missing, `civictrust status` fails.

killpoint explore examples/bundled/civictrust_monitoring.py:Monitored --examples 20
"""

from civictrust_cluster import ENV, ROLES, attempt, boot, demand, run

from killpoint import Client, Host, Scenario, Unknown, app, faults, operation, set_up, unique
from killpoint.properties import Durable

NODES = ("n1", "n2", "n3")

ROUNDS = 3
"""A write keeps failing if this many attempts time out.  Fewer could each meet another fault, with a healthy cluster in between."""


SUPERVISED = app("killpoint.model.civictrust.command:main", args=["serve", "/node"], env=ENV, roles=ROLES, restart="on-failure")
"""A node under a service manager.  It refuses to start on a full disk, so it needs another attempt."""


def boot_supervised(host: Host) -> object:
    return boot(host, SUPERVISED)


def read_healthy_status(client: Client) -> dict | None:
    """Run the check that the runbook gives for monitoring.  Return its report if it passes, or else None."""
    try:
        code, report, _ = run(client, "status --quick")
    except Unknown:
        return None
    return None if code else report


def list_serving_members(report: dict) -> list[str]:
    processes = report["processes"]
    leader = max((facts for facts in processes.values() if facts.get("role") == "leader"), key=lambda facts: facts["term"])
    return [name for name in leader["members"] if processes[name].get("mode") == "normal"]


class Monitored(Scenario):
    """`status` passes only if writes work and every chosen member serves.  A node that the operator removed stays out."""

    hosts = dict.fromkeys(NODES, boot_supervised)
    outsiders = {"log": boot, "workstation": app("civictrust_workstation.py", args=["registry"], env=ENV)}
    roles = tuple(ROLES)
    faults = faults.kills() | faults.partitions() | faults.disk_losses(hosts=["n2"]) | faults.full_disks() | faults.slow_disks()
    properties = (Durable("issue", "list_documents"),)
    calm = 1.5
    recovery_time = 30.0

    @set_up(timeout=5)
    def await_leader(self, client: Client) -> None:
        self.chosen = [*NODES]
        self.removed: list[str] = []
        demand(client, "keys list")

    @operation(request=unique.text("lot-{}"), weight=4, timeout=30, effect="write")
    def issue(self, client: Client, request: str) -> None:
        """Issue a document, and consult `status` after each attempt that times out."""
        for _ in range(ROUNDS):
            try:
                attempt(client, f"issue --issuer registry --subject {request} --request {request}")
            except Unknown:
                if read_healthy_status(client) is None:
                    raise
            else:
                return
        raise AssertionError(f"{ROUNDS} attempts to issue {request} failed, and status passed after each")

    @operation(final=True, weight=3, timeout=10, effect="read")
    def check_members(self, client: Client) -> bool:
        """Return True if `status` passes."""
        removed = [*self.removed]
        report = read_healthy_status(client)
        if report is None:
            return False
        serving = list_serving_members(report)
        assert all(name in serving for name in self.chosen), f"status passes, but of {self.chosen} only {serving} serve"
        assert not any(name in serving for name in removed), f"{removed} was removed, but the members are {serving}"
        return True

    @operation(weight=0.2, timeout=10)
    def remove_n2(self, client: Client) -> None:
        self.chosen = ["n1", "n3"]  # even if the outcome stays unknown
        attempt(client, "members remove n2")
        self.removed = ["n2"]

    @operation(final=True, timeout=5)
    def list_documents(self, client: Client) -> list[str]:
        return [row["request"] for row in demand(client, "documents")["documents"]]
