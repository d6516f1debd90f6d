"""Unmodified `civictrust serve` on three nodes, a spare and the transparency log, while operators run the real commands.

killpoint explore examples/bundled/civictrust_cluster.py:Operated --examples 20
"""

import json
import os
import time
from collections.abc import Callable
from contextlib import suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from killpoint import Client, Failed, Host, Scenario, Unknown, app, faults, operation, set_up, unique
from killpoint.properties import Durable, NoDuplicates

REVOCABLE = ("court", "customs", "notary")
"""The issuers whose only key, which has the issuer's name, may be revoked.  The keys of `registry` are rotated instead."""

REPLACEABLE = ("n2", "n4")
"""The nodes that may leave.  Only n2 loses its disk, so the intact members are always a majority."""

ROLES = {role: rf"role={role}(?: term=(?P<term>\d+))?" for role in ("leader", "follower", "candidate")}
ENV = {"CIVICTRUST_CLUSTER": "/trust", "LANG": "C"}  # in other locales, argparse spends half of a run looking for translations
SERVE = app("killpoint.model.civictrust.command:main", args=["serve", "/node"], env=ENV, roles=ROLES)
CONFIGURATION = Path("/node/node.json")


def fetch_configuration(name: str) -> bytes | None:
    connection = HTTPConnection("workstation", timeout=0.2)
    try:
        connection.request("GET", f"/{name}")
        response = connection.getresponse()
        return response.read() if response.length else None
    except OSError, HTTPException:
        return None
    finally:
        connection.close()


def install(content: bytes) -> None:
    if CONFIGURATION.exists() and CONFIGURATION.read_bytes() == content:
        return
    CONFIGURATION.parent.mkdir(exist_ok=True)
    draft = CONFIGURATION.with_suffix(".new")
    draft.touch(0o600)
    draft.write_bytes(content)
    os.sync()
    draft.replace(CONFIGURATION)
    os.sync()


def boot(host: Host, serve: Callable[[Host], object] = SERVE) -> object:
    """Copy the current configuration from the workstation if it answers, and serve.

    These are also the runbook's steps after a dead disk: put back only `node.json`, and start the node.
    """
    if host.incarnation == 1:  # Only the first start has the whole folder from `init`.
        CONFIGURATION.parent.mkdir(exist_ok=True)
        CONFIGURATION.with_name("new").touch()
    while True:
        if content := fetch_configuration(host.name):
            with suppress(OSError):  # The disk may be full.
                install(content)
        if CONFIGURATION.exists():
            return serve(host)
        time.sleep(0.1)


def run(client: Client, command: str) -> tuple[int, dict, str]:
    """Run a command on the workstation, and return its exit code, its result and its errors."""
    path = "/".join([*command.split(), "--json", "--timeout=2"])
    code, output, errors = client.http.post(f"http://workstation/{path}").json()
    if code == 2:
        raise Unknown(errors or output)
    return code, json.loads(output or "{}"), errors


def demand(client: Client, command: str) -> dict:
    """Run a command that may time out, but that the cluster has no reason to refuse."""
    code, result, errors = run(client, command)
    assert code == 0, f"civictrust {command} exits with {code}: {errors or result}"
    return result


def attempt(client: Client, command: str) -> None:
    """Run a command that the cluster may refuse."""
    code, result, errors = run(client, command)
    if code:
        raise Failed(errors or str(result))


class Operated(Scenario):
    """No process crashes, acknowledged changes stay, issued documents verify, and a revoked key signs nothing."""

    hosts = dict.fromkeys(("n1", "n2", "n3"), boot)
    spares = {"n4": boot}
    outsiders = {
        "log": boot,
        "workstation": app("civictrust_workstation.py", args=["registry", *REVOCABLE], env=ENV),
    }
    roles = tuple(ROLES)
    faults = (
        faults.kills()
        | faults.power_losses()
        | faults.power_losses(hosts=["log"])
        | faults.partitions()
        | faults.connections()
        | faults.disk_losses(hosts=["n2"])
        | faults.additions()
    )
    properties = (
        Durable("revoke", "list_revoked"),
        Durable("rotate", "list_keys"),
        Durable("issue", "list_documents"),
        NoDuplicates("list_documents"),
    )
    calm = 1.5
    recovery_time = 30.0

    @set_up(timeout=0.5)
    def await_leader(self, client: Client) -> None:
        self.issued: list[str] = []
        self.revoked: set[str] = set()
        demand(client, "keys list")

    @operation(request=unique.text("lot-{}"), weight=6, timeout=5, effect="write")
    def issue(self, client: Client, request: str) -> None:
        issuer = client.random.choice(REVOCABLE) if client.random.random() < 0.3 else "registry"
        was_revoked = issuer in self.revoked
        attempt(client, f"issue --issuer {issuer} --subject {request} --request {request}")
        assert not was_revoked, f"the revoked key of {issuer} has signed {request}"
        self.issued.append(request)

    @operation(final=True, weight=1, timeout=5, effect="read")
    def verify(self, client: Client) -> None:
        if self.issued:
            requests = client.random.sample(self.issued, min(len(self.issued), 8))
            demand(client, f"verify {' '.join(requests)}")

    @operation(key=REVOCABLE, timeout=5, effect="write")
    def revoke(self, client: Client, key: str) -> None:
        demand(client, f"keys revoke {key}")
        self.revoked.add(key)

    @operation(key=unique.text("key-{}"), timeout=5, effect="write")
    def rotate(self, client: Client, key: str) -> None:
        attempt(client, f"keys rotate registry --id {key}")

    @operation(action=("add", "remove"), node=REPLACEABLE, timeout=5)
    def change_members(self, client: Client, action: str, node: str) -> None:
        attempt(client, f"members {action} {node}")

    @operation(weight=0.5, timeout=5, effect="read")
    def checkpoint(self, client: Client) -> None:
        acknowledged = len(self.issued)
        saved = demand(client, f"checkpoint {client.name}.checkpoint")["documents"]
        assert saved >= acknowledged, f"the checkpoint has {saved} of {acknowledged} documents"

    @operation(command=("status", "state-hash", "recover"), weight=0.5, timeout=5, effect="read")
    def inspect(self, client: Client, command: str) -> int:
        return run(client, command)[0]

    @operation(final=True, timeout=5)
    def list_documents(self, client: Client) -> list[str]:
        return [row["request"] for row in demand(client, "documents")["documents"]]

    @operation(final=True, timeout=5)
    def list_keys(self, client: Client) -> list[str]:
        return [row["key"] for row in demand(client, "keys list")["keys"]]

    @operation(final=True, timeout=5)
    def list_revoked(self, client: Client) -> list[str]:
        return [row["key"] for row in demand(client, "keys list")["keys"] if row["status"] == "revoked"]
