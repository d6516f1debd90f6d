"""Find the servers that replicate each other, and report their roles."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from ..processes.errors import ServerError
from ..processes.instance import Instance

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["FAILOVER", "check_source", "list_replicas", "report_role"]

FAILOVER = "a failover makes a replica the primary"
"""The name of the `sometimes` condition of every run with a replica."""


def check_source(name: str, source: str, kind: type, programs: Mapping[str, object]) -> None:
    """Check that the host `source`, which the host `name` refers to, runs a server of `kind` and is no replica of itself.

    Raises:
        ServerError: It is not so.
    """
    seen = [name]
    following: str | None = source
    while following is not None:
        if following in seen:
            raise ServerError(f"the replicas form a cycle, {' -> '.join([*seen, following])}: leave `replica_of` out for the primary")
        if not isinstance(programs.get(following), kind):
            there_are = ", ".join(host for host, program in programs.items() if isinstance(program, kind) and host not in seen) or "none"
            wanted = f"a host with servers.{kind.__name__.lower()}()"
            raise ServerError(f"{seen[-1]} refers to {following!r}, which is not {wanted}; there are: {there_are}")
        seen.append(following)
        following = getattr(programs[following], "replica_of", None)


def list_replicas(machine: Machine) -> list[Machine]:
    """Return the machines that are declared as replicas of one."""
    return [other for other in machine.world.machines.values() if getattr(other.program, "replica_of", None) == machine.name]


def report_role(machine: Machine, instance: Instance, role: str) -> None:
    """Let a host observe its role, if that has changed.  A promotion gives it the highest `term`, so that faults aim at the new primary."""
    if machine.handle is None or machine.observed.get("role") == role:
        return
    before, term = instance.role
    is_promoted = before == "replica" and role == "primary"
    if is_promoted:
        term = 1 + max(other.instance.role[1] for other in machine.world.machines.values() if isinstance(other.instance, Instance))
    instance.role = role, term
    machine.handle.observe(role=role, term=term)
    if is_promoted or role == "replica":
        machine.handle.sometimes(FAILOVER, is_promoted)
