"""The type hints of everything that `docs/api.toml` lists resolve at run time, as documentation tools and validators need."""

import inspect
import re
from pkgutil import resolve_name
from typing import get_type_hints

import pytest
from project_files import ROOT

ENTRIES = re.findall(r"^::: ([\w.]+)[()=+]*(.*(?:\n    .*)*)", (ROOT / "docs/api.toml").read_text(encoding="utf-8"), re.MULTILINE)
DEFERRED = {
    "DataFrame": "pandas:DataFrame",
}
"""The names that only type checkers import.  Add none.

They come from optional libraries.  A signature quotes them.
"""


class _AnyClass:
    def __class_getitem__(cls, _item):
        return cls


class _Networkx:
    """networkx's classes take type arguments only in its stubs."""

    DiGraph = MultiDiGraph = _AnyClass


def list_annotated():
    for path, members in ENTRIES:
        found = resolve_name(path)
        if not inspect.isclass(found):
            yield path, found
        else:
            for base in found.__mro__:
                if base.__module__.startswith("killpoint."):  # Hypothesis's own hints do not resolve
                    yield path, type(base.__name__, (), {"__module__": base.__module__, "__annotations__": inspect.get_annotations(base)})
            names = [name for name in ("__init__", "strike", "compromise", *members.split()) if hasattr(found, name)]
            for name in names:
                member = inspect.getattr_static(found, name)
                yield (
                    f"{path}.{name}",
                    getattr(member, "fget", None) or getattr(member, "__func__", None) or getattr(member, "func", member),
                )


@pytest.mark.medium
def test_the_type_hints_of_the_public_names_resolve():
    for package in ("pandas", "matplotlib"):
        pytest.importorskip(package)
    deferred = {name: resolve_name(path) for name, path in DEFERRED.items()} | {"nx": _Networkx}
    unresolved = {}
    annotated = [(path, each) for path, each in list_annotated() if inspect.isclass(each) or inspect.isfunction(each)]
    for path, each in annotated:
        try:
            get_type_hints(each, localns=deferred)
        except (NameError, TypeError) as error:
            unresolved[path] = error
    assert len(annotated) > 300
    assert unresolved == {}
