"""Messages of PostgreSQL and Redis, and traces that are built from them."""

import struct
from types import SimpleNamespace

from killpoint.explore.explain.items import Items
from killpoint.explore.explain.story.context import Context
from killpoint.explore.explain.story.statements import list_shown_values
from killpoint.explore.explain.story.timeline import choose_steps
from killpoint.explore.explain.table.events import Table
from killpoint.properties.verdict import Evidence, FailedVerdict, Status
from killpoint.report.failures.story import Story
from killpoint.report.wire import build_statement_report, label_server_traffic
from killpoint.sim.recording.trace import ServerSegment, TraceEvent
from killpoint.sim.schedule import Schedule


def pack(kind, *fields):
    body = b"".join(field.encode() + b"\0" if isinstance(field, str) else field for field in fields)
    return kind.encode() + struct.pack("!i", len(body) + 4) + body


def done(tag, status=b"T"):
    return pack("C", tag) + pack("Z", status)


def error(code, message, status=b"E"):
    return pack("E", "VERROR", f"C{code}", f"M{message}", "") + pack("Z", status)


def command(*words):
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word.encode()) for word in words)


STARTUP = struct.pack("!II", 18, 196608) + b"user\0app\0\0"
SYNC, ONE, NONE = pack("S"), b"\0\1", b"\0\0"
COLUMN_N = pack("T", ONE, "n", struct.pack("!IHIHiH", 0, 0, 23, 4, -1, 0))


class Wire:
    """A trace that is written by hand.  Each write is cut into segments of `piece` bytes, which arrive at once.

    `kinds` has the programs of the hosts that are servers.  The address of a client is its name after an `@`.
    """

    def __init__(self, protocol, piece=1 << 20, **kinds):
        self.kinds, self.process = kinds, None
        self.protocol, self.piece, self.now = protocol, piece, 0.0
        self.events, self.offsets = [], {}
        self.failure, self.history, self.values = None, SimpleNamespace(operations=[]), ()

    def emit(self, kind, host, cause=None, **detail):
        self.events.append(TraceEvent(len(self.events), self.now, kind, host, cause, detail))

    def send(self, client, segment, *, arrives=True):
        sender, to = (client, "db") if segment.to_server else ("db", client)
        process = {"process": self.process} if self.process and segment.to_server else {}
        self.emit("send", sender, to=to, segment=segment, **process)
        self.emit("deliver" if arrives else "drop", to, len(self.events) - 1, sender=sender, segment=segment)

    def write(self, client, data, *, to_server=True, arrives=True, kind="data"):
        for start in range(0, len(data) or 1, self.piece):
            piece, offset = data[start : start + self.piece], self.offsets.get((client, to_server), 0)
            self.offsets[client, to_server] = offset + len(piece)
            ends = {"server_kind": self.kinds.get("db", ""), "client_kind": self.kinds.get(client, ""), "client_address": f"@{client}"}
            segment = ServerSegment(kind, 1, 1, offset, len(piece), piece, protocol=self.protocol, to_server=to_server, **ends)
            self.send(client, segment, arrives=arrives)

    def reply(self, client, data, **options):
        self.write(client, data, to_server=False, **options)

    def ask(self, client, request, reply=b""):
        self.write(client, pack("Q", request) if isinstance(request, str) else request)
        if reply:
            self.reply(client, reply)

    def connect(self, *clients):
        for client in clients:
            self.ask(client, struct.pack("!II", 8, 80877104), b"N")
            self.ask(client, struct.pack("!II", 8, 80877103), b"N")
            self.ask(client, STARTUP, pack("R", b"\0\0\0\3"))
            self.ask(client, pack("p", "hunter2"), pack("R", bytes(4)) + pack("Z", b"I"))
        return self

    def suspend(self, client, seconds):
        self.emit("suspend", "db", client=f"@{client}", port=1, seconds=seconds)

    def fail(self, reason, client, result, since):
        """Blame an operation that began at the event `since`, and ends now."""
        operation = SimpleNamespace(
            id=0, function="read", process=client, invoked=since, completed=len(self.events), argument=None, result=result
        )
        self.failure = FailedVerdict("It", Status.INVALID, reason, Evidence("kind", operations=(0,)))
        self.history = SimpleNamespace(operations=[operation])

    def report(self, limit=None):
        record = SimpleNamespace(trace=self.events, failure=self.failure, history=self.history, strikes=(), logs=())
        record.schedule = Schedule("wire", 0, ())
        if self.failure is None:
            return build_statement_report(record, limit)
        named = frozenset(call.completed for call in self.history.operations)
        context = Context(record, self.events, named, Items(self.values), Table())
        rows = sorted(choose_steps(context, None, is_complete=False), key=lambda row: row.rank)[:limit]
        return build_statement_report(record, limit, Story(tuple(rows), values=list_shown_values(context)))

    def rows(self, limit=None):
        return [(row.client, row.text, row.result) for row in self.report(limit).rows]

    def results(self):
        return [row[1:] for row in self.rows()]

    def labels(self):
        return [event.detail["body"] for event in label_server_traffic(self.events) if "body" in event.detail]


def hold_lock(piece=1 << 20):
    wire = Wire("postgres", piece).connect("a", "b")
    wire.ask("a", "BEGIN; UPDATE t SET n = 1", pack("C", "BEGIN") + done("UPDATE 1"))
    return wire


def execute(name, number):
    return pack("B", "", name, ONE + ONE, ONE, struct.pack("!ii", 4, number), ONE + ONE) + pack("E", "", bytes(4))
