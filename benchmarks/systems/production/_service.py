"""The parts that the production systems share: a server with a journal, a state machine, and its client."""

from functools import partial
from itertools import count

import msgspec
import trio

TICK = 1.0
REQUEST_TIMEOUT = 1.0
CALL_TIMEOUT = 10.0
JOURNAL = "journal"


class Server:
    """A process that handles messages and ticks one at a time.  Subclasses define `start`, `tick` and `on_KIND` for each message."""

    def __init__(self, host):
        self.host = host
        self.name = host.name

    async def run(self):
        """Start, and serve for ever."""
        await self.start()
        while True:
            await self.tick()
            deadline = trio.current_time() + TICK
            while True:
                with trio.move_on_at(deadline) as scope:
                    message = await self.host.receive()
                if scope.cancelled_caught:
                    break
                kind, *arguments = message.body
                await getattr(self, f"on_{kind}")(message, *arguments)

    def send(self, to, *body):
        """Send a message."""
        self.host.send(to, body)

    async def read_journal(self):
        """Return the journal's records, after removing its torn tail and syncing the rest."""
        disk = self.host.disk
        if not await disk.exists(JOURNAL):
            await disk.write(JOURNAL, b"")
        *lines, _ = (await disk.read(JOURNAL)).split(b"\n")
        records, size = [], 0
        for line in lines:
            try:
                records.append(_freeze(msgspec.json.decode(line)))
            except msgspec.DecodeError:
                break
            size += len(line) + 1
        await disk.truncate(JOURNAL, size)
        await disk.fsync(JOURNAL)
        await disk.fsync_directory()
        return records

    async def persist(self, *record, path=JOURNAL):
        """Append a record durably."""
        await self.host.disk.append(path, msgspec.json.encode(record) + b"\n")
        await self.host.disk.fsync(path)


class Store:
    """A key-value state machine.  A command is (client, sequence number, function, key, value), and takes effect at most once."""

    def __init__(self, host):
        self.host = host
        self.waiting = {}  # command: the request to answer
        self.restore((), (), 0)

    def restore(self, data, sequences, revision):
        """Replace the state with a snapshot."""
        self.data = dict(data)
        self.sequences = dict(sequences)
        self.revision = revision
        self.host.observe(revision=revision)

    def take_snapshot(self):
        """Return the arguments for `restore`."""
        return tuple(self.data.items()), tuple(self.sequences.items()), self.revision

    def apply(self, entries):
        """Execute committed (term, command) entries, and answer their clients."""
        before = self.revision
        for _, command in entries:
            client, sequence, function, key, value = command
            if function != "get" and sequence > self.sequences.get(client, 0):
                self.sequences[client] = sequence
                self.revision += 1
                if function == "put":
                    self.data[key] = value
                else:
                    self.data.pop(key, None)
            if command in self.waiting:
                self.waiting.pop(command).reply(("ok", self.data.get(key)))
        if self.revision != before:
            self.host.observe(revision=self.revision)


def _freeze(value):
    return tuple(map(_freeze, value)) if isinstance(value, list) else value


async def _serve(server, host):
    await server(host).run()


def make_hosts(server, names):
    """Return the programs of hosts that run a `Server` subclass."""
    return dict.fromkeys(names, partial(_serve, server))


async def ask(client, servers, *body):
    """Try the servers in turn until one succeeds, starting with the last one that did.  The operation's timeout ends the attempts."""
    last = client.memory.get("server")
    first = servers.index(last) if last in servers else 0
    for attempt in count():
        if attempt and attempt % len(servers) == 0:
            await trio.sleep(TICK)
        server = servers[(first + attempt) % len(servers)]
        try:
            status, result = await client.request(server, body, timeout=REQUEST_TIMEOUT)
        except trio.TooSlowError:
            continue
        if status == "ok":
            break
    client.memory["server"] = server
    return result


async def submit(client, function, key, value=None):
    """Execute a command on a replicated `Store`."""
    sequence = client.memory["sequence"] = client.memory.get("sequence", 0) + 1
    return await ask(client, client.servers, "request", (f"{client.name}.{client.incarnation}", sequence, function, key, value))
