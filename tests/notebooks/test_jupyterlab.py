"""The notebooks in a real JupyterLab and a real browser.  The screenshots stay in the test's temporary folder."""

import json
import shutil
from pathlib import Path

import pytest

pytest.importorskip("nbformat")

import nbformat
from lab import BROWSER, LAB, Tab, open_lab, wait_for
from matplotlib.image import imread

from killpoint.report.page import wrap_in_iframe

FOLDER = Path(__file__).resolve().parents[2] / "notebooks"
STILL = ".killpoint-still img"
FRAME = ".jp-OutputArea iframe"

EXPERIMENT = """
cluster = killpoint.Cluster(Replicated, check=False)
cluster.partition("n3")
cluster.call("write", 1)
cluster.call("read", "n3")
run = cluster.finish()
print("original:", run.comparison, "| variant:", run.what_if(without="partition").comparison)
run.explain()
"""
HISTORY = 'killpoint.draw(run.history, "register")'


def find_visible(selector: str) -> str:
    """Return a script for the first such element that takes up room in the current notebook."""
    return f"[...jupyterapp.shell.currentWidget.node.querySelectorAll('{selector}')].find((each) => each.offsetHeight > 100)"


def wait_for_diagram(tab: Tab, selector: str, theme: str, path: Path) -> None:
    """Wait until the screen shows the element with the background of `theme`, and with the red of a violation."""

    def look() -> bool:
        assert tab.list_errors() == []
        script = f"(e => (e.scrollIntoView({{block: 'center'}}), e.getBoundingClientRect().toJSON()))({find_visible(selector)})"
        box = tab.wait(script)
        screen = imread(tab.photograph(path))
        pixels = screen[max(int(box["top"]), 0) : int(box["bottom"]), int(box["left"]) : int(box["right"]), :3]
        if not pixels.size:
            return False
        red = (pixels[..., 0] - pixels[..., 1] > 0.4).sum()
        return bool(red > 200 and (pixels.mean() < 0.3 if theme == "Dark" else pixels.mean() > 0.7))

    tab.command("apputils:change-theme", theme=f"JupyterLab {theme}")
    tab.wait(f"document.body.dataset.jpThemeName == 'JupyterLab {theme}' && !document.querySelector('#jupyterlab-splash')")
    wait_for(f"a diagram in {path}", look)


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.real_time
@pytest.mark.skipif(BROWSER is None or LAB is None, reason="this needs Chromium, and JupyterLab from the extra `lab`")
def test_diagrams_are_static_until_a_cell_runs_and_follow_the_theme(tmp_path: Path) -> None:
    served = shutil.copytree(FOLDER, tmp_path / "notebooks")
    first_look = nbformat.read(FOLDER / "first_look.ipynb", as_version=4)
    sources = first_look.cells[1].source, EXPERIMENT, "run.timeline()", HISTORY
    cells = [nbformat.v4.new_code_cell(source) for source in sources]
    nbformat.write(nbformat.v4.new_notebook(cells=cells, metadata=first_look.metadata), served / "live.ipynb")

    with open_lab(served, tmp_path) as tab:
        tab.open("first_look.ipynb")
        wait_for_diagram(tab, STILL, "Light", tmp_path / "untrusted-light.png")
        assert tab.evaluate(f"document.querySelectorAll('{FRAME}').length") == 0
        wait_for_diagram(tab, STILL, "Dark", tmp_path / "untrusted-dark.png")

        tab.open("check_a_history.ipynb")
        wait_for_diagram(tab, STILL, "Dark", tmp_path / "untrusted-history.png")

        tab.open("live.ipynb")
        tab.wait("jupyterapp.shell.currentWidget.sessionContext.session.kernel.connectionStatus == 'connected'")
        tab.command("notebook:run-all-cells")
        tab.wait(f"!!document.querySelector('{FRAME}, [data-mime-type=\"application/vnd.jupyter.error\"], .jp-OutputArea .ansi-red-fg')")
        text = tab.evaluate("jupyterapp.shell.currentWidget.node.textContent")
        assert "original: fails | variant: passes now" in text
        assert "In[1]:22 replica" in text
        assert ".py" not in text
        wait_for_diagram(tab, FRAME, "Dark", tmp_path / "trusted-dark.png")
        wait_for_diagram(tab, FRAME, "Light", tmp_path / "trusted-light.png")
        assert tab.evaluate(f"document.querySelector('{STILL}').offsetHeight") == 0
        tab.wait(f"document.querySelectorAll('{FRAME}').length == 2")
        tab.evaluate(f"document.querySelectorAll('{FRAME}')[1].scrollIntoView()")
        tab.photograph(tmp_path / "trusted-history.png")

        broken = wrap_in_iframe("<script>planted()</script>", 10)
        tab.evaluate(f"document.body.insertAdjacentHTML('beforeend', {json.dumps(broken)})")
        errors = wait_for("the planted error", tab.list_errors)
        assert [error.splitlines()[0] for error in errors] == ["ReferenceError: planted is not defined"]
