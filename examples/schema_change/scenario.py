"""A release moves names to a new column while old and new code serve. It needs PostgreSQL, Alembic and pg8000.

killpoint explore examples/schema_change/scenario.py:Copy --examples 10       # fails
killpoint explore examples/schema_change/scenario.py:Trigger --examples 10    # passes
"""

from killpoint import Client, Host, Scenario, app, faults, operation, servers, unique
from killpoint.properties import Durable

WEBS = ("web1", "web2")
old = app("customers.py", args=["v1"])
new = app("customers.py", args=["v2"])


def nothing_to_migrate(_host: Host) -> None:
    """Return at once, which makes the host a job."""


class Copy(Scenario):
    """Every customer who has signed up is listed after the release."""

    hosts = {"migrate": nothing_to_migrate, "web1": old, "web2": old}
    versions = {"v2": {"migrate": app("alembic", args=["upgrade", "copy"]), "web1": new, "web2": new}}
    release_jobs = ["migrate"]
    outsiders = {"db": servers.postgres("CREATE TABLE customers (name text)")}
    tolerates = 1
    faults = faults.rolling_restarts() | faults.kills(hosts=["migrate"])
    properties = [Durable("sign_up", "customers")]

    @operation(name=unique.text("customer-{}"))
    def sign_up(self, client: Client, name: str) -> None:
        client.http.post(f"http://{client.random.choice(WEBS)}:8000/{name}")

    @operation(final=True)
    def customers(self, client: Client) -> tuple[str, ...]:
        return tuple(client.http.get(f"http://{client.random.choice(WEBS)}:8000/").json())


class Trigger(Copy):
    """The same release, with a trigger that fills the new column for the old code."""

    versions = {"v2": {"migrate": app("alembic", args=["upgrade", "trigger"]), "web1": new, "web2": new}}
