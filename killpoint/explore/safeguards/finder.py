"""Find the safeguards in source files.  Names and objects decide what counts as one, which can change the report but no verdict."""

import ast
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import count

from ...report.safeguards import Kind
from ...sim.processes import HELPERS
from .sources import Edit, Node, Source
from .writers import Function, Writers, find_call, is_sync, name_callee

__all__ = ["Need", "Program", "Safeguard", "Scope"]

_SENDS = frozenset({"reply", "respond", "send", "sendall", "send_all", "sendto", "ack", "basic_ack", "xack"})
_LOCK_WORDS = frozenset({"lock", "locks", "locked", "rlock", "mutex", "semaphore", "synchronized"})
_TRANSACTION_WORDS = frozenset({"atomic", "transaction"})
_QUERY_LOCKS = {"select_for_update": "all", "with_for_update": "filter"}
"""The methods of Django and SQLAlchemy that lock rows, each with one that returns the query as it is."""
_ROW_LOCK = re.compile(r"(?i)\bfor (no key )?(update|share)\b( of \w+(, ?\w+)*)?( skip locked| nowait)?|(?<=begin) (immediate|exclusive)\b")
_IS_SQL = re.compile(r"(?i:\b(select|where|begin)\b)|FOR (NO KEY )?(UPDATE|SHARE)")
_LOCK_STATEMENT = re.compile(r"(?i)\bpg_advisory_(xact_)?lock\(|['\"]\s*lock table\b")
_NOT_FAULTS = frozenset({"ImportError", "ModuleNotFoundError", "KeyboardInterrupt", "StopIteration", "StopAsyncIteration", "SystemExit"})
_REDUNDANT = re.compile(rb"#\s*killpoint:\s*redundant\b")
_SYNCS = f"{HELPERS}.syncs"
_METHODS = {Kind.LOCK: ("acquire", "release"), Kind.TRANSACTION: ("commit", "rollback")}
"""The methods by which a context manager is recognized at run time."""
_NO_MANAGER = "__import__('contextlib').nullcontext()"
_COMMITS = "its end also commits the changes"


class Need(Enum):
    """The event without which a safeguard should make no difference.  It orders the replays, and chooses the advice."""

    POWER_LOSS = auto()
    RESTART = auto()
    BOTH_RESULTS = auto()
    NOTHING = auto()


@dataclass(eq=False)
class Scope:
    """A function, or the top level of a module.  `mark` is passed at its start, and `owner` is its class."""

    source: Source
    node: Function | ast.Module
    owner: ast.ClassDef | None
    mark: int

    def name_owner(self) -> str:
        """Return the name of the class, or else of the module."""
        return self.source.path.stem if self.owner is None else self.owner.name


@dataclass(eq=False)
class Safeguard:
    """A safeguard, and the edits that remove it.

    Attributes:
        mark: The mark that a host passes when it uses the safeguard.  For a comparison, it means that the result was false.
        mark_if_true: The mark for a comparison's other result.
        removal_if_true: The edits that make a comparison true.  `removal` makes it false.
        guess: The result that a comparison seems to have when nothing goes wrong.
        obstacle: The reason why it cannot be removed, or "".
        is_candidate: Whether only a run can show that it is a safeguard.  Its mark is passed only with the right kind of object.
    """

    kind: Kind
    need: Need
    scope: Scope
    node: Node
    text: str
    mark: int
    removal: list[Edit]
    mark_if_true: int = -1
    removal_if_true: list[Edit] = field(default_factory=list)
    guess: bool = False
    obstacle: str = ""
    is_candidate: bool = False

    def is_redundant(self) -> bool:
        """Return True if one of its lines has the comment `killpoint: redundant`."""
        last = self.node.lineno if isinstance(self.node, ast.ExceptHandler) else self.node.end_lineno
        return any(_REDUNDANT.search(line) for line in self.scope.source.lines[self.node.lineno - 1 : last])


class Program:
    """The safeguards of some files, in the order of their lines.  `probes` are the edits that insert all marks."""

    def __init__(self, sources: Sequence[Source], *, comparisons: bool) -> None:
        self.sources = sources
        self.probes: list[Edit] = []
        self.safeguards: list[Safeguard] = []
        self._marks = count()
        self.scopes = [scope for source in sources for scope in self._list_scopes(source)]
        self._writers = Writers({scope.node: scope.name_owner() for scope in self.scopes if isinstance(scope.node, Function)})
        self._switches: list[Edit] = []
        for scope in self.scopes:
            self.probes += scope.source.prepend(scope.node.body, f"{HELPERS}.mark({scope.mark})")
            for node in _walk_scope(scope.node):
                if isinstance(node, ast.Expr) and is_sync(node):
                    self._switches += scope.source.wrap(node, f"{_SYNCS}.are_off() or ")
        for scope in self.scopes:
            self._scan(scope, comparisons=comparisons)
        self.safeguards.sort(key=lambda each: (each.scope.source.path, each.node.lineno))

    def _list_scopes(self, source: Source) -> Iterator[Scope]:
        def visit(parent: ast.AST, owner: ast.ClassDef | None) -> Iterator[Scope]:
            for node in ast.iter_child_nodes(parent):
                if isinstance(node, Function):
                    yield Scope(source, node, owner, next(self._marks))
                yield from visit(node, node if isinstance(node, ast.ClassDef) else owner)

        yield Scope(source, source.tree, None, next(self._marks))
        yield from visit(source.tree, None)

    def _add(self, kind: Kind, need: Need, scope: Scope, node: Node, removal: list[Edit], *, mark: int | None = None) -> Safeguard:
        """Add a safeguard.  Unless it shares a `mark`, it gets one that is passed just before `node`."""
        if mark is None:
            mark = next(self._marks)
            self.probes += scope.source.wrap(node, f"({HELPERS}.mark({mark}) or (", "))")
        self.safeguards.append(Safeguard(kind, need, scope, node, scope.source.quote(node), mark, removal))
        return self.safeguards[-1]

    def _scan(self, scope: Scope, *, comparisons: bool) -> None:
        source = scope.source
        for decorator in getattr(scope.node, "decorator_list", ()):
            if kind := _classify_lock(_name_object(decorator).rpartition(".")[2]):
                self._add(kind, Need.NOTHING, scope, decorator, source.replace(decorator, "lambda function: function"), mark=scope.mark)
        statements = {find_call(node) for node in _walk_scope(scope.node) if isinstance(node, ast.Expr)}
        for node in _walk_scope(scope.node):
            match node:
                case ast.Expr():
                    self._scan_statement(scope, node)
                case ast.With() | ast.AsyncWith():
                    for item in node.items:
                        self._scan_item(scope, item)
                case ast.ExceptHandler():
                    self._scan_handler(scope, node)
                case ast.Call():
                    self._scan_call(scope, node, is_statement=node in statements)
                case ast.Constant(value=str()) | ast.JoinedStr():
                    self._scan_sql(scope, node)
                case ast.If() if comparisons:
                    exits = not node.orelse and isinstance(node.body[-1], ast.Return | ast.Continue | ast.Raise | ast.Break)
                    self._scan_condition(scope, node.test, usual=not exits)
                case ast.match_case(guard=ast.expr() as guard) if comparisons:
                    self._scan_condition(scope, guard, usual=True)
        self._scan_acquires(scope)
        for parent in (scope.node, *_walk_scope(scope.node)):
            for name in ("body", "orelse", "finalbody"):
                if isinstance(block := getattr(parent, name, None), list):
                    self._scan_order(scope, block)

    def _scan_statement(self, scope: Scope, node: ast.Expr) -> None:
        source, name = scope.source, name_callee(node)
        if name is None:
            return
        text, dropped = source.quote(node), source.replace(node, "None")
        if is_sync(node):
            mark = next(self._marks)
            self.probes += source.wrap(node, f"({HELPERS}.mark_sync({mark}) or (", "))")
            self._add(Kind.SYNC, Need.POWER_LOSS, scope, node, dropped, mark=mark)
        elif self._writers.is_writer_call(node):
            if self._writers.is_wrapper(scope.node):
                return  # its callers have the same safeguard
            if self._writers.is_pure(name):
                self._add(Kind.PERSIST, Need.RESTART, scope, node, dropped)
            elif self._writers.calls[name] > 1:  # dropping the call would drop its change in memory too, which any test notices
                unsynced = _skip_syncs(source, node.value)
                # A call may sync only rarely, as at a compaction.  Only those runs are worth replaying.
                mark = next(self._marks)
                self.probes += source.wrap(node, f"{HELPERS}.leave({mark}, {HELPERS}.enter({mark}) or (", "))")
                self._add(Kind.SYNC, Need.POWER_LOSS, scope, node, unsynced + self._switches, mark=mark).text = f"the syncs in {text}"
        elif self._writers.is_library_write(node):
            self._add(Kind.PERSIST, Need.NOTHING, scope, node, dropped)
        elif _takes_lock(name, text):
            self._add(Kind.LOCK, Need.NOTHING, scope, node, dropped)

    def _scan_call(self, scope: Scope, node: ast.Call, *, is_statement: bool) -> None:
        name = name_callee(node)
        if not is_statement and (kind := self._classify_call(node)):
            self._add(kind, Need.NOTHING, scope, node, []).obstacle = "the code uses its result"
        self._scan_query(scope, node)
        if name in ("enter_context", "enter_async_context") and node.args and not isinstance(node.args[0], ast.Starred):
            self._scan_manager(scope, node.args[0], is_used=not is_statement)

    def _classify_call(self, node: ast.Call) -> Kind | None:
        if is_sync(ast.Expr(node)):
            return Kind.SYNC
        if self._writers.is_library_write(ast.Expr(node)):
            return Kind.PERSIST
        name = name_callee(node)
        if name in ("flock", "lockf") and _takes_lock(name, ast.unparse(node)):
            return Kind.LOCK
        return None

    def _scan_acquires(self, scope: Scope) -> None:
        """Add each call of `acquire`.  Its removal includes the releases up to the next such call."""
        source, nodes = scope.source, list(_walk_scope(scope.node))
        managers = {find_call(node.context_expr) for node in nodes if isinstance(node, ast.withitem)}
        awaits = {node.value: node for node in nodes if isinstance(node, ast.Await)}
        calls = [node for node in nodes if isinstance(node, ast.Call) and node not in managers]
        releases: dict[str, list[ast.Call]] = {}
        for call in sorted(calls, key=source.locate, reverse=True):
            receiver, _, method = _name_object(call).rpartition(".")
            if method == "release":
                releases.setdefault(receiver, []).append(call)
            elif method in ("acquire", "acquire_nowait") and method == name_callee(call):
                own = releases.pop(receiver, [])
                if any(each.args for each in own) and not call.args:  # a pool takes its item back
                    continue
                removal = [edit for each in (call, *own) for edit in source.replace(awaits.get(each, each), "True")]
                added = self._add(Kind.LOCK, Need.NOTHING, scope, awaits.get(call, call), removal)
                if not own:
                    added.obstacle = "it is released elsewhere"

    def _scan_item(self, scope: Scope, item: ast.withitem) -> None:
        manager, source = item.context_expr, scope.source
        if name_callee(manager) != "suppress":
            self._scan_manager(scope, manager, is_used=_is_read(item.optional_vars, scope))
            return
        mark = None
        if source.data.startswith((b":", b","), source.locate(manager)[1]):  # otherwise parentheses may allow no second item
            mark = next(self._marks)
            self.probes += source.wrap(manager, "", f", {HELPERS}.watch({mark})")
        self._add(Kind.HANDLER, Need.NOTHING, scope, manager, source.replace(manager, _NO_MANAGER), mark=mark)

    def _scan_manager(self, scope: Scope, manager: ast.expr, *, is_used: bool) -> None:
        removal, callee = scope.source.replace(manager, _NO_MANAGER), name_callee(manager)
        obstacle = "the block uses its object" if is_used else ""
        if kind := _classify_lock(_name_object(manager)):
            self._add(kind, Need.NOTHING, scope, manager, removal).obstacle = obstacle
        elif callee == "acquire" and not is_used:
            self._add(Kind.LOCK, Need.NOTHING, scope, manager, removal)
        elif callee == "begin":
            self._add(Kind.TRANSACTION, Need.NOTHING, scope, manager, []).obstacle = _COMMITS
        elif callee != "open":
            self._add_candidate(Kind.LOCK, scope, manager, removal).obstacle = obstacle
            if callee is None:  # a new connection or session is usually there to be closed
                self._add_candidate(Kind.TRANSACTION, scope, manager, []).obstacle = _COMMITS

    def _add_candidate(self, kind: Kind, scope: Scope, manager: ast.expr, removal: list[Edit]) -> Safeguard:
        mark = next(self._marks)
        self.probes += scope.source.wrap(manager, f"({HELPERS}.mark_object({mark}, {_METHODS[kind]}, (", ")))")
        added = self._add(kind, Need.NOTHING, scope, manager, removal, mark=mark)
        added.is_candidate = True
        return added

    def _scan_handler(self, scope: Scope, node: ast.ExceptHandler) -> None:
        source = scope.source
        if node.type is None:
            after_keyword = source.locate(node)[0] + len("except")
            removal, text = [Edit(source.path, after_keyword, after_keyword, " ()")], "except"
        elif _name_object(node.type) in _NOT_FAULTS:
            return
        else:
            removal, text = source.replace(node.type, "()"), f"except {source.quote(node.type)}"
        mark = next(self._marks)
        self.probes += source.prepend(node.body, f"{HELPERS}.mark({mark})")
        self._add(Kind.HANDLER, Need.NOTHING, scope, node, removal, mark=mark).text = text

    def _scan_query(self, scope: Scope, node: ast.Call) -> None:
        source = scope.source
        if isinstance(node.func, ast.Attribute) and node.func.attr in _QUERY_LOCKS:
            start, end = source.locate(node.func)[1] - len(node.func.attr), source.locate(node)[1]
            breaks = "\n" * source.data.count(b"\n", start, end)
            self._add(Kind.LOCK, Need.NOTHING, scope, node, [Edit(source.path, start, end, f"{_QUERY_LOCKS[node.func.attr]}({breaks})")])
        for keyword in node.keywords:
            if keyword.arg == "with_for_update":
                self._add(Kind.LOCK, Need.NOTHING, scope, node, source.replace(keyword.value, "None"))

    def _scan_sql(self, scope: Scope, node: ast.Constant | ast.JoinedStr) -> None:
        text = scope.source.quote(node)
        if _ROW_LOCK.search(text) and _IS_SQL.search(text):
            removal = [Edit(scope.source.path, *scope.source.locate(node), _ROW_LOCK.sub("", text))]
            self._add(Kind.LOCK, Need.NOTHING, scope, node, removal, mark=scope.mark)

    def _scan_order(self, scope: Scope, block: list[ast.stmt]) -> None:
        """Add the last write before each reply.  The removal makes that write after the reply."""
        source = scope.source
        pending: tuple[ast.Expr, ast.If | None] | None = None
        for statement in block:
            if isinstance(statement, ast.Expr) and self._writers.is_movable(statement):
                pending = statement, None
            elif isinstance(statement, ast.Expr) and name_callee(statement) in _SENDS and pending is not None:
                write, condition = pending
                removal = source.replace(write, "_is_due := True")
                if condition is not None:
                    removal += source.wrap(condition.test, "((_is_due := False) or (", "))")
                removal += source.wrap(statement, "", f"; _is_due and ({ast.unparse(write)})")
                added = self._add(Kind.ORDER, Need.RESTART, scope, write, removal)
                added.text += f" before {source.quote(statement)}"
                pending = None
            elif isinstance(statement, ast.If) and isinstance(last := statement.body[-1], ast.Expr) and self._writers.is_movable(last):
                pending = last, statement
            elif any(isinstance(node, ast.Return | ast.Continue | ast.Break | ast.Raise) for node in ast.walk(statement)):
                pending = None  # the write would be lost, and not only late
            elif pending is not None and any(isinstance(node, ast.Await | ast.Expr) for node in ast.walk(statement)):
                pending = None  # this step may depend on the write, as a rename or a close does

    def _scan_condition(self, scope: Scope, node: ast.expr, *, usual: bool) -> None:
        match node:
            case ast.BoolOp():
                for value in node.values:
                    self._scan_condition(scope, value, usual=usual)
            case ast.UnaryOp(op=ast.Not()):
                self._scan_condition(scope, node.operand, usual=not usual)
            case ast.NamedExpr():
                self._scan_condition(scope, node.value, usual=usual)
            case ast.Compare() if not any(map(_is_literal, (node.left, *node.comparators))):
                is_membership = isinstance(node.ops[0], ast.In | ast.NotIn)
                self._add_comparison(Kind.DUPLICATE if is_membership else Kind.COMPARISON, scope, node, usual=usual)
            case ast.Call() if name_callee(node) in ("get", "exists", "first", "fetchone", "sismember"):
                self._add_comparison(Kind.DUPLICATE, scope, node, usual=usual)

    def _add_comparison(self, kind: Kind, scope: Scope, node: ast.expr, *, usual: bool) -> None:
        source, if_false, if_true = scope.source, next(self._marks), next(self._marks)
        self.probes += source.wrap(node, f"({HELPERS}.test({if_false}, {if_true}, (", ")))")
        # The comparison still runs, because it may assign a name.
        added = self._add(kind, Need.BOTH_RESULTS, scope, node, source.wrap(node, "((", ") and False)"), mark=if_false)
        added.mark_if_true, added.removal_if_true, added.guess = if_true, source.wrap(node, "((", ") or True)"), usual


def _walk_scope(parent: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes that run as part of a scope, outer ones first.  Leave out docstrings and the parts of f-strings."""
    for node in ast.iter_child_nodes(parent):
        is_docstring = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
        if not is_docstring and not isinstance(node, Function):
            yield node
            if type(node).__name__ not in ("JoinedStr", "TemplateStr"):
                yield from _walk_scope(node)


def _skip_syncs(source: Source, call: ast.expr) -> list[Edit]:
    """Return the edits that turn syncs off during a call, but not while its arguments are evaluated."""
    if isinstance(call, ast.Await):
        return source.wrap(call.value, f"({_SYNCS}.skip_during(", "))")
    assert isinstance(call, ast.Call)
    return source.wrap(call.func, f"{_SYNCS}.skip_in(", ")")


def _takes_lock(name: str, text: str) -> bool:
    if name in ("flock", "lockf"):
        return "LOCK_UN" not in text
    return bool(_LOCK_STATEMENT.search(text))


def _is_read(target: ast.expr | None, scope: Scope) -> bool:
    """Return True if the target of an `as` may be read."""
    if not isinstance(target, ast.Name):
        return target is not None
    names = (node for node in ast.walk(scope.node) if isinstance(node, ast.Name))
    return any(name.id == target.id and isinstance(name.ctx, ast.Load) for name in names)


def _name_object(node: ast.expr) -> str:
    """Return the dotted name in an expression, without arguments and subscripts."""
    match node:
        case ast.Name():
            return node.id
        case ast.Attribute():
            return f"{_name_object(node.value)}.{node.attr}"
        case ast.Call(func=inner) | ast.Subscript(value=inner) | ast.Await(value=inner):
            return _name_object(inner)
    return ""


def _classify_lock(name: str) -> Kind | None:
    words = {word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])", name)}
    if words & _LOCK_WORDS:
        return Kind.LOCK
    return Kind.TRANSACTION if name.rpartition(".")[2] in _TRANSACTION_WORDS else None


def _is_literal(node: ast.expr) -> bool:
    return isinstance(node, ast.Constant) or (isinstance(node, ast.Tuple) and all(map(_is_literal, node.elts)))
