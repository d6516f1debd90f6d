"""Identify the variables that an instruction is about to read or write.

Only the interpreter's own storage counts: attributes, globals, cells, and the items of built-in containers.  A property or a `__getitem__`
written in Python is not a variable, but the instructions inside it access some.  No method of the program's objects is ever called, so this
module tests types with `type` and `issubclass`, and never with `isinstance`, which reads `__class__`.
"""

import gc
from _thread import _local
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import OrderedDict, deque
from collections.abc import Callable, Iterable
from types import (
    BuiltinFunctionType,
    CellType,
    FrameType,
    FunctionType,
    GetSetDescriptorType,
    MemberDescriptorType,
    MethodDescriptorType,
    MethodType,
    ModuleType,
    WrapperDescriptorType,
)
from typing import Any, NamedTuple

from ....sim.base.frames import is_simulator
from ....sim.cpython.bytecode import Instruction
from ....sim.cpython.opcodes import TRUTH_TESTS
from ....sim.cpython.operands import EMPTY, read_slot
from ....sim.interpose.inspection import is_lock
from ...objects.identities import Identities
from ..recording import MUTATORS, get_bases, get_namespace, get_type_name
from .timeline import LOCK, WHOLE, Variable

__all__ = ["ObjectKey", "Use", "VariableFinder"]

_CONTAINERS = (dict, list, set, deque, bytearray)
_PLAIN_KEYS = (str, int, bytes, float, bool, type(None))
_IMMUTABLE = (*_PLAIN_KEYS, tuple, frozenset)
_VIEWS: tuple[Iterable[object], ...] = ({}, {}.values(), {}.items(), [], set(), deque(), OrderedDict())
_ITERATORS = tuple(type(iter(each)) for each in _VIEWS)
_C_METHODS = (WrapperDescriptorType, MethodDescriptorType)
_KEYED = frozenset({"get", "pop", "setdefault", "add", "discard", "remove", "__getitem__", "__setitem__", "__delitem__", "__contains__"})
"""The methods of dictionaries and sets whose first argument is a key."""
_READERS = (len, list, tuple, set, sorted, sum, min, max, any, all, bool)
"""Built-in functions that read the whole container that is their first argument."""

_get_module_namespace = vars(ModuleType)["__dict__"].__get__


class ObjectKey(NamedTuple):
    """A key that is compared by identity."""

    number: int


class Use(NamedTuple):
    """A read or write of a variable, whose owner has the type `owner_type`."""

    variable: Variable
    writes: bool
    owner_type: str


class VariableFinder:
    """Finds the variables of one run."""

    def __init__(self) -> None:
        self._identities = Identities()
        self._finders: dict[str, Callable[[FrameType, Instruction], list[Use]]] = {
            **dict.fromkeys(("LOAD_ATTR", "STORE_ATTR", "DELETE_ATTR"), self._find_attribute),
            **dict.fromkeys(("LOAD_GLOBAL", "STORE_GLOBAL", "DELETE_GLOBAL"), self._find_global),
            **dict.fromkeys(("LOAD_DEREF", "STORE_DEREF", "DELETE_DEREF"), self._find_cell),
            **dict.fromkeys(("BINARY_SUBSCR", "STORE_SUBSCR", "DELETE_SUBSCR"), self._find_item),
            **dict.fromkeys((*TRUTH_TESTS, "GET_ITER"), self._find_tested),
            "COMPARE_OP": self._find_compared,
            "CONTAINS_OP": self._find_member,
            "FOR_ITER": self._find_iterated,
            "CALL": self._find_called,
        }

    def find(self, frame: FrameType, instruction: Instruction) -> list[Use]:
        """Return the uses of the instruction that `frame` executes next."""
        finder = self._finders.get(instruction.name)
        if finder is None or not instruction.top:
            return []
        return finder(frame, instruction)

    def _use(self, owner: object, member: tuple[object, ...], *, writes: bool) -> Use:
        return Use(Variable(self._identities.number(owner), member), writes, get_type_name(type(owner)))

    def _find_global(self, frame: FrameType, instruction: Instruction) -> list[Use]:
        return [self._use(frame.f_globals, ("item", instruction.symbol), writes=_is_store(instruction))]

    def _find_cell(self, frame: FrameType, instruction: Instruction) -> list[Use]:
        cell = read_slot(frame, instruction.argument)
        if type(cell) is not CellType:
            return []
        return [self._use(cell, ("attribute", "cell_contents"), writes=_is_store(instruction))]

    def _find_attribute(self, frame: FrameType, instruction: Instruction) -> list[Use]:
        owner, name, writes = read_slot(frame, instruction.top - 1), instruction.symbol, _is_store(instruction)
        kind = type(owner)
        if owner is EMPTY or _is_one_of(kind, _IMMUTABLE) or _is_one_of(kind, _CONTAINERS) or issubclass(kind, _local):
            return []
        if type(_look_up(kind, "__setattr__" if writes else "__getattribute__")[1]) is not WrapperDescriptorType:
            return []
        defining, default = _look_up(kind, name)
        if type(default) is not MemberDescriptorType and _look_up(type(default), "__set__")[0] is not None:
            return []
        if issubclass(kind, ModuleType):
            return [self._use(_get_module_namespace(owner), ("item", name), writes=writes)]
        uses = [self._use(owner, ("attribute", name), writes=writes)]
        if issubclass(kind, type):
            defining = _look_up(owner, name)[0]
        elif defining is None or _is_one_of(type(default), (FunctionType, MemberDescriptorType)) or not _lacks_attribute(owner, name):
            defining = None
        if not writes and defining is not None and defining is not owner:
            uses.append(self._use(defining, ("attribute", name), writes=False))
        return uses

    def _find_item(self, frame: FrameType, instruction: Instruction) -> list[Use]:
        container, writes = read_slot(frame, instruction.top - 2), _is_store(instruction)
        if not _is_built_in(container, "__setitem__" if writes else "__getitem__"):
            return []
        return self._use_item(container, read_slot(frame, instruction.top - 1), writes=writes)

    def _find_member(self, frame: FrameType, instruction: Instruction) -> list[Use]:
        container = read_slot(frame, instruction.top - 1)
        if not _is_built_in(container, "__contains__"):
            return []
        if issubclass(type(container), dict | set):
            return self._use_item(container, read_slot(frame, instruction.top - 2), writes=False)
        return self._read_whole(container)

    def _find_tested(self, frame: FrameType, instruction: Instruction) -> list[Use]:
        return self._read_whole(read_slot(frame, instruction.top - 1))

    def _find_compared(self, frame: FrameType, instruction: Instruction) -> list[Use]:
        left, right = read_slot(frame, instruction.top - 2), read_slot(frame, instruction.top - 1)
        return self._read_whole(left) + self._read_whole(right)

    def _find_iterated(self, frame: FrameType, instruction: Instruction) -> list[Use]:
        iterator = read_slot(frame, instruction.top - 2)  # an iterator and nothing, or a sequence and an index
        if type(iterator) is list:
            return self._read_whole(iterator)
        if not _is_one_of(type(iterator), _ITERATORS):
            return []
        containers = [each for each in gc.get_referents(iterator) if issubclass(type(each), _CONTAINERS)]
        return self._read_whole(containers[0]) if len(containers) == 1 else []

    def _find_called(self, frame: FrameType, instruction: Instruction) -> list[Use]:
        # The two slots below the arguments hold a method and its object, or a function and nothing.
        first = instruction.top - instruction.argument - 2
        slots = [read_slot(frame, slot) for slot in range(first, min(first + 3, instruction.top))]
        function: Any
        function, *arguments = (each for each in slots if each is not EMPTY)
        if any(function is reader for reader in _READERS):
            return self._read_whole(arguments[0]) if arguments else []
        if _is_one_of(type(function), (BuiltinFunctionType, MethodType)):
            arguments.insert(0, function.__self__)
        if arguments and is_lock(arguments[0]) and _is_lock_method(function):
            return [self._use(arguments[0], LOCK, writes=True)]
        if not _is_one_of(type(function), (BuiltinFunctionType, MethodDescriptorType)):
            return []
        if not arguments or not issubclass(type(arguments[0]), _CONTAINERS):
            return []
        container, name = arguments[0], function.__name__
        if name in _KEYED and len(arguments) > 1 and issubclass(type(container), dict | set):
            return self._use_item(container, arguments[1], writes=name in MUTATORS)
        return [self._use(container, WHOLE, writes=name in MUTATORS)]

    def _read_whole(self, container: object) -> list[Use]:
        if _is_built_in(container, "__len__") and _is_built_in(container, "__iter__"):
            return [self._use(container, WHOLE, writes=False)]
        return []

    def _use_item(self, container: object, key: Any, *, writes: bool) -> list[Use]:
        if not issubclass(type(container), dict | set) and (type(key) is not int or key < 0):
            return [self._use(container, WHOLE, writes=writes)]
        copied = self._copy_key(key)
        if copied is EMPTY:
            return []
        return [self._use(container, ("item", copied), writes=writes)]

    def _copy_key(self, key: Any) -> object:
        """Return a value that is equal for equal keys, or `EMPTY` if only the program's own `__eq__` could compare them."""
        kind = type(key)
        if _is_one_of(kind, _PLAIN_KEYS):
            return key
        if kind is tuple:
            parts = tuple(map(self._copy_key, key))
            return EMPTY if any(part is EMPTY for part in parts) else ("tuple", *parts)
        if key is not EMPTY and _look_up(kind, "__eq__")[0] is object:
            return ObjectKey(self._identities.number(key))
        return EMPTY


def _is_store(instruction: Instruction) -> bool:
    return instruction.name.startswith(("STORE", "DELETE"))


def _is_lock_method(function: Any) -> bool:
    """Return False for a function of the program that merely gets a lock as its first argument."""
    return type(function) is not FunctionType or is_simulator(function.__code__.co_filename)


def _is_one_of(kind: type, kinds: tuple[type, ...]) -> bool:
    """Return True if `kinds` contains `kind`.  The operator `in` would call the `__eq__` of a metaclass."""
    return id(kind) in map(id, kinds)


def _look_up(kind: Any, name: str) -> tuple[type | None, object]:
    """Return the class that defines an attribute for `kind`, and the attribute.  Return two None if there is none."""
    for base in get_bases(kind):
        namespace = get_namespace(base)
        if name in namespace:
            return base, namespace[name]
    return None, None


def _is_built_in(container: object, method: str) -> bool:
    """Return True for a built-in container, or an instance of a subclass that does not override `method`."""
    kind = type(container)
    return issubclass(kind, _CONTAINERS) and _is_one_of(type(_look_up(kind, method)[1]), _C_METHODS)


def _lacks_attribute(owner: object, name: str) -> bool:
    """Return True if an instance certainly has no attribute `name` of its own."""
    defining, descriptor = _look_up(type(owner), "__dict__")
    if type(descriptor) is GetSetDescriptorType:
        return not dict.__contains__(descriptor.__get__(owner), name)
    return defining is None
