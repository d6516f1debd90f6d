"""Scenarios: a system under test with its client operations, faults and properties.

A scenario is a class.  Its hosts are ordinary programs.  Its operations are methods marked with `@operation`, which run on separate
client hosts.  `faults` lists what may go wrong, and `properties` lists what must hold in every run::

    class ReplicatedRegister(Scenario):
        hosts = {name: replica for name in ("n1", "n2", "n3")}
        faults = faults.kills() | faults.partitions()
        properties = [Linearizable(Register())]

        @operation(value=unique)
        async def write(self, client, value): ...

A scenario without operations runs until the programs of its hosts return, or for `run_for` virtual seconds.

Each run creates a new instance, so instance attributes do not outlive the run.

An operation has one of three outcomes:

- `ok`: it returned.
- `fail`: it raised `Failed` or an exception of its `raises`, so it certainly had no effect.
- `info`: it raised `Unknown`, `TimeoutError` or `trio.TooSlowError`, or timed out, so it may have had an effect.

Any other exception is a bug in the client's code and fails the run.
"""

from ..base.outcomes import Failed, Unknown
from .arguments import KeyChoice, Unique, any_key, unique
from .client import Client
from .declaration import REPLICATION_ROLES as REPLICATION_ROLES
from .declaration import Scenario
from .earlier_results import earlier
from .errors import ScenarioError
from .hooks import ScenarioHooks
from .operations import Effect, OperationSpec, operation
from .set_ups import SetUp as SetUp
from .set_ups import set_up
from .variants import CLIENTS, HOSTS, planted
from .variants import MOST as MOST

__all__ = [
    "CLIENTS",
    "HOSTS",
    "Client",
    "Effect",
    "Failed",
    "KeyChoice",
    "OperationSpec",
    "Scenario",
    "ScenarioError",
    "ScenarioHooks",
    "Unique",
    "Unknown",
    "any_key",
    "earlier",
    "operation",
    "planted",
    "set_up",
    "unique",
]
