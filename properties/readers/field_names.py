"""Fields that are called otherwise: `{"type":"invoke","f":"write","arg":1}`.

Names that can only mean one thing are read (see `roles`).  Others are left out, so an argument or a result in one of them would be nil,
and with nothing in it a history is valid.  Operations may well have no values, as those of locks.  So the first records are looked at
again, for fields whose names say that they may hold one: those of all operations, where no record that calls has a value or none that
ends `ok`, and always the results of what is called for nothing else.  Likewise the process, which may be missing.

In JSON and in tables any other field is an error as well, wherever in the file it first stands, unless its name says that it only tells
something of the operation, or it is to be ignored: it may be a lock's name, a condition, a token, or that something was refused, and who
passes over these judges another history.  EDN has many fields that Jepsen's checkers pass over, so there only those are errors that are
known to matter.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress

from .errors import ReadError

__all__ = [
    "ANSWERS", "ASKING", "FUNCTIONS", "GIVEN", "LOOKED_AT", "PROCESSES", "TIMES", "Bystanders", "Strangers", "refuse_other_keys",
    "refuse_other_names", "simple",
]  # fmt: skip

LOOKED_AT = 1 << 16
"""Bytes at the beginning of a file in which such fields are looked for."""

GIVEN = frozenset(
    {
        "amount", "arg", "args", "argument", "arguments", "data", "element", "input", "item", "param", "parameter", "parameters", "params",
        "payload", "v", "val",
    }
)  # fmt: skip
ANSWERS = frozenset(
    {
        "actual", "answer", "got", "observed", "out", "output", "outputs", "readvalue", "reply", "res", "resp", "response", "results",
        "ret", "retval", "returnedvalue", "returnvalue", "rv",
    }
)  # fmt: skip
PROCESSES = frozenset({"client", "clientid", "proc", "processid", "session", "sessionid", "thread", "threadid", "worker", "workerid"})
FUNCTIONS = frozenset({"action", "cmd", "command", "fn", "func", "function", "kind", "method", "op", "operation", "optype"})
TIMES = frozenset({"at", "t", "timens", "timestamp", "tns", "ts", "walltime"})
"""What fields may be called, as `simple` has it, instead of value, result, process, f and time."""

VALUES = GIVEN | {
    "body", "content", "contents", "elements", "found", "inputs", "items", "messages", "msgs", "return", "returned", "returns",
    "vals", "values",
}  # fmt: skip
"""What may hold a value, but for answers, which are known by their names (see `events`)."""

CLIENTS = PROCESSES | {"actor", "c", "caller", "cid", "conn", "connection", "id", "node", "p", "pid", "tid", "user", "who"}
"""What may be one, though it need not: enough to ask."""

ASKING = frozenset({"contains", "dequeue", "drain", "generate", "get", "poll", "pop", "read"})
"""Functions that are called for what they return."""

TELLING = TIMES | {
    "addr", "address", "attempt", "attempts", "caller", "cause", "comment", "date", "datetime", "day", "debug", "description",
    "endpoint", "errorclass", "errormessage", "errortype", "generator", "host", "hostname", "idx", "index", "ip", "leader",
    "level", "line", "lineno", "log", "logger", "node", "note", "notes", "phase", "port", "reason", "region", "relativetime", "replica",
    "opindex", "retries", "retry", "run", "runid", "seed", "seq", "seqno", "sequence", "server", "stacktrace", "test", "testname", "thread",
    "threadname", "traceback", "trial", "workload", "zone",
    "remark", "remarks",
}  # fmt: skip
"""What other fields say of an operation: where, when and how it went, but not what it did."""

LASTING = re.compile("(?:duration|elapsed|latency|rtt|took)(?:[mnu]?s|sec|seconds|millis|micros|nanos)?")
"""How long it took."""

NUMBERS = frozenset(
    {
        "callid", "correlationid", "eventid", "id", "num", "number", "operationid", "opid", "reqid", "requestid", "spanid",
        "traceid", "uuid",
    }
)  # fmt: skip
"""What tells operations apart, unless several have the same: then it is what they are about."""

VAGUE = frozenset({"amount", "found", "got", "messages", "msgs"})
"""Which of these may as well count something, or say whether there was any."""

MOST_NUMBERS = 1 << 16
"""Of so many different ones nobody asks any more whether they repeat."""

AFFIRMING = frozenset(
    {
        "accepted", "acked", "acknowledged", "acquired", "applied", "committed", "complete", "completed", "done", "exists", "final",
        "finished", "found", "granted", "ok", "result", "success", "successful", "succeeded", "swapped", "valid",
    }
)  # fmt: skip
"""What may be true of an operation that ended ok without saying anything new.  Other flags may say that it was refused."""

ABOUT = frozenset({"lock", "lockid", "lockname", "mutex", "mutexid", "object", "objectid", "queue", "queuename", "register", "resource"})
"""Of which object an operation is, in fields that EDN may have and nobody reads; they matter if there are several."""

DENYING = frozenset({"aborted", "denied", "failed", "refused", "rejected", "timedout", "timeout"})
GRANTING = frozenset({"acquired", "applied", "granted", "ok", "succeeded", "success", "swapped"})
"""Flags that say, where they are true or where they are false, that what ended ok did not happen, or that nobody knows."""

MATTERING = ABOUT | DENYING | GRANTING

NOTHING: tuple[object, ...] = (None, "", [], (), {})


def simple(name: object) -> str:
    """The name of a field without what people write differently: `client_id`, `client-id` and `clientId` are one."""
    return str(name).lower().replace("_", "").replace("-", "").rstrip("?")


def refuse_other_keys(records: Iterable[object], path: str) -> None:
    """Look for the process and the function in other fields of the first of `records`, if it has none.

    Raises:
        ReadError: there is one that seems to hold it.
    """
    first: object = None
    with suppress(ValueError):
        first = next(iter(records), None)
    if not isinstance(first, dict) or "type" not in first:
        return
    for key, names in (("process", CLIENTS), ("f", FUNCTIONS)):
        found = [] if key in first else [str(name) for name in first if simple(name) in names]
        if found:
            where = f"is it in the field {' or '.join(found)}?"
            raise ReadError(f"an operation has no {key}; {where} Call it {key}, or leave that out if it is something else", path)


def refuse_other_names(silent: Collection[str], records: Iterable[object], path: str) -> None:
    """Look for values in other fields; of the `silent` types no record has one.  What is wrong with the last of `records` does not matter.

    Raises:
        ReadError: there are fields that seem to hold them.
    """
    found: dict[str, None] = {}
    answers: dict[object, dict[str, None]] = {}
    answering: set[object] = set()
    with suppress(ValueError):
        for record in records:
            if not isinstance(record, dict):
                continue
            fields = {name: None for name, one in record.items() if _is_value(simple(name), one)}
            function = record.get("f")
            if record.get("type") in silent:
                found.update(fields)
            answered = _is_answered(record) if record.get("type") == "ok" else None
            if answered:
                answering.add(function)
            elif answered is False:
                answers.setdefault(function or "transaction", {}).update(fields)
    who = "operation" if len(silent) > 1 else f"record of type {' '.join(silent)}"
    if not found:
        who, found = next(((f"{name} that ended ok", told) for name, told in answers.items() if told and name not in answering), ("", {}))
    if found:
        where = f"the field{'s' * (len(found) > 1)} {' and '.join(found)}"
        what = (
            f"no {who} has a value; is it in {where}? The argument of a call and the result of what ended ok are both called value; "
            "if that is something else, leave it out"
        )
        raise ReadError(what, path)


class Strangers:
    """The fields of a file that may matter and that nobody reads, as far as they were met; fields that are `ignored` mean nothing."""

    def __init__(self, ignored: Collection[str] = ()) -> None:
        self.ignored = frozenset(ignored)
        self._telling: dict[str, bool] = {}
        self._numbers: dict[str, set[tuple[object, str]]] = {}
        self.found: dict[str, None] = {}

    def is_harmless(self, name: str) -> bool:
        """True if the name of a field says that it only tells something of the operation."""
        if name not in self._telling:
            plain = simple(name)
            self._telling[name] = name in self.ignored or plain in TELLING or LASTING.fullmatch(plain) is not None
        return self._telling[name]

    def look(self, name: str, one: object, kind: object) -> None:
        """Note what a field of this name says, in a record of this type; None is that of a whole operation."""
        if one in NOTHING or name in self.found or self.is_harmless(name):
            return
        plain = simple(name)
        if one is True and (kind not in ("ok", None) or plain in AFFIRMING):
            return
        if plain in NUMBERS:
            # The end of an operation has the number of its beginning.
            seen, said = self._numbers.setdefault(name, set()), (kind, repr(one))
            if said not in seen:
                if len(seen) < MOST_NUMBERS:
                    seen.add(said)
                return
        self.found[name] = None

    def refuse(self, path: str, roles: str) -> None:
        """Say which there were, if any; `roles` are those that fields have here.

        Raises:
            ReadError: there was one; says what it may be.
        """
        if self.found:
            what = f"nobody knows what the field {next(iter(self.found))} means: call it {roles} if it is that, or leave it out with"
            raise ReadError(f"{what} --ignore {','.join(self.found)}", path)


class Bystanders(Strangers):
    """The same for EDN, in which operations may have any fields, which checkers of Jepsen's pass over.

    So only those are found that are known to change a verdict: which of several objects it is, and that what ended ok was refused.
    """

    def __init__(self, ignored: Collection[str] = ()) -> None:
        super().__init__(ignored)
        self._objects: dict[str, object] = {}

    def is_harmless(self, name: str) -> bool:
        """True unless it is one of those."""
        if name not in self._telling:
            self._telling[name] = name in self.ignored or simple(name) not in MATTERING
        return self._telling[name]

    def look(self, name: str, one: object, kind: object) -> None:
        """Note what a field of this name says, in a record of this type."""
        if one is None or self.is_harmless(name):
            return
        plain = simple(name)
        if self._objects.setdefault(name, one) != one if plain in ABOUT else kind == "ok" and one is (plain in DENYING):
            self.found[name] = None

    def refuse(self, path: str, roles: str) -> None:
        """Say which there were, if any.

        Raises:
            ReadError: there was one; says what it may be.
        """
        if self.found:
            name = next(iter(self.found))
            what = f"has several values, so it may say which object an operation is about: call it {roles} if it does"
            if simple(name) not in ABOUT:
                what = "says of what ended ok that it was refused, or may have been: then its type is fail, or info"
            raise ReadError(f"the field {name} {what}, or leave it out with --ignore {','.join(self.found)}", path)


def _is_answered(record: Mapping[object, object]) -> bool | None:
    """Whether the record of an operation that ended ok says what came back; None if it was not called for that."""
    function, value = record.get("f", "txn"), record.get("value")
    if function == "txn" and isinstance(value, Sequence):
        read = [part[2] for part in value if isinstance(part, Sequence) and len(part) == 3 and part[0] == "r"]
        return any(one is not None for one in read) if read else None
    return value is not None if function in ASKING else None


def _is_value(name: str, one: object) -> bool:
    """True if a field with this name seems to hold a value; where there is none it may count nothing, or say that there was nothing."""
    return name in VALUES and one not in NOTHING and (bool(one) or name not in VAGUE)
