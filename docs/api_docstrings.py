"""Convert Google-style docstrings to Markdown.  The functions yield blocks, which the caller separates with blank lines."""

import re
import textwrap
from collections.abc import Collection, Iterable, Iterator

import griffe


def parse_sections(docstring: griffe.Docstring) -> list[griffe.DocstringSection]:
    """Split a docstring into its text and its sections, such as `Args`."""
    return griffe.parse_google(docstring, warnings=False, returns_multiple_items=False, returns_named_value=False)


def format_code(code: str, language: str) -> str:
    """Return a fenced block."""
    return f"```{language}\n{code}\n```"


def escape(text: str) -> str:
    """Escape the characters outside code spans that Markdown would take for a tag or for emphasis."""
    return re.sub(r"(`[^`]*`)|([<*])", lambda match: match[1] or f"\\{match[2]}", text)


def format_paragraph(text: str) -> str:
    """Return a paragraph as Markdown, in which the path of a page of the manual is a link."""
    text = re.sub(r"::$", ":", escape(text)).replace(".  ", ". ")
    return re.sub(r"(?<!`)docs/([\w/-]+\.md)", r"[\1](../../\1)", text)


def format_text(text: str) -> Iterator[str]:
    """Yield the paragraphs of a text, and fence its doctests and indented blocks.  A block after `::` is Python."""
    language = "text"
    for match in re.finditer(r"(?m)^ {4}.*(?:\n+ {4}.*)*|^.+(?:\n.+)*", text):
        block = textwrap.dedent(match[0])
        if block.startswith(">>>"):
            yield format_code(block, "pycon")
        elif match[0].startswith("    "):
            yield format_code(block, language)
        else:
            language = "python" if block.endswith("::") else "text"
            yield format_paragraph(block)


def format_list(title: str, items: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield a title and a list of terms with their descriptions, or nothing if there are no items."""
    lines = []
    for term, description in items:
        text = textwrap.indent("\n\n".join(format_text(description)), "  ").lstrip()
        lines.append(f"- {term}: {text}" if text else f"- {term}")
    if lines:
        yield from (f"**{title}**", "\n".join(lines))


def format_docstring(docstring: griffe.Docstring, skip: Collection[str] = ()) -> Iterator[str]:
    """Yield a docstring, without the kinds of section in `skip`.

    Raises:
        ValueError: The docstring has a kind of section that would be lost.
    """
    for section in parse_sections(docstring):
        if section.kind.value in skip:
            continue
        title = section.kind.value.title()
        match section.kind.value:
            case "text":
                yield from format_text(section.value)
            case "parameters":
                yield from format_list("Arguments", ((f"`{item.name}`", item.description) for item in section.value))
            case "raises" | "warns":
                yield from format_list(title, ((f"`{item.annotation}`", item.description) for item in section.value))
            case "returns" | "yields":
                yield f"**{title}**"
                yield from format_text(read_section(docstring, title))
            case "admonition":
                yield f"**{section.title}**"
                yield from format_text(section.value.description)
            case kind:
                raise ValueError(f"{docstring.parent.path}: the API pages cannot show a section of {kind}; write it as text")


def read_section(docstring: griffe.Docstring, title: str) -> str:
    """Return the whole text of a section.  In `Returns`, griffe takes everything before the first colon for a type."""
    return textwrap.dedent(re.search(rf"(?m)^{title}:((?:\n+ .*)+)", docstring.value)[1])


def list_attributes(docstring: griffe.Docstring | None) -> dict[str, str]:
    """Return the descriptions in the `Attributes` section, by name."""
    sections = parse_sections(docstring) if docstring else []
    return {item.name: item.description for section in sections if section.kind.value == "attributes" for item in section.value}
