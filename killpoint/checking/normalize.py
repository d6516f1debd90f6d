"""Convert the various ways of recording operations into the forms that the models expect."""

from collections.abc import Collection, Mapping, Sequence
from itertools import chain
from typing import Any, TypeGuard

from msgspec.structs import replace

from ..properties.history import Operation, Value
from ..properties.readers.values import argument_of, result_of
from ..properties.values.kinds import View, list_fields
from ..properties.values.snapshots import FrozenDict, FrozenList

__all__ = [
    "SETTING",
    "SYNONYMS",
    "add_read_keys",
    "convert_drains",
    "convert_named_arguments",
    "expand_transactions",
    "index_records",
    "keyless",
    "lowercase_functions",
    "nest_cas_triples",
    "relabel_transactions",
    "rename_synonyms",
    "strip_versions",
    "unpack_records",
]  # fmt: skip

KEY, VALUE = frozenset({"k", "key"}), frozenset({"v", "val", "value"})
OLD = frozenset({"before", "expect", "expected", "from", "old"})
NEW = frozenset({"after", "new", "to", *VALUE})

NAMES = KEY | OLD | NEW
_MAPS = frozenset({tuple, FrozenDict})

type Fields = "dict[str, tuple[frozenset[str], ...]]"

STORE: Fields = {**dict.fromkeys(("append", "put", "send"), (KEY, VALUE)), **dict.fromkeys(("delete", "get"), (KEY,)), "cas": (OLD, NEW)}
REGISTERS: Fields = {"write": (KEY, VALUE), "read": (KEY,), "cas": (KEY, OLD, NEW)}
"""The accepted names of each argument's fields, in positional order.  `STORE` is for key-value stores and `REGISTERS` for keyed registers.
"""


SYNONYMS = {"lock": "acquire", "unlock": "release"}
"""Alternative function names, such as Maelstrom's, mapped to the standard ones."""

SETTING = {"set": "put"}
"""Alternative function names for key-value stores."""


def rename_synonyms(operations: Sequence[Operation], synonyms: Mapping[str, str] = SYNONYMS) -> Sequence[Operation]:
    """Rename functions according to `synonyms`.  By default `lock` and `unlock` become `acquire` and `release`."""
    if not any(one.function in synonyms for one in operations):
        return operations
    return [replace(one, function=synonyms.get(one.function, one.function)) for one in operations]


def lowercase_functions(operations: Sequence[Operation], known: Collection[str]) -> Sequence[Operation]:
    """Lowercase function names such as `Put` or `GET` whose lowercase form is known.

    The readers do not recognize such names as store functions, so this also extracts their keys.
    """
    heard = {*known, *SYNONYMS, *SETTING}
    called = dict.fromkeys(one.function for one in operations)
    names = {name: name.lower() for name in called if name not in heard and name.lower() in heard}
    return [_rename_function(one, names[one.function]) if one.function in names else one for one in operations] if names else operations


def _rename_function(one: Operation, name: str) -> Operation:
    argument = argument_of(name, None, one.argument)
    result = result_of(name, None, one.result, argument) if one.ok else one.result
    return replace(one, function=name, argument=argument, result=result)


def convert_drains(operations: Sequence[Operation]) -> Sequence[Operation]:
    """Turn dequeues that return several elements into drains.

    Nothing changes if a tuple is ever enqueued, because a returned tuple could then be a single element.
    """
    returns_several = False
    for one in operations:
        if one.function == "enqueue" and isinstance(one.argument, tuple):
            return operations
        if one.function == "dequeue" and isinstance(one.result, tuple):
            returns_several = True
    if not returns_several:
        return operations
    converted = list(operations)
    for index, one in enumerate(operations):
        if one.function == "dequeue" and (isinstance(one.result, tuple) or one.pending):
            converted[index] = replace(one, function="drain")
    return converted


def expand_transactions(operations: Sequence[Operation]) -> Sequence[Operation]:
    """Give each interactive transaction its full list of micro-operations as its argument.

    A client may choose later micro-operations from what it has read, so only the completion lists them all.
    """
    if not any(_is_extended(one) for one in operations):
        return operations
    return [replace(one, argument=one.result, result=one.result if one.ok else None) if _is_extended(one) else one for one in operations]


def _is_extended(one: Operation) -> bool:
    """Return True if the result contains the invoked micro-operations, in order, and additional ones."""
    asked, told = one.argument, one.result
    if not isinstance(asked, tuple) or not isinstance(told, tuple) or len(told) <= len(asked):
        return False
    rest = iter(told)
    return all(any(_is_part(part, other) for other in rest) for part in asked)


def _is_part(asked: Value, told: Value) -> bool:
    """Return True if micro-operation `told` equals `asked`, or is `asked` with its value filled in."""
    return isinstance(asked, tuple) and isinstance(told, tuple) and asked[:2] == told[:2] and (told == asked or asked[2:] in ((), (None,)))


def unpack_records(operations: Sequence[Operation], positional: Collection[str]) -> Sequence[Operation]:
    """Replace a record with the tuple of its fields where a model needs several parts: `put Entry("x", 1)` becomes `put ("x", 1)`.

    `positional` names the functions with such an argument.  In a transaction, each micro-operation may be a record.
    """
    if not any(_has_record(one, positional) for one in operations):
        return operations
    return [_unpack_operation(one) if _has_record(one, positional) else one for one in operations]


def _has_record(one: Operation, positional: Collection[str]) -> bool:
    given = one.argument
    if one.function == "txn" and isinstance(given, tuple) and given:
        return type(given[0]) is not tuple and _unpack(given[0]) is not given[0]
    return type(given) is not tuple and one.function in positional and _unpack(given) is not given


def _unpack_operation(one: Operation) -> Operation:
    if isinstance(one.argument, tuple):
        result = tuple(map(_unpack, one.result)) if isinstance(one.result, tuple) else one.result
        return replace(one, argument=tuple(map(_unpack, one.argument)), result=result)
    argument = _unpack(one.argument)
    return replace(one, argument=argument, result=argument if one.result == one.argument else one.result)


def _unpack(value: Value) -> Value:
    names = None if isinstance(value, tuple) else list_fields(type(value))
    return value if names is None else tuple(getattr(value, name) for name in names)


class _Fields(tuple[Value, ...], View):  # noqa: SLOT001  # a tuple cannot have a slot for `kind`
    """The fields of a record.  They equal a plain tuple, but not the fields of a record of another class."""

    kind: type
    __hash__ = tuple.__hash__

    def __eq__(self, other: object) -> bool:
        if isinstance(other, _Fields) and other.kind is not self.kind:
            return False
        return super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def to_plain(self) -> Value:
        return tuple(self)


def index_records(operations: Sequence[Operation]) -> Sequence[Operation]:
    """Replace every record with its fields, for a user's model that reads them by position."""
    return [replace(one, argument=_index(one.argument), result=_index(one.result)) for one in operations]


def _index(value: Value) -> Value:
    if type(value) is tuple or type(value) is FrozenList:
        return type(value)(map(_index, value))
    if (parts := _unpack(value)) is value or not isinstance(parts, tuple):
        return value
    fields = _Fields(map(_index, parts))
    fields.kind = type(value)
    return fields


def convert_named_arguments(operations: Sequence[Operation]) -> Sequence[Operation]:
    """Convert named arguments to positional ones: `put {"key": "x", "value": 1}` becomes `put ("x", 1)`.

    A map is a dict or a tuple of (name, value) pairs.  A register's value could itself be such a map, so register operations are given
    keys only if all of them name one.
    """
    if not any(_has_names(one.argument) for one in operations if type(one.argument) in _MAPS):
        return operations
    calls = [one for one in operations if one.function in REGISTERS]
    registers = bool(calls) and all(_order_fields(one.argument, REGISTERS[one.function]) for one in calls)
    return [_by_name(one, REGISTERS if registers else STORE, registers=registers) for one in operations]


def _has_names(value: Value) -> bool:
    """Return True if the value or its last item is a map with a known field name."""
    if type(value) is tuple and not _MAPS.isdisjoint(map(type, value)):
        return _is_named(value) or _is_named(value[-1])
    return type(value) is FrozenDict and _is_named(value)


def _is_named(value: Value) -> bool:
    if type(value) is FrozenDict:
        return not NAMES.isdisjoint(value)
    return type(value) is tuple and value[:1] != () and type(value[0]) is tuple and value[0][:1] != () and value[0][0] in NAMES


def _by_name(one: Operation, fields: Fields, *, registers: bool) -> Operation:
    given = one.argument
    names = fields.get(one.function)
    if names is None or not isinstance(given, tuple | dict):
        return one
    parts = _order_fields(given, names)
    if not parts:
        # A compare-and-set may have the form (key, named fields).
        inner = _order_fields(given[1], names) if one.function == "cas" and _is_pair(given) else ()
        return replace(one, argument=(given[0], inner)) if inner else one
    if registers:
        key, *rest = parts
        argument: Value = (key, tuple(rest) if len(rest) > 1 else rest[0] if rest else None)
        result = (key, one.result) if one.function == "read" and one.ok else one.result
    else:
        argument, result = parts if len(parts) > 1 else parts[0], one.result
    return replace(one, argument=argument, result=argument if one.result == given else result)


def _order_fields(fields: Value, names: Sequence[frozenset[str]]) -> tuple[Value, ...]:
    """Return the values of named fields in the order of `names`, or () if the fields do not match the names."""
    if isinstance(fields, dict):
        fields = tuple(fields.items())
    if not isinstance(fields, tuple) or len(fields) != len(names):
        return ()
    if not all(isinstance(field, tuple) and len(field) == 2 for field in fields):
        return ()
    found = [[part for name, part in fields if name in known] for known in names]
    return tuple(chain(*found)) if all(len(parts) == 1 for parts in found) else ()


def relabel_transactions(operations: Sequence[Operation]) -> Sequence[Operation]:
    """Rename transactions that are labelled `read` or `write`, as in some Jepsen tests, to `txn`.  They may have a key."""
    labelled = {one.id for one in operations if one.function in ("read", "write") and _is_transaction(one.argument)}
    if not labelled:
        inner = ((one.id, one.argument[1]) for one in operations if one.function in ("read", "write") and _is_pair(one.argument))
        labelled = {number for number, argument in inner if _is_transaction(argument)}
    return [replace(one, function="txn") if one.id in labelled else one for one in operations] if labelled else operations


def _is_transaction(argument: Value) -> bool:
    if not isinstance(argument, tuple) or not argument:
        return False
    return all(isinstance(one, tuple) and len(one) > 1 and one[0] in ("r", "w", "append") for one in argument)


def nest_cas_triples(operations: Sequence[Operation]) -> Sequence[Operation]:
    """Convert compare-and-set values from (key, expected, new) to (key, (expected, new))."""
    if not any(one.function == "cas" and _is_triple(one.argument) for one in operations):
        return operations
    return [
        replace(one, **{name: _pair(value) for name in ("argument", "result") if _is_triple(value := getattr(one, name))})
        if one.function == "cas"
        else one
        for one in operations
    ]


def add_read_keys(operations: Sequence[Operation], initial: Value) -> Sequence[Operation]:
    """Convert reads of the form `read("x") -> 3` to `read(("x", None)) -> ("x", 3)`.

    The argument could also name a replica.  The reads are therefore converted only if each one names a written key or returns None or the
    `initial` value.
    """
    keys: set[Value] = set()
    written: set[Value] = set()
    reads = []
    for one in operations:
        if one.function == "read":
            if one.argument is None or isinstance(one.argument, tuple):
                return operations
            reads.append(one)
        elif not isinstance(one.argument, tuple) or len(one.argument) != 2:
            return operations
        elif one.function == "write" or isinstance(one.argument[1], tuple):
            keys.add(one.argument[0])
            written.add(one.argument)
    if any(one.result in written for one in reads):  # a single register that holds pairs
        return operations
    named = [one.argument in keys for one in reads]
    if not any(named) or not all(known or one.result in (None, initial) for known, one in zip(named, reads, strict=True)):
        return operations
    return [_add_key(one) if one.function == "read" else one for one in operations]


def _add_key(read: Operation) -> Operation:
    return replace(read, argument=(read.argument, None), result=(read.argument, read.result) if read.ok else None)


def strip_versions(operations: Sequence[Operation]) -> Sequence[Operation]:
    """Remove the empty version from the arguments of versioned registers: `write (nil, 3) -> (1, 3)` becomes `write 3`.

    Jepsen's etcd test records operations this way, each paired with its key.
    """
    arguments: list[Any] = [one.argument for one in operations]
    if not all(map(_is_pair, arguments)):
        return operations
    answers = [one.result for one in operations if one.ok]
    if all(_is_pair(value) and value[0] is None for _, value in arguments):
        stripped = [(key, value[1]) for key, value in arguments]
        answers = [answer[-1] if isinstance(answer, tuple) else answer for answer in answers]
    elif all(version is None for version, _ in arguments):
        stripped = [value for _, value in arguments]
    else:
        return operations
    if not any(_is_pair(answer) and type(answer[0]) is int for answer in answers):
        return operations
    return [replace(one, argument=argument) for one, argument in zip(operations, stripped, strict=True)]


def keyless(operations: Sequence[Operation]) -> Sequence[Operation]:
    """Give all writes the key None if no operation of a key-value store names a key."""
    written = ("append", "put")
    if any(isinstance(one.argument, tuple) if one.function in written else one.argument is not None for one in operations):
        return operations
    return [replace(one, argument=(None, one.argument)) if one.function in written else one for one in operations]


def _is_pair(value: Value) -> TypeGuard[tuple[Value, Value]]:
    return isinstance(value, tuple) and len(value) == 2


def _is_triple(value: Value) -> bool:
    return isinstance(value, tuple) and len(value) == 3


def _pair(value: Value) -> Value:
    assert isinstance(value, tuple)
    return value[0], value[1:]
