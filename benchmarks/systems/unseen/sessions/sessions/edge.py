"""An edge checks tokens, answers reads from its cache and forwards writes. It keeps nothing on disk."""

from sessions import rpc, tokens
from sessions.authority import KEY_SET
from sessions.config import Config
from sessions.leases import LeasedCache


class Edge:
    def __init__(self, name: str, config: Config):
        self.config = config
        self.caches = {"sessions": LeasedCache(config, name, config.origin), "keys": LeasedCache(config, name, config.authority)}

    async def authenticate(self, token: dict) -> tokens.Token:
        return tokens.verify(token, await self.caches["keys"].get(KEY_SET))

    async def forward(self, method: str, token: dict, **arguments):
        verified = await self.authenticate(token)
        config = self.config
        return await rpc.call(config.origin, config.port, method, config.forward_timeout, sid=verified.sid, **arguments)

    async def identify(self, token: dict) -> str:
        """Return the user that the token names. This checks only the signature."""
        verified = await self.authenticate(token)
        return verified.user

    async def cart(self, token: dict) -> list[str]:
        verified = await self.authenticate(token)
        session = await self.caches["sessions"].get(verified.sid)
        return session["cart"]

    async def add(self, request: str, token: dict, item: str) -> int:
        return await self.forward("add", token, request=request, item=item)

    async def logout(self, request: str, token: dict) -> None:
        await self.forward("logout", token, request=request)

    async def invalidate(self, topic: str, name: str) -> None:
        self.caches[topic].invalidate(name)


async def main(name: str, config: Config) -> None:
    edge = Edge(name, config)
    await rpc.serve(config.port, edge.identify, edge.cart, edge.add, edge.logout, edge.invalidate)
