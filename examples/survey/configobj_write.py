"""ConfigObj: add settings to a file, one at a time."""

from configobj import ConfigObj


def main():
    for key in ("host", "port"):
        config = ConfigObj("app.ini")
        config[key] = "set"
        config.write()
        print(key)


def check(printed):
    assert set(printed) <= set(ConfigObj("app.ini")), "an earlier setting is gone"
