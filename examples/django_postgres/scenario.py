"""Check that no deposit is lost: `killpoint explore scenario.py:Wallets`."""

import httpx

from killpoint import Failed, Scenario, Unknown, app, faults, operation, servers
from killpoint.properties import Counter, Linearizable, Progress

ENV = {
    "DJANGO_SETTINGS_MODULE": "shop.settings",
    "SECRET_KEY": "test",
    "ALLOWED_HOSTS": "web1,web2",
    "DB_HOST": "db",
    "DB_PASSWORD": "secret",
}
web = app("gunicorn", args=["shop.wsgi", "-b", "0.0.0.0:8000"], env=ENV, process=True)
db = servers.postgres(app("prepare.py", env=ENV, process=True))


def request(client, method, path, **options):
    """Call one of the web hosts, as a load balancer would.  Return the balance."""
    url = f"http://{client.random.choice(['web1', 'web2'])}:8000{path}"
    try:
        with httpx.Client(trust_env=False, verify=False) as http:  # noqa: S501
            response = http.request(method, url, **options).raise_for_status()
    except httpx.ConnectError as error:
        raise Failed("not sent") from error
    except httpx.HTTPError as error:
        raise Unknown(type(error).__name__) from error
    return response.json()["balance"]


class Wallets(Scenario):
    """Two web hosts share one database."""

    hosts = {"web1": web, "web2": web, "db": db}
    faults = faults.kills() | faults.pauses() | faults.partitions()
    properties = (Linearizable(Counter()), Progress())

    @operation(amount=[10, 20, 50])
    def add(self, client, amount):
        """Deposit an amount."""
        request(client, "POST", "/ada/deposit", data={"amount": amount})

    @operation(final=True, weight=1)
    def read(self, client):
        """Read the balance, also once after all faults have ended."""
        return request(client, "GET", "/ada/balance")
