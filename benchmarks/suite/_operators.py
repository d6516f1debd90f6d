"""List the one-line mistakes that can be made in a module.

No library fits.  cosmic-ray's operators do not delete a statement, drop an operand or exchange `min` and `max`, and those mistakes
survive most often.  mutmut wraps each function in a dispatcher, which changes the frames and the bytecode that the simulator reads.
"""

import ast
from collections.abc import Iterator
from copy import copy
from typing import Any, NamedTuple

_OPERATORS: dict[type, type] = {
    ast.Lt: ast.LtE,
    ast.Gt: ast.GtE,
    ast.Eq: ast.NotEq,
    ast.Is: ast.IsNot,
    ast.In: ast.NotIn,
    ast.And: ast.Or,
    ast.Add: ast.Sub,
    ast.Mult: ast.FloorDiv,
}
_OPERATORS |= {new: old for old, new in _OPERATORS.items()}
_FUNCTIONS = {"min": "max", "max": "min", "any": "all", "all": "any"}

_SKIPPED = (ast.Assert, ast.JoinedStr, ast.Raise)
"""Assertions and the wording of messages decide nothing."""


class Mutation(NamedTuple):
    """A replacement for the line with this number, counted from 1, in the file at `path` in the checkout."""

    path: str
    line: int
    old: str
    new: str

    def apply(self, source: str) -> str:
        """Return the file's source with the line replaced."""
        lines = source.split("\n")
        lines[self.line - 1] = self.new
        return "\n".join(lines)

    def format_diff(self) -> str:
        """Return a patch for `git apply --unidiff-zero`."""
        return f"--- a/{self.path}\n+++ b/{self.path}\n@@ -{self.line} +{self.line} @@\n-{self.old}\n+{self.new}"


def list_mutations(path: str, source: str) -> list[Mutation]:
    """Return the distinct mutations of the bodies of a module's functions."""
    lines = source.split("\n")
    mutations = []
    for node in _walk_bodies(ast.parse(source), is_inside=False):
        if node.lineno != node.end_lineno:
            continue
        old = lines[node.lineno - 1]
        encoded = old.encode()  # columns count bytes
        before, after = encoded[: node.col_offset].decode(), encoded[node.end_col_offset :].decode()
        mutations += [Mutation(path, node.lineno, old, before + text + after) for text in _list_replacements(node)]
    return list(dict.fromkeys(mutations))


def _walk_bodies(node: ast.AST, *, is_inside: bool) -> Iterator[ast.stmt | ast.expr]:
    if isinstance(node, _SKIPPED):
        return
    if is_inside and isinstance(node, ast.stmt | ast.expr):
        yield node
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        for statement in node.body:
            yield from _walk_bodies(statement, is_inside=True)
        return
    for child in ast.iter_child_nodes(node):
        if child is not getattr(node, "annotation", None):
            yield from _walk_bodies(child, is_inside=is_inside)


def _list_replacements(node: ast.AST) -> Iterator[str]:
    match node:
        case ast.Expr(ast.Call() | ast.Await()) | ast.AugAssign() | ast.Delete() | ast.Assign([ast.Attribute() | ast.Subscript()]):
            yield "pass"
        case ast.Break():
            yield "continue"
        case ast.Continue():
            yield "break"
        case ast.Constant(bool(value)):
            yield str(not value)
        case ast.Constant(int(value)):
            yield str(value + 1)
        case ast.Call(ast.Name(name)) if name in _FUNCTIONS:
            yield _replace_fields(node, func=ast.Name(_FUNCTIONS[name]))
        case ast.UnaryOp(ast.Not(), operand):
            yield f"bool({ast.unparse(operand)})"
        case ast.BinOp(op=operator) if type(operator) in _OPERATORS:
            yield _replace_fields(node, op=_OPERATORS[type(operator)]())
        case ast.Compare(ops=operators):
            for index, operator in enumerate(operators):
                yield _replace_fields(node, ops=[*operators[:index], _OPERATORS[type(operator)](), *operators[index + 1 :]])
        case ast.BoolOp(operator, values):
            yield _replace_fields(node, op=_OPERATORS[type(operator)]())
            for dropped in values:
                yield _replace_fields(node, values=[value for value in values if value is not dropped])


def _replace_fields(node: ast.AST, **fields: Any) -> str:
    """Return the source of a changed expression, in parentheses because its precedence may have changed."""
    changed = copy(node)
    vars(changed).update(fields)
    return f"({ast.unparse(changed)})"
