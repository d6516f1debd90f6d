"""Find the calls of `id` in a source file whose results only end up in text or in a message, or order two objects.

Only those calls can be given another number than the address.  A result that is a key must match the results of other calls, such as those
at import, in `copy` or in C code.  A message can bring a result back as a key, so one call with an unknown use rules out its whole file.

The analysis follows a result through arithmetic, literal containers, local variables and the parameters of the file's own functions.
Cost: one parse of the file.  `may_write_out` needs only one function, and rules out most calls.
"""

from __future__ import annotations

import ast
from typing import NamedTuple

__all__ = ["IdSites", "find_id_sites", "may_write_out"]

_FORMATTERS = frozenset({"str", "repr", "ascii", "hex", "oct", "bin", "format", "print"})
_WRITERS = frozenset({"format", "dumps", "pack", "packb", "send", "reply", "request", "observe"}).union(
    ("debug", "info", "warning", "error", "exception", "critical", "log")
)
"""The methods that turn their arguments into text or a message."""

_CONVERTERS = frozenset({"abs", "int", "dict"})
_POINTER_FUNCTIONS = frozenset({"cast", "from_address", "string_at", "c_void_p", "memmove", "PyObj_FromPtr"})
_DEPTH = 4
"""How many variables and parameters in a row are followed.  The limit also ends cycles."""

_Function = ast.FunctionDef | ast.AsyncFunctionDef


class IdSites(NamedTuple):
    """The calls of `id` in one file.

    Attributes:
        output: The line and column at which each call ends whose result is only written out.
        unknown: The lines of the calls whose results may be keys.
    """

    output: frozenset[tuple[int | None, int | None]] = frozenset()
    unknown: tuple[int, ...] = ()


def find_id_sites(tree: ast.Module, *, follow_attributes: bool) -> IdSites:
    """Classify the calls of `id` in a module.  `follow_attributes` assumes that other files do not use its attributes as keys."""
    uses = _Uses(tree, follow_attributes=follow_attributes)
    calls = [node for node in uses.parents if _is_id_call(node) and isinstance(node, ast.Call)]
    output = [call for call in calls if uses.is_output(call, _DEPTH)]
    unknown = {call.lineno for call in calls if call not in output and not uses.is_contained(call)}
    unknown |= {node.lineno for node in uses.parents if isinstance(node, ast.Call) and _passes_id(node)}
    return IdSites(frozenset((call.end_lineno, call.end_col_offset) for call in output), tuple(sorted(unknown)))


def may_write_out(function: ast.Module) -> bool:
    """Return False if `find_id_sites` would find no output in a function of an installed file, whatever the rest of the file is."""
    uses = _Uses(function, follow_attributes=False, is_whole_file=False)
    return any(uses.is_output(node, _DEPTH) for node in uses.parents if _is_id_call(node))


def _is_id_call(node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "id"


def _passes_id(call: ast.Call) -> bool:
    """Return True for `map(id, ...)` and for a call with `key=id`."""
    functions = [keyword.value for keyword in call.keywords if keyword.arg == "key"]
    if _name_callee(call) == "map":
        functions += call.args[:1]
    return any(isinstance(function, ast.Name) and function.id == "id" for function in functions)


def _is_text(node: ast.AST) -> bool:
    return isinstance(node, ast.Constant) and isinstance(node.value, str | bytes)


def _name_callee(call: ast.Call) -> str:
    return str(getattr(call.func, "attr", None) or getattr(call.func, "id", ""))


def _packs_pointer(call: ast.Call) -> bool:
    """Return True for a call of `struct.pack` that may build a C structure with the address."""
    if _name_callee(call) != "pack" or not call.args:
        return False
    layout = call.args[0]
    return not isinstance(layout, ast.Constant) or "P" in str(layout.value)


class _Uses:
    """Follows values through the syntax tree of one module."""

    def __init__(self, tree: ast.Module, *, follow_attributes: bool, is_whole_file: bool = True) -> None:
        self.parents: dict[ast.AST, ast.AST] = {}
        nodes: list[ast.AST] = [tree]
        for node in nodes:
            for child in ast.iter_child_nodes(node):
                self.parents[child] = node
                nodes.append(child)
        self._functions = {node.name: node for node in tree.body if isinstance(node, _Function)}
        self._follow_attributes = follow_attributes
        self._is_whole_file = is_whole_file

    def is_contained(self, call: ast.Call) -> bool:
        """Return True if a call needs the address, but its result cannot meet one that was written out."""
        function = self._find_function(call)
        if function is not None and function.name in ("__deepcopy__", "__hash__"):
            return True
        parent = self.parents[call]
        while isinstance(parent, ast.BinOp):
            parent = self.parents[parent]
        if isinstance(parent, ast.Compare):
            return all(map(_is_id_call, (parent.left, *parent.comparators)))
        return isinstance(parent, ast.Call) and _name_callee(parent) in _POINTER_FUNCTIONS

    def is_output(self, value: ast.AST, depth: int) -> bool:
        """Return True if the value of an expression only ends up in text or in a message."""
        parent = self.parents[value]
        match parent:
            case ast.FormattedValue():
                return not self._is_key(self.parents[parent])
            case ast.BinOp(op=ast.Mod()) if _is_text(parent.left):
                return not self._is_key(parent)
            case ast.BinOp() | ast.Tuple() | ast.List():
                return self.is_output(parent, depth)
            case ast.Compare(left=left, ops=[ast.Lt() | ast.Gt()], comparators=[right]):
                return _is_id_call(left) and _is_id_call(right)  # a tie-breaker needs only some fixed order
            case ast.Dict() if value in parent.values:
                return self.is_output(parent, depth)
            case ast.Attribute(attr="to_bytes"):
                return not self._is_key(self.parents[parent])
            case ast.Call() | ast.keyword():
                return self._is_output_argument(value, depth)
            case ast.Assign(targets=[target]) | ast.AnnAssign(target=target) if depth:
                return self._is_output_target(target, depth - 1)
        return False

    def _is_key(self, text: ast.AST) -> bool:
        """Return True if a text is visibly used to look something up, perhaps in a table that was filled at import."""
        parent = self.parents[text]
        if isinstance(parent, ast.Call):
            return _name_callee(parent) in ("get", "pop", "setdefault", "getattr", "hasattr")
        return isinstance(parent, ast.Subscript) and parent.slice is text

    def _is_output_argument(self, value: ast.AST, depth: int) -> bool:
        parent = self.parents[value]
        call = self.parents[parent] if isinstance(parent, ast.keyword) else parent
        if not isinstance(call, ast.Call) or value is call.func:
            return False
        name = _name_callee(call)
        if isinstance(call.func, ast.Attribute):
            return name in _WRITERS and not _packs_pointer(call) and not self._is_key(call)
        if not self._is_whole_file:
            return True  # the callee may be a function of the file
        if name in self._functions:
            function = self._functions[name]
            parameter = parent.arg if isinstance(parent, ast.keyword) else _name_parameter(function, call, value)
            return bool(depth) and self._is_output_variable(parameter, function, depth - 1)
        if name in _CONVERTERS:
            return self.is_output(call, depth)
        return name in _FORMATTERS and not self._is_key(call)

    def _is_output_target(self, target: ast.expr, depth: int) -> bool:
        function = self._find_function(target)
        if isinstance(target, ast.Name) and function is not None:
            is_shared = any(isinstance(node, ast.Global | ast.Nonlocal) and target.id in node.names for node in ast.walk(function))
            return not is_shared and self._is_output_variable(target.id, function, depth)
        if isinstance(target, ast.Attribute) and self._follow_attributes:
            return self._are_output([node for node in self.parents if isinstance(node, ast.Attribute) and node.attr == target.attr], depth)
        return False

    def _is_output_variable(self, name: str | None, function: _Function, depth: int) -> bool:
        return self._are_output([node for node in ast.walk(function) if isinstance(node, ast.Name) and node.id == name], depth)

    def _are_output(self, mentions: list[ast.Name] | list[ast.Attribute], depth: int) -> bool:
        """Return True if a variable is read, and only for output."""
        reads = [node for node in mentions if isinstance(node.ctx, ast.Load)]
        return bool(reads) and all(self.is_output(node, depth) for node in reads)

    def _find_function(self, node: ast.AST) -> _Function | None:
        """Return the innermost function around a node."""
        while node in self.parents:
            node = self.parents[node]
            if isinstance(node, _Function):
                return node
        return None


def _name_parameter(function: _Function, call: ast.Call, argument: ast.AST) -> str | None:
    """Return the name of the parameter that receives a positional argument, or None if it is not known."""
    for parameter, given in zip((*function.args.posonlyargs, *function.args.args), call.args, strict=False):
        if isinstance(given, ast.Starred):
            break
        if given is argument:
            return parameter.arg
    return None
