"""The result of a drill (`result.py`), rendered as text, as an HTML page and as a Chaos Toolkit journal."""
