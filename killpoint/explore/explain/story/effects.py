"""Choose and describe the recorded effects that a row may show: changes of variables, decisions and disk operations."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import takewhile

from ....report.formatting import event_text, list_paths, short, value_text
from ....sim.base.frames import is_installed
from ....sim.base.origins import find_origin
from ....sim.recording.trace import TraceEvent
from ..changes.snapshots import MISSING, Node, describe_change, format_snapshot, is_opaque, list_leaves
from ..table.events import Change, Decision, Effect, Output, Table
from .context import Context

__all__ = ["READS", "describe_effect", "find_last_touch", "find_unsynced", "list_effects"]

READS = frozenset({"exists", "read", "list", "stat", "size", "open"})
_LONGEST_OPERAND = 24


def list_effects(context: Context) -> list[Effect]:
    """Return the effects up to the violation that are worth showing."""
    last = context.trace[-1]
    shown = []
    for effect in _hide_connection_objects(context.table):
        if effect.index >= last.index and last.kind in ("complete", "crash"):
            break
        if (context.forgotten is not None and effect.position == context.forgotten.position) or _is_shown(effect):
            shown.append(effect)
    return shown


def _hide_connection_objects(table: Table) -> Iterator[Effect]:
    """Yield the effects, with class names in place of the objects of the installed modules that send messages."""
    stacks = {message.stack for message in table.messages.values()}
    files = {file for stack in stacks for file in takewhile(is_installed, (line.file for line in stack))}
    modules = {find_origin(file).module for file in files}

    def hide(value: object) -> object:
        if not isinstance(value, Node):
            return tuple(map(hide, value)) if isinstance(value, tuple) else value
        if value.module in modules:
            return Node("constant", f"<{value.name}>")
        return value._replace(items=tuple(map(hide, value.items)))

    for effect in table.list_effects():
        if modules and isinstance(effect, Change):
            yield replace(effect, old=hide(effect.old), new=hide(effect.new))
        elif modules and isinstance(effect, Decision):
            yield replace(effect, outcome=hide(effect.outcome))
        else:
            yield effect


def find_last_touch(context: Context, effects: Sequence[Effect], item: int | str) -> int | None:
    """Return the position of the last effect that stores or removes an item, or that destroys a file with it."""
    last = None
    files: set[tuple[str, str]] = set()
    for effect in effects:
        is_moved = item in context.items.moves.get(effect.position, ())
        if isinstance(effect, Change) and is_moved:
            last = effect.position
        elif isinstance(effect, Output):
            operation, path = effect.event.detail["operation"], str(effect.event.detail["path"])
            names = [(effect.host, name) for name in list_paths(effect.event)]
            is_stored = is_moved or item in context.items.find_in(path)
            if is_stored or (operation in ("remove", "rename", "truncate") and not files.isdisjoint(names)):
                last = effect.position
                is_kept = is_stored or (operation == "rename" and names[0] in files)
                files.difference_update(names)
                if is_kept:
                    files.add(names[-1])
    return last


def find_unsynced(trace: Sequence[TraceEvent]) -> set[int]:
    """Return the first and the last write to each file that had no sync before a power loss."""
    pending: defaultdict[str | None, dict[object, list[int]]] = defaultdict(dict)
    found: set[int] = set()
    for event in trace:
        if event.kind == "power-loss":
            for writes in pending.pop(event.host, {}).values():
                found.update((writes[0], writes[-1]))
        elif event.kind == "disk" and "failed" not in event.detail:
            if event.detail["operation"] == "fsync":
                pending[event.host].pop(event.detail["path"], None)
            elif event.detail["operation"] in ("write", "append") and event.detail["size"]:
                pending[event.host].setdefault(event.detail["path"], []).append(event.index)
    return found


def _is_shown(effect: Effect) -> bool:
    if not effect.stack:
        return False
    if isinstance(effect, Output):
        detail = effect.event.detail
        return effect.event.kind == "disk" and (detail["operation"] not in READS or "failed" in detail)
    if is_installed(effect.stack[0].file):
        return False
    if isinstance(effect, Change):
        return not (effect.initial or effect.old == effect.new or _is_plumbing(effect.old) or _is_plumbing(effect.new))
    assert isinstance(effect, Decision)
    return effect.outcome is not None and not _is_plumbing(effect.outcome)


def _is_plumbing(snapshot: object) -> bool:
    """Return True for a buffer, and for a value that holds nothing but objects such as sockets and locks."""
    leaves = list(list_leaves(snapshot, keys=False))
    return isinstance(snapshot, bytes) or (bool(leaves) and all(map(is_opaque, leaves)))


def describe_effect(effect: Effect) -> str:
    """Describe one of the effects of `list_effects`."""
    if isinstance(effect, Change):
        return describe_change(effect.name.removeprefix("self."), effect.old, effect.new)
    if isinstance(effect, Decision):
        return _describe_decision(effect)
    assert isinstance(effect, Output)
    event = effect.event
    text = (effect.data or b"").decode(errors="surrogateescape").strip().replace("\n", " ")
    if text and text.isprintable() and "failed" not in event.detail:
        return f"{event.detail['operation']}s {short(text, 50)} to file {value_text(event.detail['path'])}"
    return event_text(event).strip()


def _describe_decision(decision: Decision) -> str:
    known = [_describe_operand(name, value) for name, value in decision.operands if name not in (decision.condition, decision.unchanged)]
    operands = ", ".join([*filter(None, known)][:4])
    if decision.unchanged:
        text = f"`{short(decision.condition, 70)}` keeps {format_snapshot(decision.outcome, 40)}"
    elif decision.condition:
        text = f"`{short(decision.condition, 70)}` is {'true' if decision.outcome else 'false'}"
    else:
        text = f"{decision.stack[0].function}() returns {format_snapshot(decision.outcome)}"
    return f"{text} with {operands}" if operands else text


def _describe_operand(name: str, value: object) -> str:
    """Return `name=value`, only the length of a long sequence, or "" if the value does not fit."""
    is_constant = name.rpartition(".")[2].isupper() and not isinstance(value, int | float)
    if is_constant or value == MISSING or _is_plumbing(value):
        return ""
    text = format_snapshot(value)
    if len(text) <= _LONGEST_OPERAND:
        return f"{name}={text}"
    if isinstance(value, Node) and value.kind in ("list", "set", "deque"):
        return f"len({name})={len(value.items)}"
    return ""
