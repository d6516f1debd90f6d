"""What a world does to the interpreter and to its hosts: patching, capturing output, ordering tasks, and teardown."""
