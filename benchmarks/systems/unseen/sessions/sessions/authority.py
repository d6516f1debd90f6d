"""The signer of tokens. A retired key still verifies its tokens. A revoked key verifies nothing."""

import json
from dataclasses import asdict

from sessions import rpc, storage
from sessions.config import Config
from sessions.leases import LeaseTable
from sessions.tokens import SigningKey

KEY_SET = "trusted"


class Authority:
    def __init__(self, config: Config):
        self.config = config
        self.leases = LeaseTable(config, "keys", config.key_lease)
        self.path = config.data / "keyring.json"
        storage.prepare(config.data)
        if self.path.exists():
            keyring = json.loads(self.path.read_bytes())
            self.current = SigningKey(keyring["current"])
            self.retired: dict[str, str] = keyring["retired"]
        else:
            self.save(SigningKey.generate(), {})

    def save(self, current: SigningKey, retired: dict[str, str]) -> None:
        storage.replace_json(self.path, {"current": current.secret, "retired": retired})
        storage.sync_directory(self.config.data)
        self.current, self.retired = current, retired

    def trusted(self) -> dict[str, str]:
        return self.retired | {self.current.kid: self.current.public}

    async def login(self, request: str, user: str) -> dict:
        """Start a session. The caller has already checked the user's password."""
        config = self.config
        sid = await rpc.call(config.origin, config.port, "create", config.forward_timeout, request=request, user=user)
        return asdict(self.current.sign(sid, user))

    async def rotate(self) -> None:
        async with self.leases.exclusive(KEY_SET):
            self.save(SigningKey.generate(), self.trusted())

    async def revoke(self, kid: str) -> None:
        """Return once no edge trusts the key."""
        if kid not in self.trusted():
            return
        async with self.leases.exclusive(KEY_SET):
            current = SigningKey.generate() if kid == self.current.kid else self.current
            retired = {other: public for other, public in self.retired.items() if other != kid}
            self.save(current, retired)

    async def fetch(self, name: str, edge: str) -> dict:
        return {"value": self.trusted(), "lease": self.leases.grant(KEY_SET, edge)}


async def main(config: Config) -> None:
    authority = Authority(config)
    await rpc.serve(config.port, authority.login, authority.rotate, authority.revoke, authority.fetch)
