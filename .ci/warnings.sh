# The functions of .ci/run that collect its final warnings.  They need $root, the checkout, and $scratch, a temporary folder.

# Prints a warning now, and again at the end.
warn() { printf 'WARNING: %s\n' "$1" | tee -a "$scratch/warnings" >&2; }

# Runs a pytest command, and keeps the outcome of each test.
recorded() { "$@" --junitxml="$(mktemp "$scratch/outcomes-XXXXXX")"; }

# Runs the tests marked `real_time` that match a marker expression, in the paths that follow it.
# They can be late on a busy machine, so failures get one more try, alone.
real_time_tests() {
    local options=(-m "real_time and ($1)" -o "cache_dir=$scratch/real-time-cache" "${@:2}") status=0
    recorded pytest -n 2 "${options[@]}" || status=$?
    if [ "$status" -ne 1 ]; then  # after an interruption or an internal error, some tests have not run at all
        return "$status"
    fi
    printf '\nRetrying the failed tests:\n'
    recorded pytest "${options[@]}" --last-failed --last-failed-no-failures none
}

# Prints all warnings, including those about retried and skipped tests.
print_warnings() {
    find "$scratch" -maxdepth 1 -name 'outcomes-*' -exec python3 "$root/.ci/outcomes.py" {} + >>"$scratch/warnings"
    cat "$scratch/warnings" >&2
}
