"""python-dotenv: add variables to a file, one at a time."""

from dotenv import dotenv_values, set_key


def main():
    for key in ("HOST", "PORT"):
        set_key(".env", key, "set")
        print(key)


def check(printed):
    assert set(printed) <= set(dotenv_values(".env")), "an earlier variable is gone"
