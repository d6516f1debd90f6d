"""Parts that every step of a search uses: errors, options, the comparison of failures, users' modules and worker processes."""
