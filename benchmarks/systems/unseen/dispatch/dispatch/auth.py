"""Issues tokens, publishes the public key and replaces a stolen key."""

import secrets

from dispatch.config import Config
from dispatch.journal import Journal
from dispatch.tokens import SigningKey
from dispatch.wire import serve


class Auth:
    def __init__(self, config: Config):
        self.config = config
        self.key: SigningKey | None = None
        self.journal = Journal(config.data / "keys.log", self.apply)
        if self.key is None:
            self.journal.append(seed=secrets.token_hex(32))

    def apply(self, record: dict) -> None:
        self.key = SigningKey(record["seed"])

    async def login(self, producer: str) -> dict:
        return self.key.sign(producer, self.config.token_lifetime)

    async def keys(self) -> dict[str, str]:
        return {self.key.kid: self.key.public}

    async def revoke(self, kid: str) -> None:
        """Retire a key. The API rejects its tokens within `key_lifetime`."""
        if kid == self.key.kid:
            self.journal.append(seed=secrets.token_hex(32))


async def main(config: Config) -> None:
    auth = Auth(config)
    await auth.journal.commit()
    await serve(config.auth, auth.journal, auth.login, auth.keys, auth.revoke)
