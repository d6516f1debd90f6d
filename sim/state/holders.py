"""Read and write the content of mutable objects, without calling any code of the program."""

import functools
import gc
from collections import OrderedDict, deque
from collections.abc import Collection, Iterable, Iterator
from itertools import count
from types import CellType, MemberDescriptorType, ModuleType
from typing import Any
from weakref import WeakKeyDictionary

from ..cpython.contents import read_cache, write_cache

__all__ = ["CACHE", "MISSING", "SCALARS", "Attribute", "Attributes", "Content", "FunctionCache", "Holder", "Items", "Value"]
__all__ += ["attributes_of", "create_holders", "globals_of"]

MISSING: Any = sentinel("MISSING")
"""The value of an entry that does not exist."""

SCALARS = frozenset({type(None), bool, int, float, complex, str, bytes})

Content = list[tuple[Any, Any]]
"""The keys and values of a holder."""

CACHE = type(functools.cache(int))


def globals_of(module: object) -> dict[str, Any]:
    """Return the globals of a module without triggering a lazy one."""
    return object.__getattribute__(module, "__dict__") if issubclass(type(module), ModuleType) else {}


def attributes_of(kind: type) -> Any:
    """Return the live namespace of a class without calling its metaclass."""
    return type.__getattribute__(kind, "__dict__")


class Holder:
    """A mutable object, together with a shallow copy of its earlier content.

    Attributes:
        owner: The object.
        path: The expression that selects it, such as `kombu.pools._groups`.
        saved: The copy.
        parent: The object in which it was found, such as an instance, or a function that has it as a default.
        variables: The names and cells of the free variables in `path`.
        is_of_decorator: Whether the last function, wrapper or instance of the user's in `path` is installed code.  None if it has none.
    """

    __slots__ = ("is_of_decorator", "owner", "parent", "path", "saved", "variables")

    has_elements = False
    """Whether each value is its own key, and may occur more than once."""

    def __init__(self, owner: Any, path: str) -> None:
        self.owner = owner
        self.parent: object = None
        self.variables: tuple[tuple[str, CellType], ...] = ()
        self.is_of_decorator: bool | None = None
        self.path = path
        self.saved = self.read()

    def read(self) -> Content:
        """Return the keys and values.  They are pairs, because hashing a key could call the program."""
        raise NotImplementedError

    def write(self, content: Content) -> None:
        """Replace the content with an earlier result of `read`."""
        raise NotImplementedError

    def has_changed(self) -> bool:
        """Return True if the content differs from the copy."""
        content = self.read()
        if len(content) != len(self.saved):
            return True
        for (key, value), (old_key, old_value) in zip(content, self.saved, strict=True):  # twice as fast as `any`
            if value is not old_value or key is not old_key:
                return True
        return False

    def is_hidden(self, key: object) -> bool:  # noqa: ARG002
        """Return True if an entry is bookkeeping of the interpreter."""
        return False

    def views(self) -> tuple[Collection[object], ...]:
        """Return live views of the content.  Without any, the garbage collector's list of the object's references serves as one."""
        return ()

    def name(self, key: object) -> str:  # noqa: ARG002
        """Return the path under which a change of an entry is reported."""
        return self.path


class Items(Holder):
    """A dictionary."""

    __slots__ = ()

    def read(self) -> Content:
        """Return the items."""
        return list(dict.items(self.owner))

    def write(self, content: Content) -> None:
        """Replace the items."""
        kind: Any = OrderedDict if issubclass(type(self.owner), OrderedDict) else dict
        kind.clear(self.owner)
        for key, value in content:
            kind.__setitem__(self.owner, key, value)

    def views(self) -> tuple[Collection[object], ...]:
        """Return the keys and the values."""
        return dict.keys(self.owner), dict.values(self.owner)


class Attributes(Holder):
    """The attributes of a module, a class or an instance."""

    __slots__ = ("namespace",)

    def __init__(self, owner: Any, path: str, namespace: Any) -> None:
        self.namespace = namespace
        super().__init__(owner, path)

    def read(self) -> Content:
        """Return the attributes."""
        return list(self.namespace.items())

    def is_hidden(self, key: object) -> bool:
        """Return True for a special name, one that pytest has added, or the bookkeeping of a weak dictionary."""
        if type(self.owner) is WeakKeyDictionary and key == "_dirty_len":
            return True
        return type(key) is not str or key.startswith(("__", "@py"))

    def views(self) -> tuple[Collection[object], ...]:
        """Return the values."""
        return (self.namespace.values(),)

    def get(self, name: str) -> object:
        """Return an attribute, or `MISSING`."""
        return self.namespace.get(name, MISSING)

    def assign(self, name: str, value: object) -> None:
        """Set an attribute, or delete it if `value` is `MISSING`."""
        if self.get(name) is value:
            return
        is_class = issubclass(type(self.owner), type)
        if is_class and value is MISSING:
            type.__delattr__(self.owner, name)
        elif is_class:
            type.__setattr__(self.owner, name, value)
        elif value is MISSING:
            del self.namespace[name]
        else:
            self.namespace[name] = value

    def name(self, key: object) -> str:
        """Return the path of an attribute."""
        return f"{self.path}.{key}"


class Attribute(Holder):
    """One entry of `Attributes`, whose earlier value was `saved`."""

    __slots__ = ("attribute",)

    def __init__(self, attributes: Attributes, name: str, saved: object) -> None:
        self.attribute = name
        super().__init__(attributes, attributes.name(name))
        self.saved = [(name, saved)]

    def read(self) -> Content:
        """Return the name and the value."""
        return [(self.attribute, self.owner.get(self.attribute))]

    def write(self, content: Content) -> None:
        """Set the value."""
        self.owner.assign(*content[0])


class _Slots(Holder):
    __slots__ = ("_slots",)

    def __init__(self, owner: Any, path: str, slots: list[Any]) -> None:
        self._slots = slots
        super().__init__(owner, path)

    def read(self) -> Content:
        return [(slot, self._get(slot)) for slot in self._slots]

    def _get(self, slot: Any) -> object:
        try:
            return slot.__get__(self.owner)
        except AttributeError, ValueError:  # an empty slot or cell
            return MISSING

    def write(self, content: Content) -> None:
        for slot, value in content:
            if value is not MISSING:
                slot.__set__(self.owner, value)
            elif self._get(slot) is not MISSING:
                slot.__delete__(self.owner)

    def name(self, key: Any) -> str:
        return self.path if type(self.owner) is CellType else f"{self.path}.{key.__name__}"


class _Elements(Holder):
    """A list, a deque or a set.  Each element is its own key."""

    __slots__ = ("_kind",)

    has_elements = True

    def __init__(self, owner: Any, path: str, kind: Any) -> None:
        self._kind = kind
        super().__init__(owner, path)

    def read(self) -> Content:
        return [(element, element) for element in self._kind.__iter__(self.owner)]

    def write(self, content: Content) -> None:
        self._kind.clear(self.owner)
        add = set.update if self._kind is set else self._kind.extend
        add(self.owner, [element for element, _ in content])


class Value(Holder):
    """A `bytearray` or an `itertools.count`, whose content has no identity."""

    __slots__ = ()

    def read(self) -> Content:
        """Return the content as one value."""
        return [(None, bytes(self.owner) if type(self.owner) is bytearray else repr(self.owner))]

    def write(self, content: Content) -> None:
        """Replace the bytes.  A count cannot be set."""
        if type(self.owner) is bytearray:
            self.owner[:] = content[0][1]

    def has_changed(self) -> bool:
        """Compare by value."""
        return self.read() != self.saved


class FunctionCache(Holder):
    """A function with `functools.cache` or `lru_cache`.  The keys are its arguments and the values are its results."""

    __slots__ = ()

    def read(self) -> Content:
        """Return the entries, which only the garbage collector can see."""
        entries = self._find_entries()
        return read_cache(self.owner) if entries is None else list(entries.items())

    def write(self, content: Content) -> None:
        """Replace the entries."""
        entries = self._find_entries()
        if entries is None:
            write_cache(self.owner, content)
        else:
            entries.clear()
            entries.update(content)

    def views(self) -> tuple[Collection[object], ...]:
        """Return the keys and the results of a cache without a limit."""
        entries = self._find_entries()
        return () if entries is None else (entries.keys(), entries.values())

    def _find_entries(self) -> dict[Any, Any] | None:
        """Return the results by their keys, or None for a cache with a limit, which has a linked list."""
        return gc.get_referents(self.owner)[1] if self.owner.cache_info().maxsize is None else None

    def has_changed(self) -> bool:
        """Compare the entries only if the cache is full, because otherwise its size shows a change."""
        info = self.owner.cache_info()
        return info.currsize != len(self.saved) or (info.currsize == info.maxsize and super().has_changed())


def create_holders(value: Any, path: str) -> Iterator[Holder]:
    """Yield a holder for each mutable part of an object that is neither a module nor a class."""
    kind = type(value)
    if kind is CACHE:
        yield FunctionCache(value, path)
        return
    if kind is count or kind is bytearray:
        yield Value(value, path)
    if kind is CellType:
        yield _Slots(value, path, [vars(CellType)["cell_contents"]])
        return
    if issubclass(kind, dict):
        yield Items(value, path)
    for sequence in (list, deque, set):
        if issubclass(kind, sequence):
            yield _Elements(value, path, sequence)
    slots = list(_list_slots(kind))
    if slots:
        yield _Slots(value, path, slots)
    try:
        namespace = object.__getattribute__(value, "__dict__") if _has_plain_namespace(kind) else None
    except AttributeError:
        return
    if type(namespace) is dict and namespace is not value:
        yield Attributes(value, path, namespace)


def _list_bases(kind: type) -> Iterable[type]:
    return type.__getattribute__(kind, "__mro__")[:-1]  # type: ignore[no-any-return]


def _has_plain_namespace(kind: type) -> bool:
    """Return False for a proxy whose `__dict__` is a property."""
    return not any(issubclass(type(attributes_of(base).get("__dict__")), property) for base in _list_bases(kind))


def _list_slots(kind: type) -> Iterator[Any]:
    for base in _list_bases(kind):
        namespace = attributes_of(base)
        if "__slots__" in namespace:
            yield from (value for value in namespace.values() if type(value) is MemberDescriptorType and value.__objclass__ is base)
