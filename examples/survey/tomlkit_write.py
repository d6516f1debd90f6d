"""tomlkit: add settings to a file with `TOMLFile`, one at a time."""

from pathlib import Path

from tomlkit.toml_file import TOMLFile


def main():
    Path("app.toml").touch()
    file = TOMLFile("app.toml")
    for key in ("host", "port"):
        document = file.read()
        document[key] = "set"
        file.write(document)
        print(key)


def check(printed):
    assert not printed or set(printed) <= set(TOMLFile("app.toml").read()), "an earlier setting is gone"
