"""Find out from the source whether the user's code reads a class attribute.

`seed = 7` on a scenario may be a misplaced option or the user's own constant.  Only its use can distinguish the two.
"""

import ast
import inspect
import sys
from collections.abc import Collection, Iterable, Iterator
from enum import IntEnum

__all__ = ["Use", "find_use", "list_user_classes"]

_FRAMEWORKS = ("builtins", "abc", "typing", "unittest", "hypothesis", "killpoint")


class Use(IntEnum):
    """The evidence that an attribute is read, weakest first."""

    NONE = 0
    POSSIBLE = 1
    CERTAIN = 2


def list_user_classes(owner: type) -> list[type]:
    """Return a class, and those of its bases that the user has written."""
    return [owner, *(base for base in owner.__mro__[1:] if not _is_framework(base.__module__))]


def find_use(owner: type, name: str, programs: Iterable[object] = ()) -> Use:
    """Search the modules of a class, of its bases and of `programs` for a use of its attribute.  Cost: parsing those modules."""
    classes = list_user_classes(owner)
    class_names = {each.__name__ for each in classes}
    modules = {getattr(each, "__module__", None) or "builtins" for each in (*classes, *programs)}
    uses = [Use.NONE]
    for module in sorted(modules):
        if _is_framework(module):
            continue
        try:
            tree = ast.parse(inspect.getsource(sys.modules[module]))
        except KeyError, OSError, TypeError, SyntaxError:  # as in a notebook
            uses.append(Use.POSSIBLE)
        else:
            uses += _list_uses(tree, name, class_names)
    return max(uses)


def _is_framework(module: str) -> bool:
    return module.partition(".")[0] in _FRAMEWORKS


def _list_uses(tree: ast.AST, name: str, class_names: Collection[str]) -> Iterator[Use]:
    called = {node.func for node in ast.walk(tree) if isinstance(node, ast.Call)}  # such as `random.seed`
    for node in ast.walk(tree):
        match node:
            case ast.ClassDef() if node.name in class_names:
                if any(_uses_own_attribute(statement, name) for statement in node.body):
                    yield Use.CERTAIN
            case ast.Attribute(ctx=ast.Load()) if node.attr == name and node not in called:
                holder = ast.unparse(node.value).rpartition(".")[2]
                yield Use.CERTAIN if holder in class_names else Use.POSSIBLE
            case ast.Call(func=ast.Name(id="getattr"), args=[_, ast.Constant(value=wanted), *_]) if wanted == name:
                yield Use.POSSIBLE


def _uses_own_attribute(statement: ast.stmt, name: str) -> bool:
    """Return True if a statement of a class body uses the attribute.  Inside a method, the bare name is another variable."""
    body = statement.body if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef) else []
    in_method = {node for line in body for node in ast.walk(line)}
    for node in ast.walk(statement):
        match node:
            case ast.Attribute() if node.attr == name and ast.unparse(node.value) in ("self", "cls", "type(self)"):
                return True
            case ast.Name(ctx=ast.Load()) if node.id == name and node not in in_method:
                return True
    return False
