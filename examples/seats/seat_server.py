"""One shard of a box office.  It sells the seats of its shows, and signs a pass for each."""

import asyncio
import json
import os
from contextlib import closing, suppress
from pathlib import Path

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

CAPACITY = 20
STATE = Path("state.json")


class Shard:
    def __init__(self):
        if STATE.exists():
            self.state = json.loads(STATE.read_text())
        else:
            self.state = {"sold": {}, "keys": {}, "current": None}
            self.add_key()
            self.save()

    def save(self):
        with Path("state.new").open("w") as file:
            json.dump(self.state, file)
            file.flush()
            os.fsync(file.fileno())
        Path("state.new").replace(STATE)
        folder = os.open(".", os.O_RDONLY)
        os.fsync(folder)
        os.close(folder)

    def add_key(self):
        key = Ed25519PrivateKey.generate()
        kid = key.public_key().public_bytes_raw().hex()[:8]
        self.state["keys"][kid] = key.private_bytes_raw().hex()
        self.state["current"] = kid

    def load_key(self, kid):
        return Ed25519PrivateKey.from_private_bytes(bytes.fromhex(self.state["keys"][kid]))

    def buy(self, show):
        seat = self.count(show) + 1
        if seat > CAPACITY:
            return None
        self.state["sold"][show] = seat
        self.save()
        kid, text = self.state["current"], f"{show} {seat}"
        return {"seat": seat, "kid": kid, "text": text, "signature": self.load_key(kid).sign(text.encode()).hex()}

    def count(self, show):
        return self.state["sold"].get(show, 0)

    def admit(self, kid, text, signature):
        try:
            self.load_key(kid).public_key().verify(bytes.fromhex(signature), text.encode())
        except KeyError, InvalidSignature:
            return False
        return True

    def revoke(self, kid):
        self.state["keys"].pop(kid, None)
        if kid == self.state["current"]:
            self.add_key()

    async def handle(self, reader, writer):
        with closing(writer), suppress(ConnectionError):
            line = await reader.readline()
            if line.endswith(b"\n"):
                name, *arguments = json.loads(line)
                method = {"buy": self.buy, "count": self.count, "admit": self.admit, "revoke": self.revoke}[name]
                writer.write(json.dumps(method(*arguments)).encode() + b"\n")
                await writer.drain()


async def serve():
    server = await asyncio.start_server(Shard().handle, port=7000)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(serve())
