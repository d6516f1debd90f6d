"""Parts that the whole search uses: errors, options, the comparison of failures, users' modules and worker processes."""
