"""The registry of checkers: everything that `killpoint check --model` accepts by name.

To add a built-in checker, write its model in one file and add a line to `BUILT_IN`.  Other packages add theirs through the entry-point
group `killpoint.checkers` (see docs/how-to/extend.md).  Importing this module imports no model.
"""

import inspect
import re
from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import cached_property
from importlib import import_module
from typing import Any, Literal, NamedTuple

from ._support.plugins import PluginError, PluginGroup
lazy from .specification import Specification

__all__ = ["BUILT_IN", "INSTALLED", "ISOLATION", "LOCKING", "Checker", "SpecializedChecker", "all_checkers", "find_checker", "is_installed"]

ISOLATION = "strict-serializable"
"""The default isolation level for transactions."""


class SpecializedChecker(NamedTuple):
    """A log-linear linearizability checker that is tried before the general search.

    Attributes:
        function: `module:name` inside `linearizability/specialized/`, or just the module if the function is called `conflict`.
        method: How it decides, in words that follow "decided" in a verdict.
        compiled: Whether the function accepts the compiled `sweeps` module as a third argument.
    """

    function: str
    method: str
    compiled: bool = False

    def load(self) -> Any:
        """Import and return the function."""
        module, _, name = self.function.partition(":")
        return _import_reference(f".linearizability.specialized.{module}".rstrip(".") + f":{name or 'conflict'}")


@dataclass(frozen=True)
class Checker:
    """A named model that recorded histories can be checked against.

    Attributes:
        name: The name for `--model`.
        model: A `Specification` or `Workload`, its class, or a `module:Name` string that is imported on first use.
        keyless: The functions that take no argument when there is a single object.  If they have one, the history is split by key.
            Leave this empty if the model handles keys itself.
        specialized: A faster algorithm for this model.  Only built-in checkers can have one.
        about: A one-line description.  The default is the first paragraph of the model's docstring.
        arguments: The arguments for the model's class.
    """

    name: str
    model: object
    keyless: Collection[str] = ()
    specialized: SpecializedChecker | None = None
    about: str = ""
    arguments: tuple[object, ...] = ()

    @cached_property
    def instance(self) -> Any:
        """The model with its default options."""
        found = _import_reference(self.model) if isinstance(self.model, str) else self.model
        return found(*self.arguments) if isinstance(found, type) else found

    @cached_property
    def kind(self) -> Literal["specification", "transactions", "workload"]:
        """The kind of check that the model needs."""
        return getattr(self.instance, "_kp_checker_kind", "specification")  # `Isolation` and `Workload` define it

    @property
    def description(self) -> str:
        """The one-line description for `killpoint check --list` and the reference."""
        text = self.about or inspect.cleandoc(type(self.instance).__doc__ or "").partition("\n\n")[0]
        return " ".join(text.splitlines())


def _import_reference(reference: str) -> Any:
    module, _, name = reference.partition(":")
    return getattr(import_module(module, __package__), name)


def _make_isolation_checker(name: str, about: str) -> Checker:
    return Checker(name, ".isolation:Isolation", _TXN, about=about, arguments=(ISOLATION, name))


LOCKING = frozenset({"acquire", "release"})
_COUNTING = ("read", "inc", "incr", "increment", "dec", "decr", "decrement")
_READ, _DEQUEUE, _POLL, _TXN = ("read",), ("dequeue",), ("poll", "dequeue"), ("txn",)
_ZONES = SpecializedChecker(":decide_register", "by zones")
_PATTERNS = SpecializedChecker("unordered_queue", "by the three patterns of a queue without order")

_ENTRIES = (
    Checker("register", ".models.registers:Register", _READ, _ZONES),
    Checker("cas-register", ".models.registers:CasRegister", _READ, _ZONES),
    Checker(
        "versioned-register", ".models.versioned_register:VersionedRegister", _READ, SpecializedChecker("versioned_register", "by versions")
    ),
    Checker("kv", ".models.kv:KeyValue", (), SpecializedChecker("kv", "by the chains of values")),
    Checker("fifo-queue", ".models.queues:FifoQueue", _DEQUEUE, SpecializedChecker("fifo_queue", "by pairs of enqueue and dequeue")),
    Checker("unordered-queue", ".models.unordered_queue:UnorderedQueue", _DEQUEUE, _PATTERNS),
    Checker("priority-queue", ".models.queues:PriorityQueue", _POLL, SpecializedChecker("priority_queue", "by priorities", compiled=True)),
    Checker("stack", ".models.queues:Stack", ("pop",), SpecializedChecker("stack", "by taking away outermost values", compiled=True)),
    Checker("set", ".models.sets:Set", _READ, SpecializedChecker("sets", "by the life of each element")),
    Checker("grow-set", ".models.sets:GrowSet", _READ, SpecializedChecker("grow_set", "by the chain of reads")),
    Checker("counter", ".models.counter:Counter", _COUNTING, SpecializedChecker("counter", "by counting")),
    Checker("mutex", ".models.kv:Mutex", LOCKING),
    Checker("owned-mutex", ".models.locks:OwnedMutex", LOCKING),
    Checker("reentrant-mutex", ".models.locks:ReentrantMutex", LOCKING),
    Checker("fenced-mutex", ".models.locks:FencedMutex", LOCKING),
    Checker("multi-register", ".models.registers:MultiRegister", _TXN, SpecializedChecker("multi_register", "by values that nobody wrote")),
    Checker("issuance-ledger", ".models.ledger:IssuanceLedger"),
    _make_isolation_checker(
        "list-append", "Transactions that append unique elements to lists and read them, checked for an isolation level."
    ),
    _make_isolation_checker(
        "rw-register", "Transactions that write unique values to registers and read them, checked for an isolation level."
    ),
    Checker("total-queue", ".workloads:TotalQueue", ("dequeue", "drain")),
    Checker("set-final", ".workloads:SetFinal", _READ),
    Checker("set-full", ".workloads:SetFull", _READ),
    Checker("unique-ids", ".workloads:UniqueIds", ("generate",)),
    Checker("counter-bounds", ".workloads:CounterBounds", _COUNTING),
    Checker("counter-final", ".workloads:CounterFinal", _COUNTING),
    Checker("bank", ".workloads:Bank", _READ),
    Checker("long-fork", ".workloads:LongFork", _TXN),
    Checker("monotonic", ".workloads:Monotonic", _READ),
    Checker("causal-reverse", ".workloads:CausalReverse"),
    Checker("sequential-inserts", ".workloads:SequentialInserts"),
    Checker("kafka", ".workloads:KafkaLog"),
    Checker("lease", ".workloads:Lease", LOCKING | {"renew"}),
    Checker("stats", ".workloads:Stats"),
    Checker("unhandled-errors", ".workloads:UnhandledErrors"),
)

BUILT_IN = {checker.name: checker for checker in _ENTRIES}
"""Killpoint's own checkers by name, in the order of `killpoint check --list`."""

_NAME = re.compile(r"[a-z0-9][a-z0-9_-]*")
"""The form of a checker's name.  Class names and `file.py:Name` do not match, so they never cause a scan of the installed packages."""


def _as_checker(name: str, found: object) -> Checker:
    """Validate the object of an entry point, which is a `Checker` or a model."""
    checker = replace(found, name=name) if isinstance(found, Checker) else Checker(name, found)
    if not _NAME.fullmatch(name):
        raise PluginError("a checker's name may contain only lowercase letters, digits, dashes and underscores")
    if checker.specialized is not None or checker.kind == "transactions":
        raise PluginError("a plugin cannot set `specialized` or use `Isolation` as its model: give a Specification or a Workload alone")
    if isinstance(checker.keyless, str):
        raise PluginError(f"keyless must be a collection of function names, such as [{checker.keyless!r}]")
    if checker.kind == "specification":
        step = getattr(type(checker.instance), "step", Specification.step)
        if step is Specification.step or not hasattr(checker.instance, "initial"):
            raise PluginError("it is neither a Workload nor a Specification with `initial` and `step`")
    return checker


INSTALLED = PluginGroup("killpoint.checkers", _as_checker, lambda point: point.name in BUILT_IN)
"""The checkers of other packages."""


def is_installed(name: str) -> bool:
    """Return True if another package declares a checker with this name, without importing it."""
    return name not in BUILT_IN and _NAME.fullmatch(name) is not None and name in INSTALLED.names()


def find_checker(name: str) -> Checker | None:
    """Return the built-in or installed checker with this name, or None.

    Raises:
        PluginError: A package declares it, but it is broken.
    """
    return INSTALLED.find(name) if is_installed(name) else BUILT_IN.get(name)


def all_checkers() -> dict[str, Checker]:
    """Return the built-in checkers and then the working installed ones, by name."""
    return BUILT_IN | INSTALLED.load_all()[0]
