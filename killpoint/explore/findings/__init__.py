"""Turn a failing run into a saved counterexample, and replay the saved ones before the next search."""
