"""Show names and messages on a terminal so that they cannot pass for other output."""

import json

__all__ = ["escape", "quote_name", "unquote_name"]


def escape(text: str) -> str:
    """Replace each unprintable character by its JSON escape.  That covers newlines, terminal codes and bidirectional overrides."""
    return text if text.isprintable() else "".join(one if one.isprintable() else _escape_character(one) for one in text)


def _escape_character(character: str) -> str:
    return "\\u007f" if character == "\x7f" else json.dumps(character)[1:-1]


def quote_name(name: str) -> str:
    """Return a document's name unchanged, or as a JSON string if it is unprintable or would be taken for a quoted name."""
    if name.isprintable() and unquote_name(name) == name:
        return name
    return escape(json.dumps(name, ensure_ascii=False))


def unquote_name(text: str) -> str:
    """Undo `quote_name`.  Return any other text unchanged."""
    if text.startswith('"') and "\\" in text:
        try:
            name: str = json.loads(text)
        except ValueError:
            return text
        if quote_name(name) == text:
            return name
    return text
