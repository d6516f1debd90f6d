"""Scenarios that kill each server of docs/reference/programs.md.  programs.py runs them."""

# ruff: noqa: RUF012  # scenarios as users write them

import socket
import sys
from importlib.util import find_spec
from pathlib import Path

from killpoint import Client, Scenario, Unknown, app, faults, operation, unique
from killpoint.properties import Durable, Progress

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "examples"))

NGINX_CONFIG = """\
daemon off;
worker_processes 2;
pid /run/nginx.pid;
events {}
http {
    access_log off;
    server {
        listen 80;
        location / { return 200 $uri; }
    }
}
"""
HAPROXY_CONFIG = """\
global
    maxconn 100
defaults
    mode http
    timeout connect 1s
    timeout client 5s
    timeout server 5s
listen web
    bind :80
    server origin origin:80 check inter 500ms
"""
NODE_SERVER = """\
const fs = require("fs/promises");
require("http").createServer(async (request, response) => {
    if (request.method === "POST") await fs.appendFile("items", request.url.slice(1) + " ");
    response.end(await fs.readFile("items"));
}).listen(80);
"""
RABBITMQ_ENV = {
    "RABBITMQ_CONFIG_FILE": "/srv/host/rabbitmq.conf",
    "RABBITMQ_ENABLED_PLUGINS_FILE": "/srv/host/plugins",
    "RABBITMQ_MNESIA_BASE": "/srv/host/data",
    "RABBITMQ_LOG_BASE": "/srv/host/log",
    "RABBITMQ_LOGS": "-",
}

memcached = app("memcached", args=["-u", "nobody"], process=True)
nginx = app(
    "nginx", args=["-e", "stderr", "-c", "/srv/host/nginx.conf"], files={"nginx.conf": NGINX_CONFIG, "/var/lib/nginx/": ""}, process=True
)
haproxy = app("haproxy", args=["-f", "haproxy.cfg"], files={"haproxy.cfg": HAPROXY_CONFIG}, process=True)
node = app("node", args=["server.js"], files={"server.js": NODE_SERVER, "items": ""}, process=True)
rabbitmq = app("/usr/lib/rabbitmq/bin/rabbitmq-server", env=RABBITMQ_ENV, files={"rabbitmq.conf": "loopback_users = none\n"}, process=True)


class Killed(Scenario):
    """A server answers again after it has been killed."""

    clients = 2
    tolerates = 1
    faults = faults.kills()
    properties = [Progress()]


class Memcached(Killed):
    """memcached returns a value that the same connection has stored."""

    hosts = {"cache": memcached}

    @operation(final=True, weight=1)
    def store(self, client: Client) -> None:
        """Store a value and read it back."""
        key, value = client.name, client.random.randrange(100, 1000)
        try:
            with socket.create_connection(("cache", 11211)) as connection, connection.makefile() as lines:
                connection.sendall(f"set {key} 0 0 3\r\n{value}\r\nget {key}\r\nquit\r\n".encode())
                reply = lines.read()
        except OSError as error:
            raise Unknown(type(error).__name__) from error
        if not reply.endswith("END\n"):
            raise Unknown("incomplete reply")
        assert reply == f"STORED\nVALUE {key} 0 3\n{value}\nEND\n"


class Nginx(Killed):
    """nginx answers, also after the death of single workers."""

    hosts = {"web": nginx}
    faults = faults.kills() | faults.child_kills()

    @operation(final=True, weight=1)
    def echo(self, client: Client) -> None:
        """Request a path, which the server sends back."""
        path = f"/{client.random.randrange(1000)}"
        assert client.http.get(f"http://web{path}").text == path


class HAProxy(Nginx):
    """HAProxy forwards requests to nginx."""

    hosts = {"web": haproxy}
    outsiders = {"origin": nginx}
    faults = faults.kills()


class Node(Killed):
    """A Node.js server keeps the items that it has appended to a file."""

    hosts = {"web": node}
    properties = [Durable("add", "read"), Progress()]

    @operation(item=unique)
    def add(self, client: Client, item: int) -> None:
        """Append an item."""
        client.http.post(f"http://web/{item}")

    @operation(final=True)
    def read(self, client: Client) -> tuple[int, ...]:
        """List the items."""
        return tuple(int(item) for item in client.http.get("http://web/").text.split())


# A missing client library must not keep the other scenarios from loading.
if find_spec("paho"):
    import mosquitto_consumer

    class Mosquitto(Killed):
        """Mosquitto acknowledges messages."""

        hosts = {"broker": mosquitto_consumer.broker}

        @operation(final=True, weight=1)
        def publish(self, client: Client) -> None:
            """Publish a message with QoS 1."""
            mosquitto_consumer.send(client.random.randrange(1000))


if find_spec("amqp"):
    import amqp

    class RabbitMQ(Killed):
        """RabbitMQ delivers a persistent message that it has confirmed."""

        hosts = {"broker": rabbitmq}

        @operation(final=True, weight=1, timeout=5)
        def publish(self, client: Client) -> None:
            """Publish a message to the client's own queue, and receive one."""
            name = client.name
            try:
                with amqp.Connection("broker", confirm_publish=True) as connection:
                    channel = connection.channel()
                    channel.queue_declare(name, durable=True, auto_delete=False)
                    channel.basic_publish(amqp.Message(name, delivery_mode=2), routing_key=name)
                    message = channel.basic_get(name, no_ack=True)
            except (OSError, amqp.ConnectionError) as error:
                raise Unknown(type(error).__name__) from error
            assert message.body == name


if find_spec("kazoo"):
    import zookeeper_lock

    class ZooKeeper(Killed):
        """An ensemble of three keeps the nodes that it has acknowledged."""

        hosts = zookeeper_lock.ENSEMBLE
        tolerated_refusals = zookeeper_lock.Tickets.tolerated_refusals
        properties = [Durable("add", "read"), Progress()]

        @operation(item=unique, timeout=5)
        def add(self, _client: Client, item: int) -> None:
            """Create a node."""
            with zookeeper_lock.connect() as zk:
                zk.create(f"/{item}")

        @operation(final=True, timeout=5)
        def read(self, _client: Client) -> tuple[int, ...]:
            """List the nodes."""
            with zookeeper_lock.connect() as zk:
                zk.sync("/")
                return tuple(sorted(int(name) for name in zk.get_children("/") if name.isdigit()))
