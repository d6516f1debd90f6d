"""Configure Sphinx.  Build the manual from the repository root with `sphinx-build -W -c docs . build/manual`.

The source folder is the root, so that links to the README and the notebooks work both in Markdown and in the built manual.
"""

project = "Killpoint"
extensions = ["myst_nb", "sphinx.ext.autodoc", "sphinx.ext.napoleon"]
root_doc = "docs/index"
include_patterns = ["docs/**.md", "notebooks/*.ipynb", "README.md", "ARCHITECTURE.md", "CONTRIBUTING.md"]
html_theme = "furo"
html_title = project
default_role = "code"
highlight_language = "text"
myst_heading_anchors = 3
nb_execution_mode = "off"  # `notebooks/execute.py` stores the outputs
autodoc_member_order = "bysource"
autodoc_typehints = "signature"
napoleon_numpy_docstring = False
napoleon_use_ivar = True
