"""The story finds the variables of any function."""

from killpoint.explore.explain.changes.places import Layouts, Scope


def test_a_relative_import_may_have_an_empty_module_name():
    code = compile("def load():\n    from . import sibling", "module.py", "exec").co_consts[0]
    assert "" in code.co_names
    assert Scope(code, Layouts()).is_local(("sibling",))
