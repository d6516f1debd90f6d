"""The generated reference pages are current, and the API pages show the docstrings of the listed names and nothing else."""

import doctest
import re
from importlib import import_module
from pkgutil import resolve_name

import pytest
from project_files import ROOT, named


@pytest.fixture(scope="module")
def generate():
    pytest.importorskip("griffe")
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(ROOT / "docs")
        module = import_module("generate")
    yield module
    import_module("api_source").read_module.cache_clear()


@pytest.fixture
def convert(generate):
    import griffe

    return lambda text: list(import_module("api_docstrings").format_docstring(griffe.Docstring(text, parent=griffe.Function("f"))))


@pytest.mark.smoke
def test_the_pages_are_current(generate):
    pages = generate.generate_pages()
    assert [named(path) for path, text in pages.items() if path.read_text(encoding="utf-8") != text] == [], "run docs/generate.py"
    assert set((ROOT / "docs/reference/api").iterdir()) <= set(pages)


def test_the_examples_work_with_only_the_documented_names():
    pytest.importorskip("matplotlib")
    text = "\n".join(path.read_text(encoding="utf-8") for path in sorted((ROOT / "docs/reference/api").iterdir()))
    paths = re.findall(r'^<a id="([\w.]+)"></a>\n\n### ', text, re.MULTILINE)
    # Two modules have a `Call`, and the examples mean this one.
    names = {path.rpartition(".")[2]: resolve_name(path) for path in (*paths, "killpoint.properties.Call")}
    examples = "\n".join(re.findall(r"^```pycon\n(.*?)^```$", text, re.MULTILINE | re.DOTALL))
    results = doctest.DocTestRunner().run(doctest.DocTestParser().get_doctest(examples, names, "api", None, 0))
    assert results.attempted > 20
    assert results.failed == 0


def test_only_the_listed_members_are_shown(generate):
    page = generate.fill_outline("::: killpoint.Cluster() kill\n    now\n")
    assert re.findall(r'id="killpoint\.(.*?)"', page) == ["Cluster", "Cluster.now", "Cluster.kill"]
    assert "def kill(self, host: str, *, at: str | None = None) -> None" in page
    assert "seed" not in page


def test_a_member_that_is_set_apart_appears_once_under_advanced(generate):
    page = generate.fill_outline("::: killpoint.Scenario\n\n## Advanced\n\n## The rest\n\n::: killpoint.Scenario+ calm notice\n")
    basic, advanced = page.split("## Advanced")
    assert "`hosts` (" in basic
    assert "`calm` (" not in basic
    assert "`hosts` (" not in advanced
    assert re.findall(r'id="killpoint\.(.*?)"', advanced) == ["Scenario.calm", "Scenario.notice"]
    assert "[The rest](#the-rest)" in advanced


def test_the_outline_places_every_setting_of_a_scenario(generate):
    listed = [name for mark in (None, "+") for name in generate.list_members(generate.OUTLINE["scenarios"], "killpoint.Scenario", mark)]
    assert set(generate.read_attributes("killpoint.Scenario", generate.Scenario, [])) <= set(listed)


def test_a_signature_has_inherited_fields_and_the_values_of_constants(generate):
    page = generate.fill_outline("::: killpoint.faults.PowerLoss\n::: killpoint.explore.states.visit\n")
    assert 'PowerLoss(target: str, keep: str = "none", *, duration: float = 0.0)' in page
    assert "most: int = 1000000," in page


@pytest.mark.parametrize("member", ["misspelled", "bundle"])
def test_a_member_that_is_missing_or_from_another_package_is_an_error(generate, member):
    with pytest.raises(ValueError, match=rf"lists killpoint\.ClusterMachine\.{member}, which is missing"):
        generate.fill_outline(f"::: killpoint.ClusterMachine() {member}\n")


def test_text_stays_text_and_code_is_fenced(convert):
    blocks = convert("Use <b> and `a < *b`::\n\n    x = 1\n\n    y = 2\n\nReturns:\n    A pair: first and last.")
    assert blocks == ["Use \\<b> and `a < *b`:", "```python\nx = 1\n\ny = 2\n```", "**Returns**", "A pair: first and last."]


def test_a_section_that_would_be_lost_is_an_error(convert):
    with pytest.raises(ValueError, match="cannot show a section of receives"):
        convert("Add.\n\nReceives:\n    A number.")
