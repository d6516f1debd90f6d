"""Check that no deposit is lost: `killpoint explore scenario.py:Wallets`."""

from killpoint import Scenario, app, faults, operation, servers
from killpoint.properties import Counter, Linearizable, Progress

ENV = {
    "DJANGO_SETTINGS_MODULE": "shop.settings",
    "SECRET_KEY": "test",
    "ALLOWED_HOSTS": "web1,web2",
    "DB_HOST": "db",
    "DB_PASSWORD": "secret",
}
ARGS = ["shop.wsgi", "-b", "0.0.0.0:8000"]
web = app("gunicorn", args=ARGS, env=ENV, process=True, preload="all")
db = servers.postgres(app("prepare.py", env=ENV, process=True))


def choose_site(client):
    """Choose one of the web hosts, as a load balancer would."""
    return client.random.choice(["http://web1:8000", "http://web2:8000"])


class Wallets(Scenario):
    """Two web hosts share one database."""

    hosts = {"web1": web, "web2": web, "db": db}
    faults = faults.kills() | faults.pauses() | faults.partitions()
    properties = (Linearizable(Counter()), Progress())

    @operation(amount=[10, 20, 50])
    def add(self, client, amount):
        """Deposit an amount."""
        client.http.post(f"{choose_site(client)}/ada/deposit", data={"amount": amount})

    @operation(final=True, weight=1)
    def read(self, client):
        """Read the balance, also once after all faults have ended."""
        return client.http.get(f"{choose_site(client)}/ada/balance").json()["balance"]
