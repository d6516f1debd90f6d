"""kademlia 2.2.3: a node drops a neighbour after one timeout, so partitions can leave all routing tables empty for good."""

import asyncio
import socket

from kademlia.network import Server

from killpoint import Client, Host, Scenario, Unknown, faults, operation, unique
from killpoint.properties import Available

DHT_PORT = 8468
CLIENT_PORT = 8000


async def serve(host: Host) -> None:
    dht = Server()
    await dht.listen(DHT_PORT, socket.gethostbyname(host.name))
    peers = [(socket.gethostbyname(peer), DHT_PORT) for peer in host.peers]
    while len(dht.bootstrappable_neighbors()) < len(peers):
        await dht.bootstrap(peers)

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            value = await reader.readline()
            result = await dht.set("key", value)
        except (OSError, ValueError) as error:
            result = error
        writer.write(repr(result).encode())
        writer.close()

    server = await asyncio.start_server(answer, host.name, CLIENT_PORT)
    await server.serve_forever()


def node(host: Host) -> None:
    asyncio.run(serve(host))


class Store(Scenario):
    """Three nodes accept writes again after a partition."""

    hosts = dict.fromkeys(("n1", "n2", "n3"), node)
    faults = faults.partitions()
    liveness = [Available()]
    calm = 15.0  # three timeouts of rpcudp

    @operation(value=unique, timeout=20.0)
    def write(self, client: Client, value: int) -> None:
        try:
            with socket.create_connection((client.random.choice(client.servers), CLIENT_PORT), timeout=16.0) as connection:
                connection.sendall(f"{value}\n".encode())
                result = connection.makefile().read()
        except OSError as error:
            raise Unknown(str(error)) from error
        if result != "True":
            raise Unknown(f"Server.set gave {result}")
