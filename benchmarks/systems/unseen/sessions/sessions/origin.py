"""The store of record for sessions. Each write has a request id, and takes effect once."""

from sessions import rpc
from sessions.config import Config
from sessions.errors import LoggedOut
from sessions.leases import LeaseTable
from sessions.storage import Journal


class Origin:
    def __init__(self, config: Config):
        self.config = config
        self.leases = LeaseTable(config, "sessions", config.session_lease)
        self.journal = Journal(config.data)
        state, records = self.journal.recover()
        self.sessions: dict[str, dict] = state.get("sessions", {})
        self.replies: dict[str, str | int | None] = state.get("replies", {})
        self.created: int = state.get("created", 0)
        for record in records:
            self.apply(record)

    def apply(self, record: dict) -> None:
        match record:
            case {"kind": "create", "user": user}:
                self.created += 1
                reply = f"s{self.created}"
                self.sessions[reply] = {"user": user, "cart": []}
            case {"kind": "add", "sid": sid, "item": item}:
                cart = self.sessions[sid]["cart"]
                cart.append(item)
                reply = len(cart)
            case {"kind": "logout", "sid": sid}:
                del self.sessions[sid]
                reply = None
            case _:
                raise ValueError(f"unknown record: {record}")
        self.replies[record["request"]] = reply

    def commit(self, record: dict) -> None:
        self.journal.append(record)
        self.apply(record)
        if self.journal.backlog >= self.config.snapshot_every:
            self.journal.compact({"sessions": self.sessions, "replies": self.replies, "created": self.created})

    async def change(self, record: dict):
        request, sid = record["request"], record["sid"]
        if request in self.replies:
            return self.replies[request]
        async with self.leases.exclusive(sid):
            # Another attempt of this request may have committed during the wait.
            if request not in self.replies:
                if sid not in self.sessions:
                    raise LoggedOut(sid)
                self.commit(record)
        return self.replies[request]

    async def create(self, request: str, user: str) -> str:
        # A missing session is never cached, so there is no lease to recall.
        if request not in self.replies:
            self.commit({"kind": "create", "request": request, "user": user})
        return self.replies[request]

    async def add(self, request: str, sid: str, item: str) -> int:
        return await self.change({"kind": "add", "request": request, "sid": sid, "item": item})

    async def logout(self, request: str, sid: str) -> None:
        await self.change({"kind": "logout", "request": request, "sid": sid})

    async def fetch(self, name: str, edge: str) -> dict:
        if name not in self.sessions:
            raise LoggedOut(name)
        return {"value": self.sessions[name], "lease": self.leases.grant(name, edge)}


async def main(config: Config) -> None:
    origin = Origin(config)
    await rpc.serve(config.port, origin.create, origin.add, origin.logout, origin.fetch)
