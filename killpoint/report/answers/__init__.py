"""The answers to questions about a replay: their typed rows, and the text made from them."""
