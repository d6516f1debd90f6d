"""Configure Sphinx.  Build the manual from the repository root with `sphinx-build -W -c docs . build/manual`.

The source folder is the root, so that links to the README and the notebooks work both in Markdown and in the built manual.
"""

from killpoint import __version__

project = "Killpoint"
release = __version__
extensions = ["myst_nb"]
root_doc = "docs/index"
include_patterns = ["docs/**.md", "notebooks/*.ipynb", "README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md"]
html_theme = "furo"
html_title = f"{project} {release}"
html_show_copyright = False
html_static_path = ["_static"]
html_css_files = ["manual.css"]
highlight_language = "text"
myst_heading_anchors = 4
nb_execution_mode = "off"  # `notebooks/execute.py` stores the outputs
