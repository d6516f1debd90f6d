"""Check that the order service neither loses nor duplicates orders: `killpoint explore scenario.py:Orders`."""

import time

from killpoint import Client, Failed, Scenario, Unknown, app, faults, operation, unique
from killpoint.properties import Durable, NoDuplicates, Progress

service = app(
    "orders:main",
    args=["--host", "shop", "--port", "8000"],
    env={"ORDERS_CONFIG": "/etc/orders.toml"},
    files={"/etc/orders.toml": 'database = "sqlite:////var/lib/orders.db"'},
)


def request(client: Client, method: str, **options):
    """Call the service like a production client, which retries after an error."""
    url = "http://shop:8000/orders"
    for _ in range(4):
        try:
            return client.http.request(method, url, timeout=2, **options).json()
        except Failed, Unknown:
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
        return request(client, "POST", json={"cart": cart}, headers=headers)

    @operation(final=True, timeout=15)
    def carts(self, client: Client):
        """List the cart of each order, after all faults have ended."""
        return tuple(request(client, "GET"))
