"""Shared code for the HTML pages.  Each page is one file that needs no network, and can be embedded in a notebook.

Data from a run never becomes markup.  Strings are escaped, embedded JSON contains no `<`, and scripts insert only text nodes.
"""

from collections.abc import Sequence
from functools import cache
from html import escape
from importlib.resources import files
from re import sub

import msgspec
lazy import jinja2
lazy from jinja2 import Environment

from ..properties._secrets.masking import mask, mask_document
from .formatting import clean, short
from .json_text import encode_json

__all__ = ["asset", "document", "escape_html", "render_template", "wrap_in_iframe"]

_LESS = "\\u003c"


def asset(name: str) -> str:
    """Return a file from `assets/` without indentation and `//` comment lines, which makes it about a fifth smaller."""
    return sub(r"(?m)^ *(//.*\n)?", "", files(__package__).joinpath("assets", name).read_text(encoding="utf-8"))


def render_template(name: str, **context: object) -> str:
    """Render a file from `templates/`.  Every inserted value is escaped, and an undefined name raises an error."""
    return _environment().get_template(name).render(context)


@cache
def _environment() -> Environment:
    environment = jinja2.Environment(
        loader=jinja2.FunctionLoader(lambda name: files(__package__).joinpath("templates", name).read_text(encoding="utf-8")),
        autoescape=True,
        finalize=lambda value: mask(value) if type(value) is str else value,  # markup is a subclass
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    environment.filters.update(clean=clean, short=short, thousands="{:,.0f}".format)
    environment.globals.update(asset=asset)
    return environment


def escape_html(text: str) -> str:
    """Mask the secrets in a string, and escape it for use in an HTML element or attribute."""
    return escape(mask(text), quote=True)


def document(title: str, style: str, body: str, data: msgspec.Struct, scripts: Sequence[str]) -> str:
    """Return a complete page: the common style sheet and `style`, the HTML `body`, `data` as JSON, and the `scripts` that draw it."""
    table = encode_json(mask_document(msgspec.to_builtins(data))).decode("utf-8").replace("<", _LESS)
    return "".join(
        (
            '<!doctype html><html lang="en"><head><meta charset="utf-8">',
            '<meta name="viewport" content="width=device-width, initial-scale=1">',
            f"<title>{escape_html(title)}</title><style>{asset('page.css')}{asset(style)}</style></head><body>",
            body,
            f'<script type="application/json" class="data">{table}</script>',
            f"<script>{''.join(map(asset, scripts))}</script></body></html>\n",
        )
    )


def wrap_in_iframe(page: str, height: int) -> str:
    """Wrap a page in a sandboxed iframe of `height` pixels, so that one notebook can show many pages."""
    page = page.replace("&", "&amp;").replace('"', "&quot;")
    style = f"width:100%;height:{height}px;border:1px solid #8886;border-radius:6px"
    return f'<iframe sandbox="allow-scripts" style="{style}" srcdoc="{page}"></iframe>'
