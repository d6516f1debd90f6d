"""The HTML pages of a run (`spacetime.py`) and of a history (`history.py`), with their data and layout."""
