"""keyrings.alt 5.0.2: a kill during `set_password` empties the file that holds all passwords."""

from keyrings.alt.file import PlaintextKeyring


def open_keyring():
    keyring = PlaintextKeyring()
    keyring.file_path = "keyring.cfg"
    return keyring


def main():
    for user in ("ada", "grace"):
        open_keyring().set_password("mail", user, f"password of {user}")
        print(user)


def check(printed):
    for user in printed:
        assert open_keyring().get_password("mail", user) == f"password of {user}", "an earlier password is gone"
