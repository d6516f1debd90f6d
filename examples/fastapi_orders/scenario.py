"""Check that the order service neither loses nor duplicates orders: `killpoint explore scenario.py:Orders`."""

import time

import httpx

from killpoint import Client, Scenario, Unknown, app, faults, operation, unique
from killpoint.properties import Durable, NoDuplicates, Progress

service = app(
    "orders:main",
    args=["--host", "shop", "--port", "8000"],
    env={"ORDERS_CONFIG": "/etc/orders.toml"},
    files={"/etc/orders.toml": 'database = "sqlite:////var/lib/orders.db"'},
)


def request(method: str, **options):
    """Call the service like a production client, which retries after an error."""
    url = "http://shop:8000/orders"
    with httpx.Client(timeout=2, trust_env=False, verify=False) as http:  # noqa: S501
        for _ in range(4):
            try:
                return http.request(method, url, **options).raise_for_status().json()
            except httpx.HTTPError:
                time.sleep(1)
    raise Unknown("no answer")


class Orders(Scenario):
    """One order service, and two customers who place orders."""

    hosts = {"shop": service}
    clients = 2
    tolerates = 1
    faults = faults.kills() | faults.pauses()
    properties = (NoDuplicates("carts"), Durable("place", "carts"), Progress())

    @operation(cart=unique, timeout=15)
    def place(self, client: Client, cart: int):
        """Order a cart.  Every retry has the same key."""
        headers = {"Idempotency-Key": f"cart-{cart}"}
        return request("POST", json={"cart": cart}, headers=headers)

    @operation(final=True, timeout=15)
    def carts(self, client: Client):
        """List the cart of each order, after all faults have ended."""
        return tuple(request("GET"))
