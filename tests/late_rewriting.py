"""Under `-k`, rewrite the assertions of only those modules that have a selected test.

pytest must import every test module to select by keyword, and rewriting takes over half of that time.  So the modules are imported as
they are, and the functions of the selected ones get their rewritten code afterwards.
"""

import ast
import builtins
import gc
from types import CodeType, FunctionType

import pytest
from _pytest.assertion import rewrite


@pytest.hookimpl(wrapper=True)
def pytest_collection(session):
    hook = session.config.pluginmanager.rewrite_hook
    if not session.config.option.keyword or not hasattr(hook, "fnpats"):
        return (yield)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(hook, "fnpats", [])
        result = yield
    codes = {}
    for path, module in {item.path: item.module for item in session.items if isinstance(item, pytest.Function)}.items():
        source = path.read_bytes()
        tree = ast.parse(source)
        rewrite.rewrite_asserts(tree, source, str(path), session.config)
        codes |= {_identify(code): code for code in _walk(compile(tree, str(path), "exec", dont_inherit=True))}
        vars(module).update({"@py_builtins": builtins, "@pytest_ar": rewrite})
    for function in gc.get_objects():  # decorators hide many functions from their module
        if type(function) is FunctionType and "@pytest_ar" in function.__globals__:
            function.__code__ = codes.get(_identify(function.__code__), function.__code__)
    return result


def _identify(code):
    return code.co_filename, code.co_qualname, code.co_firstlineno, code.co_freevars


def _walk(code):
    """Yield the code of all named functions.  Lambdas and comprehensions have no assertions, and several can share a line."""
    for inner in code.co_consts:
        if isinstance(inner, CodeType) and inner.co_name.isidentifier():
            yield inner
            yield from _walk(inner)
