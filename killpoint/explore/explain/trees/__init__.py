"""Select the request trees of a failure from the table of its events (`choice.py`), and format them (`rows.py`)."""
