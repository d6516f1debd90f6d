"""Describe a replacement of an attribute, and install a set of replacements so that it can be undone.

Each module that replaces something lists its patches in a tuple `PATCHES`.  The kind of a patch says who gets the replacement:

| kind | used by | the function's first arguments |
| --- | --- | --- |
| `for_hosts` | hosts | the machine |
| `for_hosts_with_real` | hosts | the machine and the real function |
| `for_hosts_class(...)` | hosts that call a class | the machine and the real class |
| `native.in_place` | hosts, through every reference to a built-in function | the machine and the real function |
| `threaded.context.for_threads` | simulated threads | the thread |
| `for_everyone`, the default | all callers | none are added |
"""

from abc import ABCMeta
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property, wraps
from pkgutil import resolve_name
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import Any, NamedTuple

from ..cpython.objects import TypeMethods, is_immutable
from . import driving

__all__ = ["Installer", "Patch", "Real", "Toggle", "for_everyone", "for_hosts", "for_hosts_class", "for_hosts_with_real", "patch_each"]

type Real = Callable[..., Any]
"""The function that a patch replaces."""

type Kind = Callable[[Any, Any], Any]
"""Takes the real attribute and a patch's function, and returns the replacement."""

_ABSENT = sentinel("_ABSENT")


def for_everyone(_real: object, replacement: Any) -> Any:
    """Return the replacement as it is."""
    return replacement


def for_hosts(real: Callable[..., Any], simulated: Callable[..., Any]) -> Callable[..., Any]:
    """Return a wrapper that calls `simulated(machine, ...)` for hosts and `real` for other callers."""

    @wraps(real)
    def either(*args: Any, **kwargs: Any) -> Any:
        machine = driving.machine()
        return real(*args, **kwargs) if machine is None else simulated(machine, *args, **kwargs)

    return either


def for_hosts_with_real(real: Callable[..., Any], simulated: Callable[..., Any]) -> Callable[..., Any]:
    """Return a wrapper like `for_hosts`, which also passes `real` to `simulated`."""

    @wraps(real)
    def either(*args: Any, **kwargs: Any) -> Any:
        machine = driving.machine()
        return real(*args, **kwargs) if machine is None else simulated(machine, real, *args, **kwargs)

    return either


class _Unbound(staticmethod):  # type: ignore[type-arg]
    """A function that does not become a method.  It pickles as the attribute that it replaces."""

    place: str

    def __reduce__(self) -> tuple[Any, ...]:
        return resolve_name, (self.place,)


def _bind_like(real: object, replacement: Any, owner: Any, name: str) -> Any:
    """Keep a replacement from becoming a method if the real function does not, as in `class Map: lock_class = threading.Lock`."""
    if isinstance(replacement, FunctionType) and isinstance(real, BuiltinFunctionType | type | staticmethod):
        if not isinstance(owner, ModuleType):
            return staticmethod(replacement)
        unbound = _Unbound(replacement)
        unbound.place = f"{owner.__name__}:{name}"
        return unbound
    return replacement


def for_hosts_class(made: type) -> Kind:
    """Return the kind for a class of which hosts get an instance of `made`, and others a real one.  Its subclasses are real."""

    def wrap(real: type, simulated: Callable[..., Any]) -> type:
        class Dispatch(ABCMeta):  # so that a subclass may also derive from an abstract class
            def __call__(cls, *args: Any, **kwargs: Any) -> Any:
                return create(*args, **kwargs) if cls is stand_in else super().__call__(*args, **kwargs)

            def __instancecheck__(cls, instance: object) -> bool:
                return isinstance(instance, (real, made)) if cls is stand_in else super().__instancecheck__(instance)

            def __subclasscheck__(cls, kind: type) -> bool:
                return issubclass(kind, (real, made)) if cls is stand_in else super().__subclasscheck__(kind)

        create = for_hosts_with_real(real, simulated)
        stand_in = Dispatch(real.__name__, (real,), {"__module__": real.__module__, "__doc__": real.__doc__})
        return stand_in

    return wrap


@dataclass(frozen=True)
class Patch:
    """A replacement for the attribute `name` of a module or class.  Only `for_everyone` can add an attribute that is absent."""

    owner: Any
    name: str
    function: Any
    kind: Kind = for_everyone

    @cached_property
    def replacement(self) -> Any:
        """The new attribute.  It wraps the value that the attribute has when this is first read."""
        if self.kind is not for_everyone:
            real = getattr(self.owner, self.name)
        elif isinstance(self.owner, ModuleType):
            real = vars(self.owner).get(self.name)
        else:
            return self.function
        return _bind_like(real, self.kind(real, self.function), self.owner, self.name)


def patch_each(owner: Any, kind: Kind, functions: Mapping[str, Any]) -> tuple[Patch, ...]:
    """Return a patch for each name in `functions` that `owner` has on this platform."""
    return tuple(Patch(owner, name, function, kind) for name, function in functions.items() if hasattr(owner, name))


class Toggle(NamedTuple):
    """A change that is not an assignment to a known attribute.  Nested installations each call `replace`, and the outermost `restore`."""

    replace: Callable[[], None]
    restore: Callable[[], None]


class Installer:
    """A set of patches, prepared once because it is installed and undone at every advance of a run.  Installations can be nested.

    Attributes:
        attributes: The assignments, as (owner, name, replacement).

    Raises:
        ValueError: two patches assign the same attribute.
    """

    def __init__(self, patches: Iterable[Patch | Toggle]) -> None:
        toggles: list[Toggle] = []
        owners: dict[Any, dict[str, Any]] = {}
        for patch in patches:
            if isinstance(patch, Toggle):
                toggles.append(patch)
            elif isinstance(patch.replacement, Toggle):
                toggles.append(patch.replacement)
            elif patch.name in owners.setdefault(patch.owner, {}):
                raise ValueError(f"{patch.owner.__name__}.{patch.name} has two patches; remove one, such as its refusal in unsupported.py")
            else:
                owners[patch.owner][patch.name] = patch.replacement
        self.attributes = [(owner, name, value) for owner, values in owners.items() for name, value in values.items()]
        self._of_modules: list[tuple[ModuleType, dict[str, Any], dict[str, Any]]] = []
        self._of_classes: list[tuple[Any, Mapping[str, Any], str, Any]] = []
        for owner, values in owners.items():
            if isinstance(owner, ModuleType):
                self._of_modules.append((owner, vars(owner), values))
            elif is_immutable(owner):
                methods = TypeMethods(owner, values)
                toggles.append(Toggle(methods.replace, methods.restore))
            else:
                self._of_classes += [(owner, vars(owner), name, value) for name, value in values.items()]
        # Unpacking a named tuple in the loop would cost more than most toggles do.
        self._replacers = [toggle.replace for toggle in toggles]
        self._restorers = [toggle.restore for toggle in toggles]
        self._saved: list[tuple[list[Any], list[Any]]] = []

    def install(self) -> None:
        """Apply the patches, and save the values that they replace."""
        namespaces = []
        singles = self._of_classes
        for module, namespace, values in self._of_modules:
            try:
                namespaces.append((namespace, values, tuple(map(namespace.__getitem__, values))))
            except KeyError:  # `undo` has to delete a name
                singles = singles + [(module, namespace, name, value) for name, value in values.items()]
            else:
                namespace.update(values)  # ten times as fast as many `setattr` calls
        self._saved.append((namespaces, [(owner, name, names.get(name, _ABSENT)) for owner, names, name, _ in singles]))
        for owner, _, name, value in singles:
            setattr(owner, name, value)
        for replace in self._replacers:
            replace()

    def undo(self) -> None:
        """Undo the latest `install`."""
        namespaces, singles = self._saved.pop()
        if not self._saved:
            for restore in self._restorers:
                restore()
        for namespace, names, before in namespaces:
            namespace.update(zip(names, before))  # noqa: B905  # the keyword doubles the cost
        for owner, name, before in singles:
            if before is _ABSENT:
                delattr(owner, name)
            else:
                setattr(owner, name, before)
