"""Read from typeshed, which comes with mypy, the names that a standard module has on each platform."""

import ast
import sys
from importlib.resources import files
from types import SimpleNamespace


def list_missing_names(module, platform):
    """Return the public names that `module` has on Linux and lacks on `platform`, for the running version of Python."""
    stubs = files("mypy") / "typeshed" / "stdlib"
    stub = stubs / module / "__init__.pyi" if (stubs / module).is_dir() else stubs / f"{module}.pyi"
    statements = ast.parse(stub.read_text(encoding="utf-8")).body
    missing = set(_find_names(statements, "linux")) - set(_find_names(statements, platform))
    return sorted(name for name in missing if not name.startswith("_"))


def _find_names(statements, platform):
    for statement in statements:
        match statement:
            case ast.If(test, body, orelse):
                yield from _find_names(body if _holds(test, platform) else orelse, platform)
            case ast.FunctionDef(name) | ast.ClassDef(name) | ast.AnnAssign(ast.Name(name)) | ast.Assign([ast.Name(name)]):
                yield name
            case ast.ImportFrom(names=aliases):
                yield from (alias.asname for alias in aliases if alias.asname)  # a stub exports only `import x as x`


def _holds(condition, platform):
    system = SimpleNamespace(platform=platform, version_info=sys.version_info)
    return eval(ast.unparse(condition), {"__builtins__": {}, "sys": system})
