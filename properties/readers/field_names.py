"""Detect fields with unrecognized names, which would otherwise be ignored silently and could change the verdict.

`field_roles` translates unambiguous names.  A value in any other field would be read as nil, and a history of nils is valid.  Some
operations, such as taking a lock, really have no values.  So the first records are searched for likely value fields only if no invocation,
no `ok` record, or no call of a query function has a value.  A missing process or function is handled similarly.

In JSON and CSV, every other unknown field is an error too, unless its name marks it as metadata or the user ignores it.  It could be a
lock's name, a condition, a token or a rejection.  Jepsen's EDN has many extra fields, so there only the fields known to matter are errors.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress

from .errors import ReadError

__all__ = [
    "ANSWERS",
    "FUNCTIONS",
    "GIVEN",
    "PROCESSES",
    "QUERY_FUNCTIONS",
    "SNIFF_BYTES",
    "TIMES",
    "UnknownEdnFields",
    "UnknownFields",
    "normalize_field_name",
    "refuse_other_keys",
    "refuse_other_names",
]  # fmt: skip

SNIFF_BYTES = 1 << 16
"""The number of bytes at the start of a file that are searched for misnamed fields."""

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
"""Alternative names for the value, result, process, function and time fields, in the form that `normalize_field_name` returns."""

VALUES = GIVEN | {
    "body", "content", "contents", "elements", "found", "inputs", "items", "messages", "msgs", "return", "returned", "returns",
    "vals", "values",
}  # fmt: skip
"""Field names that may hold a value.  Those in `ANSWERS` are absent because `events` translates them."""

CLIENTS = PROCESSES | {"actor", "c", "caller", "cid", "conn", "connection", "id", "node", "p", "pid", "tid", "user", "who"}
"""Field names that may hold the process.  They are too ambiguous to translate, but worth suggesting in an error."""

QUERY_FUNCTIONS = frozenset({"contains", "dequeue", "drain", "generate", "get", "poll", "pop", "read"})
"""Query functions, which are called for their result."""

METADATA = TIMES | {
    "addr", "address", "attempt", "attempts", "caller", "cause", "comment", "date", "datetime", "day", "debug", "description",
    "endpoint", "errorclass", "errormessage", "errortype", "generator", "host", "hostname", "idx", "index", "ip", "leader",
    "level", "line", "lineno", "log", "logger", "node", "note", "notes", "phase", "port", "reason", "region", "relativetime", "replica",
    "opindex", "retries", "retry", "run", "runid", "seed", "seq", "seqno", "sequence", "server", "stacktrace", "test", "testname", "thread",
    "threadname", "traceback", "trial", "workload", "zone",
    "remark", "remarks",
}  # fmt: skip
"""Metadata fields, which describe where, when or how an operation ran and can be ignored."""

DURATION = re.compile("(?:duration|elapsed|latency|rtt|took)(?:[mnu]?s|sec|seconds|millis|micros|nanos)?")
"""The names of duration fields."""

ID_FIELDS = frozenset(
    {
        "callid", "correlationid", "eventid", "id", "num", "number", "operationid", "opid", "reqid", "requestid", "spanid",
        "traceid", "uuid",
    }
)  # fmt: skip
"""Fields that may be unique operation ids.  If a value repeats, the field identifies an object instead and matters."""

VAGUE = frozenset({"amount", "found", "got", "messages", "msgs"})
"""Names in `VALUES` that could also be a count or a flag."""

MOST_NUMBERS = 1 << 16
"""The most distinct ids to remember per field."""

AFFIRMING = frozenset(
    {
        "accepted", "acked", "acknowledged", "acquired", "applied", "committed", "complete", "completed", "done", "exists", "final",
        "finished", "found", "granted", "ok", "result", "success", "successful", "succeeded", "swapped", "valid",
    }
)  # fmt: skip
"""Flags that add nothing when they are true on an `ok` record.  Any other true flag could mean that the operation was rejected."""

OBJECTS = frozenset({"lock", "lockid", "lockname", "mutex", "mutexid", "object", "objectid", "queue", "queuename", "register", "resource"})
"""EDN fields that name an operation's object.  They matter if they have more than one value."""

DENYING = frozenset({"aborted", "denied", "failed", "refused", "rejected", "timedout", "timeout"})
GRANTING = frozenset({"acquired", "applied", "granted", "ok", "succeeded", "success", "swapped"})
"""Flags that contradict an `ok` outcome: `DENYING` ones when true, and `GRANTING` ones when false."""

SIGNIFICANT = OBJECTS | DENYING | GRANTING

EMPTY: tuple[object, ...] = (None, "", [], (), {})


def normalize_field_name(name: object) -> str:
    """Normalize a field name, so that `client_id`, `client-id` and `clientId` are equal."""
    return str(name).lower().replace("_", "").replace("-", "").rstrip("?")


def refuse_other_keys(records: Iterable[object], path: str) -> None:
    """Check whether the first record has its process or function under another name.

    Raises:
        ReadError: The standard field is missing and another field seems to hold it.
    """
    first: object = None
    with suppress(ValueError):
        first = next(iter(records), None)
    if not isinstance(first, dict) or "type" not in first:
        return
    for key, names in (("process", CLIENTS), ("f", FUNCTIONS)):
        found = [] if key in first else [str(name) for name in first if normalize_field_name(name) in names]
        if found:
            where = f"is it in the field {' or '.join(found)}?"
            raise ReadError(f"an operation has no {key}; {where} If so, rename it to {key}. If not, remove that field", path)


def refuse_other_names(silent: Collection[str], records: Iterable[object], path: str) -> None:
    """Check whether values are under other names.  `silent` lists the record types that never have a value.

    A parse error in `records` is ignored, because the last one may be cut off.

    Raises:
        ReadError: Other fields seem to hold the values.
    """
    found: dict[str, None] = {}
    answers: dict[object, dict[str, None]] = {}
    answering: set[object] = set()
    with suppress(ValueError):
        for record in records:
            if not isinstance(record, dict):
                continue
            fields = {name: None for name, one in record.items() if _is_value(normalize_field_name(name), one)}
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
            f"no {who} has a value; is it in {where}? The field must be called value, for arguments and for results. "
            "If it holds something else, leave it out"
        )
        raise ReadError(what, path)


class UnknownFields:
    """A collector of the unknown fields that could affect the verdict, except the `ignored` ones."""

    def __init__(self, ignored: Collection[str] = ()) -> None:
        self.ignored = frozenset(ignored)
        self._harmless: dict[str, bool] = {}
        self._numbers: dict[str, set[tuple[object, str]]] = {}
        self.found: dict[str, None] = {}

    def is_harmless(self, name: str) -> bool:
        """Return True if the field is ignored or its name marks it as metadata."""
        if name not in self._harmless:
            plain = normalize_field_name(name)
            self._harmless[name] = name in self.ignored or plain in METADATA or DURATION.fullmatch(plain) is not None
        return self._harmless[name]

    def inspect_field(self, name: str, one: object, kind: object) -> None:
        """Inspect value `one` of an unknown field.  `kind` is the record's type, or None for a one-record operation."""
        if one in EMPTY or name in self.found or self.is_harmless(name):
            return
        plain = normalize_field_name(name)
        if one is True and (kind not in ("ok", None) or plain in AFFIRMING):
            return
        if plain in ID_FIELDS:
            # An invocation and its completion share an id, so count repeats per record type.
            seen, said = self._numbers.setdefault(name, set()), (kind, repr(one))
            if said not in seen:
                if len(seen) < MOST_NUMBERS:
                    seen.add(said)
                return
        self.found[name] = None

    def report_fields(self, path: str, roles: str) -> None:
        """Report the fields found, if any.  The message suggests renaming the first to one of `roles`.

        Raises:
            ReadError: An unknown field could affect the verdict.
        """
        if self.found:
            what = f"unknown field {next(iter(self.found))}: rename it to {roles} if it is one of those, or skip it with"
            raise ReadError(f"{what} --ignore {','.join(self.found)}", path)


class UnknownEdnFields(UnknownFields):
    """A collector of unknown fields for EDN, where extra fields are normal.

    It reports only fields that name one of several objects, and flags that contradict an `ok` outcome.
    """

    def __init__(self, ignored: Collection[str] = ()) -> None:
        super().__init__(ignored)
        self._objects: dict[str, object] = {}

    def is_harmless(self, name: str) -> bool:
        """Return True unless the field is known to matter and is not ignored."""
        if name not in self._harmless:
            self._harmless[name] = name in self.ignored or normalize_field_name(name) not in SIGNIFICANT
        return self._harmless[name]

    def inspect_field(self, name: str, one: object, kind: object) -> None:
        """Inspect value `one` of an unknown field in a record of type `kind`."""
        if one is None or self.is_harmless(name):
            return
        plain = normalize_field_name(name)
        if self._objects.setdefault(name, one) != one if plain in OBJECTS else kind == "ok" and one is (plain in DENYING):
            self.found[name] = None

    def report_fields(self, path: str, roles: str) -> None:
        """Report the fields found, if any.

        Raises:
            ReadError: An unknown field could affect the verdict.
        """
        if self.found:
            name = next(iter(self.found))
            what = f"has several values, so it may name the operation's object: rename it to {roles} if it does"
            if normalize_field_name(name) not in OBJECTS:
                what = "suggests that an ok operation was rejected or timed out: set its type to fail or info"
            raise ReadError(f"the field {name} {what}, or leave it out with --ignore {','.join(self.found)}", path)


def _is_answered(record: Mapping[object, object]) -> bool | None:
    """Return whether an `ok` record of a query has a result, or None if the operation is not a query."""
    function, value = record.get("f", "txn"), record.get("value")
    if function == "txn" and isinstance(value, Sequence):
        read = [part[2] for part in value if isinstance(part, Sequence) and len(part) == 3 and part[0] == "r"]
        return any(one is not None for one in read) if read else None
    return value is not None if function in QUERY_FUNCTIONS else None


def _is_value(name: str, one: object) -> bool:
    """Return True if the field seems to hold a value.  A zero or false in a `VAGUE` field does not count."""
    return name in VALUES and one not in EMPTY and (bool(one) or name not in VAGUE)
