"""The verdict on a recorded history.

The deadline is in wall-clock seconds, because that is what somebody who waits for an answer means; a verdict that it cut short is
`unknown` and says that it depends on the machine, and how far it came.  See `limits` for how it is enforced.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import msgspec

from ..properties._support.gc_control import settled
from ..properties._support.interruption import Interrupted, Judgement
from ..properties.consistency import GUARANTEES, BoundedStaleness, KAtomic, Regular, Safe, SequentiallyConsistent, SessionGuarantee
from ..properties.graph_properties import GraphProperty
from ..properties.history import History, Operation
from ..properties.isolation import Isolation, Places, in_history
from ..properties.linearizability.checker import Linearizable
from ..properties.linearizability.linearizations import Part
from ..properties.models.independent import Independent, keyed
from ..properties.models.kv import KeyValue
from ..properties.models.locks import FencedMutex, OwnedMutex, ReentrantMutex, owned_by_process
from ..properties.models.registers import CasRegister, Register
from ..properties.models.sets import GrowSet, Set
from ..properties.models.user_model import guarded
from ..properties.models.versioned_register import VersionedRegister
from ..properties.readers import ReadError, Told, line_of, lines_of, read_history
from ..properties.refusals import refused
from ..properties.specification import Specification, SpecificationError, UnknownFunctionError, call_of, unknown_of
from ..properties.verdict import Status, Verdict
from ..properties.workloads import ByKey, Workload, composed
from ..recorder import Recorder
from .catalog import ASKING, LOCKING, MODELS, UnknownModelError, fitting, functions_known, none_fits, slips
from .first_violation import at_first
from .hints import advised, begun, but, doubted, mistyped, overlooked, unanswered, unread
from .limits import Limits
from .normalize import SETTING, asked_by_key, drained, grown, in_small_letters, keyless, named, paired, translated, unlabelled, unversioned
from .request import Question
from .user_models import is_reference
from .vacuity import tested, too_short

__all__ = ["Examined", "as_meant", "check", "examine"]

IN_MEMORY = "the history"
"""What complaints call a history that comes from no file."""

UNINVOKED = "no invocation is recorded, so each transaction is taken to begin as soon as its process had ended the one before"

MOST_LINES = 12

OWNED = (OwnedMutex, ReentrantMutex, FencedMutex)


class Examined(NamedTuple):
    """A verdict, and what it was reached on: what was read, and the operations as the first of the models takes them.

    That model is a `specification`, or a `workload` of transactions, or neither: a checker that is no specification.  `weaker` is what a
    specification was held to instead of linearizability, `level` the level of isolation that transactions were held to, if it was one,
    and `places` tells where in the file they stand.
    Where workloads or transactions have keys, each judged by itself, these are `parts`; `operations` are then those of the first, if
    they are transactions.
    """

    verdict: Verdict
    history: History
    operations: Sequence[Operation]
    specification: Specification | None = None
    workload: str = ""
    level: str = ""
    places: Places = in_history
    parts: Sequence[Part] = ()
    weaker: str = ""


def check(
    history: History | Recorder | str | Path,
    model: str | Specification | GraphProperty,
    timeout: float | None = 60.0,
    *,
    isolation: str | None = None,
    consistency: str | None = None,
    options: Mapping[str, object] | None = None,
    gaps: bool = False,
    ignored: Collection[str] = (),
    told: Told | None = None,
) -> Verdict:
    """Decide whether a history, or the one in a file, is right for a model, in at most about `timeout` seconds (None: no limit).

    The model is one of those that `killpoint check --list` names, or a specification: `"register"` or `Register()`.
    It can also be a function of the history graph (`graph_property`).
    For a sequential specification that means linearizable, or what `consistency` says (one of `CONSISTENCY`).  A history of many
    objects, whose values are pairs of key and value, is judged key by key; the verdict's name says so.  A `set` whose only question
    is a read of all elements is a `grow-set`.  Where operations of a lock name no client, their process is it.  A model may be a
    specification of one's own (see `own_model`).  Transactions (`list-append`, `rw-register`) are held to a level of `isolation`
    instead, by default `ISOLATION`, and workloads (`CHECKERS`) to what they promise; but for `rw-register` both take time in proportion
    to their number, so the limit does not count.

    Several models, with commas between, each have a verdict, and the worst status is that of all.  A workload looks at its own
    functions only, and so does each of several models.  `options` are parameters of models by name: `{"total": 100}`; a text is
    read as on the command line, where `0` is a number and `"0"`, with the quotes, a text.
    `gaps`, `ignored` and `told` are as for `read_history`.  This is what `killpoint check` does.

    Raises:
        UnknownModelError: there is no such model, level, consistency or option, or they do not go together.
        ReadError: the file cannot be read as a history, or there are no operations that the model knows, or others.
        TypeError: there is no history, or no model.
    """
    if isinstance(history, Recorder):
        recorded = history.history()
        verdict = check(recorded, model, timeout, isolation=isolation, consistency=consistency, options=options, gaps=gaps, told=told)
        return unanswered(verdict, recorded.operations)
    if not isinstance(history, History | str | Path):
        what = f"a history is a History, a Recorder or the path of a file, and not a {type(history).__name__}"
        raise TypeError(f"{what}: History([Invoke(...), Complete(...), ...]) makes one, or record one with a Recorder")
    if isinstance(model, GraphProperty):
        if options or isolation or consistency:
            raise UnknownModelError(f"the graph property {model.name} takes no options, isolation level or consistency")
        read = history if isinstance(history, History) else read_history(history, told, gaps=gaps, ignored=ignored)
        return _on_graph(read, model, timeout)
    if not isinstance(model, str):
        if options or isolation:
            raise UnknownModelError(f"{guarded(model).name} takes no options here: give them to it when it is made")
        question = Question.about(Linearizable(model).specification, consistency)
        return examine(history, question, timeout, gaps=gaps, ignored=ignored, told=told).verdict
    words = {name: value if isinstance(value, str) else msgspec.json.encode(value).decode() for name, value in (options or {}).items()}
    question = Question.of(model, isolation, consistency, words)
    return examine(history, question, timeout, gaps=gaps, ignored=ignored, told=told).verdict


def _on_graph(history: History, prop: GraphProperty, timeout: float | None) -> Verdict:
    """Return the verdict of a graph property, or `unknown` if it takes longer than `timeout` seconds."""
    if not history.operations:
        raise ReadError("there is no operation in this history, so there is nothing to check", IN_MEMORY)
    try:
        with Limits(timeout):
            return prop.check(history)
    except Interrupted as stop:
        stop.heard = True
        return Verdict(prop.name, Status.UNKNOWN, str(stop))


def examine(
    history: History | str | Path,
    question: Question,
    timeout: float | None = 60.0,
    *,
    gaps: bool = False,
    ignored: Collection[str] = (),
    told: Told | None = None,
) -> Examined:
    """The same as `check`, with what a picture needs.

    Raises:
        ReadError: as there.
    """
    path = None if isinstance(history, History) else str(history)
    if not isinstance(history, History):
        history = read_history(history, told, gaps=gaps, ignored=ignored)
    if not history.operations:
        raise ReadError("there is no operation in this history, so there is nothing to check", path or IN_MEMORY)
    _refuse_slips(history, question, path)
    with settled():
        examined = [_located(question, name, history, timeout, path) for name in question.names]
    named = zip(question.names, examined, strict=True)
    verdicts = [tested(one.verdict, name, one.specification, history.operations) for name, one in named]
    verdict = mistyped(verdicts[0] if len(verdicts) == 1 else composed(verdicts), history.operations)
    return examined[0]._replace(verdict=verdict if history.invoked else but(verdict, UNINVOKED))


def _refuse_slips(history: History, question: Question, path: str | None) -> None:
    """A workload looks at its own functions only, so a slip in a name would hide operations from it."""
    meant = slips((one.function for one in _in_small_letters(question.names, history.operations)), question.names)
    if not meant or any(map(is_reference, question.names)):  # one's own may know them
        return
    found = next(one for one in history.operations if one.function in meant)
    what = f"{found.function} is no operation of {' or '.join(question.names)}: did you mean {meant[found.function]}?"
    raise ReadError(what, path or IN_MEMORY, None if path is None else line_of(path, history.places([found.id])[found.id]))


def _in_small_letters(names: Sequence[str], operations: Sequence[Operation]) -> Sequence[Operation]:
    """The operations, with functions in small letters if one of these models knows them so, and none is somebody's own."""
    known = {function for name in names for function in functions_known(name) or ()}
    return operations if any(map(is_reference, names)) else in_small_letters(operations, known)


def _located(question: Question, name: str, history: History, timeout: float | None, path: str | None) -> Examined:
    """The verdict of one of the models; what it does not understand is told with its place in the file."""
    try:
        with Judgement(lambda: f"{len(history.operations):,} operations by {name}"):
            return _examined(question, name, history, timeout, path)
    except SpecificationError as error:
        found = error.operation or _misunderstood(question, name, history.operations)
        said = str(error)
        if isinstance(error, UnknownFunctionError):
            # Where some are known it may be a slip as well, and one's own knows what it wants.
            some = is_reference(name) or any(one.function in error.functions for one in history.operations)
            said += f": {_others(history.operations, name, some=some)}"
        elif found is not None and error.operation is None:
            said += f", as in operation {found.id} of process {found.process}, {found.called()}"
        place = None if found is None else history.places([found.id]).get(found.id)
        line = None if place is None or path is None else line_of(path, place)
        raise ReadError(said, path or IN_MEMORY, line) from None


def _misunderstood(question: Question, name: str, operations: Sequence[Operation]) -> Operation | None:
    """The first operation that one of our specifications does not understand."""
    if name not in question.specifications or is_reference(name):
        return None
    specification, given = as_meant(question.specifications[name], operations)
    for operation in given:
        try:
            specification.step(specification.initial, call_of(operation) if operation.ok else unknown_of(operation))
        except SpecificationError:
            return operation
    return None


def _examined(question: Question, name: str, history: History, timeout: float | None, path: str | None) -> Examined:
    """The verdict of one of the models."""
    operations = _written_out(name, history.operations)
    known = functions_known(name)
    judged = operations if known is None else [one for one in operations if one.function in known]
    if not judged:
        raise ReadError(f"{_without(known or (), operations)}: {_others(operations, name)}", path or IN_MEMORY)
    alone = len(question.names) == 1
    if name in question.checkers:
        examined = _promised(question.checkers[name], name, history, operations, judged, path)
        if not alone or len(judged) == len(operations):
            return examined
        others = dict.fromkeys(one.function for one in operations if one.function not in (known or ()))
        return examined._replace(verdict=but(examined.verdict, f"it does not look at {' and '.join(others)}"))
    # Alone, a model that does not know an operation is probably the wrong one.
    given = operations if alone else judged
    if name not in question.specifications:
        return _isolated(question, name, history, given, timeout, path)
    if name in MODELS and known is not None:
        _refuse_unknown(question.specifications[name], known, given)
    returns = getattr(question.specifications[name], "cas_returns", "")
    spoken = given if is_reference(name) else refused(given, returns=returns)
    meant = as_meant(question.specifications[name], spoken, operations, keys=history.keyed)
    return _specified(question.consistency, history, spoken, *meant, timeout, path)


def _written_out(name: str, operations: Sequence[Operation]) -> Sequence[Operation]:
    """The operations as this model has them, however others write them."""
    if functions_known(name) is not None:
        operations = _in_small_letters((name,), operations)
    if name == "kv":
        operations = translated(operations, SETTING)
    if not is_reference(name):
        operations = named(operations)
    if ASKING.get(name, frozenset()) >= LOCKING:
        operations = translated(operations)
    if "txn" in ASKING.get(name, ()):
        return grown(unlabelled(operations))
    if name == "total-queue":
        return drained(operations)
    return refused(operations, {"acquire", "release", "renew", "write"}) if name == "lease" else operations


def _promised(
    checker: Workload, name: str, history: History, operations: Sequence[Operation], judged: Sequence[Operation], path: str | None
) -> Examined:
    """The verdict of the checker of a workload."""
    split = name in ASKING and (history.keyed or keyed(judged, ASKING[name]))
    if split:
        checker.refuse_unfit(operations)
    verdict, parts = ByKey(checker).decided(judged) if split else (checker.judge(operations), ())
    if name.startswith("counter"):
        verdict = unread(verdict, judged, keyed=split)
    return Examined(_with_lines(verdict, history, path), history, judged, parts=parts)


def _isolated(
    question: Question, name: str, history: History, given: Sequence[Operation], timeout: float | None, path: str | None
) -> Examined:
    """The verdict on transactions."""
    weaker, places = question.consistency, _places(path, history)
    prop = SessionGuarantee(weaker, workload=name, places=places) if weaker else replace(question.transactions[name], places=places)
    level = "" if weaker else question.transactions[name].level
    found = None
    # Lists take time in proportion to their number; registers may need a search.
    try:
        with Limits(timeout if name == "rw-register" else None):
            if history.keyed or keyed(given, ASKING[name]):
                verdict, parts = ByKey(prop).decided(given)
                return Examined(verdict, history, parts[0].operations, workload=name, level=level, places=places, parts=parts)
            verdict = found = prop.judge(given)
            if isinstance(prop, Isolation):
                verdict = begun(verdict, prop, given)
    except Interrupted as stop:
        stop.heard = True
        verdict = found or Verdict(prop.name, Status.UNKNOWN, str(stop))
    return Examined(verdict, history, given, workload=name, level=level, places=places)


def _specified(
    weaker: str | None,
    history: History,
    spoken: Sequence[Operation],
    specification: Specification,
    given: Sequence[Operation],
    timeout: float | None,
    path: str | None,
) -> Examined:
    """The verdict on what has a sequential specification; `spoken` are the operations without what goes without saying."""
    if weaker:
        verdict = _with_lines(_weaker(weaker, specification, given, timeout), history, path)
        return Examined(verdict, history, given, specification, weaker=weaker)
    with Limits(timeout) as limits:
        linearizable = Linearizable(specification, budget=None, places=_places(path, history))
        verdict = linearizable.judge(given, limits.expired, fast=True)
        try:
            if verdict.status is Status.INVALID:
                verdict = advised(at_first(verdict, linearizable, given, limits), specification, given, limits)
            if isinstance(specification, OWNED):
                verdict = doubted(verdict, spoken)
            verdict = overlooked(verdict, specification, given)
        except Interrupted as stop:  # what is known already stands
            stop.heard = True
    return Examined(verdict, history, given, specification)


def _refuse_unknown(specification: Specification, known: Collection[str], operations: Sequence[Operation]) -> None:
    """A function that there is not is told as such, before anybody asks which object it is about."""
    stranger = next((one for one in operations if one.function not in known), None)
    if stranger is not None:
        try:
            specification.step(specification.initial, unknown_of(stranger))
        except UnknownFunctionError as error:
            raise error.about(stranger) from None


def _with_lines(verdict: Verdict, history: History, path: str | None) -> Verdict:
    """The verdict with the lines of the file at which its operations stand, if it does not say where they are."""
    evidence = verdict.evidence
    if path is None or evidence is None or any("line " in line for line in evidence.lines):
        return verdict
    if not 0 < len(evidence.operations) <= MOST_LINES:
        return verdict
    numbers = history.places(evidence.operations)
    lines = lines_of(path, numbers.values(), len(history.operations))
    places = sorted({lines[number] for number in numbers.values() if number in lines})
    if not places:
        return verdict
    *most, last = map(str, places)
    told = f"(line{'s' if most else ''} {', '.join(most)}{' and ' if most else ''}{last} of the file)"
    return msgspec.structs.replace(verdict, evidence=msgspec.structs.replace(evidence, lines=(*evidence.lines, told)))


def _places(path: str | None, history: History) -> Places:
    """Where operations of this history stand in its file: at which line, if each has its own.  Looked up when it is asked."""
    if path is None:
        return in_history

    def places(operations: Sequence[Operation]) -> list[str]:
        numbers = history.places([one.id for one in operations])
        lines = lines_of(path, numbers.values(), len(history.operations))
        events = zip(operations, in_history(operations), strict=True)
        return [f"line {lines[numbers[one.id]]}" if numbers[one.id] in lines else event for one, event in events]

    return places


def _without(known: Iterable[str], operations: Iterable[Operation]) -> str:
    there = dict.fromkeys(operation.function for operation in operations)
    return f"there is no operation {' or '.join(known)} here, only {', '.join([*there][:8])}"


def _others(operations: Iterable[Operation], asked: str, *, some: bool = False) -> str:
    """Which other models these operations may be of; `some` of them are known to the one that was asked."""
    functions = [*dict.fromkeys(operation.function for operation in operations)]
    fit = [name for name in fitting(functions) if name != asked]
    if not fit and not some:
        return none_fits(functions)
    others = f" ({', '.join(fit)})" if fit else ""
    return f"is it a history of another model{others} than {asked}?"


def _weaker(consistency: str, specification: Specification, operations: Sequence[Operation], timeout: float | None) -> Verdict:
    """The verdict of one of the weaker models; unknown if there was no time for it."""
    try:
        with Limits(timeout) as limits:
            return _held_to(consistency, specification, operations, limits)
    except Interrupted as stop:
        stop.heard = True
        return Verdict(f"{consistency}({specification.name})", Status.UNKNOWN, str(stop))


def _held_to(consistency: str, specification: Specification, operations: Sequence[Operation], limits: Limits) -> Verdict:
    kind, _, value = consistency.partition("=")
    if kind == "sequential":
        return SequentiallyConsistent(specification, budget=None).judge(operations, limits.expired)
    if kind == "k-atomic":
        return KAtomic(specification, int(value), budget=None).judge(operations, limits.expired)
    if kind == "staleness":
        verdict = BoundedStaleness(specification, float(value), budget=None).judge(operations, limits.expired)
        return too_short(verdict, float(value), specification, operations, limits)
    if kind in GUARANTEES:
        return SessionGuarantee(kind, specification).judge(operations)
    return Safe(specification).judge(operations) if kind == "safe" else Regular(specification, kind == "strong-regular").judge(operations)


def as_meant(
    specification: Specification, operations: Sequence[Operation], among: Sequence[Operation] = (), *, keys: bool = False
) -> tuple[Specification, Sequence[Operation]]:
    """The specification that these operations ask for, and the operations with what goes without saying in them.

    `among` is the whole history, if these are a part of it.  `keys` says that they name keys, where it need not be guessed.
    """
    if isinstance(specification, Register | CasRegister | VersionedRegister):
        plain = unversioned(operations)
        if plain is not operations and type(specification) in (Register, CasRegister) and specification.initial is None:
            specification = VersionedRegister()
        operations = plain
    if isinstance(specification, Register | CasRegister):
        operations = asked_by_key(paired(operations), specification.initial)
    elif isinstance(specification, KeyValue):
        operations = keyless(operations)
    asking = next((ASKING.get(name) for name, model in MODELS.items() if isinstance(specification, type(model))), None)
    by_key = asking is not None and (keys or keyed(operations, asking, guarded(specification, operations).initial))
    if isinstance(specification, OWNED):
        operations = owned_by_process(operations, among, keyed=by_key)
    elif type(specification) is Set and "read" in (called := {one.function for one in operations}) and called <= {"add", "read"}:
        specification = GrowSet()
    return Independent(specification) if by_key else specification, operations
