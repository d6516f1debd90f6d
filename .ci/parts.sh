# The parts of .ci/run.  `check PART` runs one.

# Each of these folders of tests/ has its own pytest process, and `tests-other` has the rest.  A hyphen stands for a slash.
# The simulator searches the loaded modules and objects, so one process with all tests would be slower.
test_folders=(sim-servers explore sim model project cli testing sim-processes pytest_plugin report properties)

# Two workers take these parts in order.  The tests come after `readme`, whose tests they leave out, and the long ones come first.
one_core_parts=(readme static notebooks search distribution manual ${NIGHTLY:+lowest mistakes} tests-other "${test_folders[@]/#/tests-}")
# These parts run first and alone, because a busy core makes their tests late.
two_core_parts=(real-time)

usual='not nightly'
if [ -n "${NIGHTLY:-}" ]; then
    usual='slow or not slow'
    one_core_parts+=(sanitizers arm trio)
fi
parts=("${one_core_parts[@]}" "${two_core_parts[@]}")

# Prints the group of a part.  The GitHub workflow has one job for each group.  A nightly part is long enough for its own job.
find_group() {
    if [ -n "${NIGHTLY:-}" ]; then
        echo "$1"
        return
    fi
    case $1 in
        readme | distribution | manual | notebooks | static) echo product ;;
        tests-sim | tests-sim-* | tests-model | real-time) echo simulator ;;
        tests-explore | tests-testing | tests-pytest_plugin | search) echo exploration ;;
        *) echo rest ;;
    esac
}
mapfile -t groups < <(for part in "${parts[@]}"; do find_group "$part"; done | sort --unique)

# The extras that the simulator's tests need.  They skip the third-party servers that are not installed.
sim_extras=test,sqlite,statehouse,shardex

is_among() {
    local each
    for each in "${@:2}"; do
        [ "$each" != "$1" ] || return 0
    done
    return 1
}

check() {
    case $1 in
        tests-*) check_tests "${1#*-}" ;;
        *) "check_${1//-/_}" ;;
    esac
}

# Runs a command and demands an exit code.
expect() {
    local wanted=$1 got=0
    shift
    "$@" || got=$?
    if [ "$got" -ne "$wanted" ]; then
        printf 'exit code %d instead of %d from: %s\n' "$got" "$wanted" "$*" >&2
        exit 1
    fi
}

# Runs a pytest command without the tests that the part has passed, and adds the others to its $record.
resumed() {
    local status=0 failures
    touch "$record"
    failures=$(count_failures)
    recorded "$@" --record="$record" --passed-in="$record" || status=$?
    if [ "$status" -eq 1 ] && [ "$(count_failures)" -eq "$failures" ]; then
        rm "$record"  # the session itself has failed, and any of its tests may be the cause
    fi
    return "$status"
}

count_failures() { grep --count '"result": "failed' "$record" || true; }

# Copies the files of the checkout to a new folder.
copy_checkout() {
    mkdir "$1"
    git ls-files -z --cached --others --exclude-standard | tar --null --files-from=- --ignore-failed-read --create | tar --extract -C "$1"
}

# Runs the README's commands in a copy of the checkout, because they create `.venv` and save a failure.
# The quick tests run as an ordinary user, because root passes every check of permissions.
check_readme() {
    local commands home=$scratch/home
    need tools
    mapfile -t commands < <(grep '^python3 -m venv' README.md)
    [ "${#commands[@]}" -eq 2 ]
    umask 022
    mkdir "$home"
    copy_checkout "$home/clone"
    cd "$home/clone"
    export PATH=$scratch/tools/bin:$PATH PIP_COMPILE=0
    printf '$ %s\n' "${commands[0]}"
    expect 1 bash -c "${commands[0]}" | tee "$scratch/example.log"
    grep -q '^Linearizable(Register) fails' "$scratch/example.log"
    PATH=$PWD/.venv/bin:$PATH recorded pytest -k invariants --record="$scratch/readme.jsonl" | tee "$scratch/invariants.log"
    expect 1 grep '^warning \[' "$scratch/invariants.log"
    grep -q '^statehouse was skipped, because it needs the extra' "$scratch/invariants.log"
    printf '$ %s\n' "${commands[1]}"
    bash -c "${commands[1]% && *}"
    as_ordinary_user "$home" bash -c ". .venv/bin/activate && ${commands[1]##* && } --junitxml='$home/outcomes' --record='$home/record'"
    cp "$home/outcomes" "$scratch/outcomes-readme"
    cat "$home/record" >>"$scratch/readme.jsonl"
    cp "$scratch/readme.jsonl" "$record"
    mv "$scratch/readme.jsonl" "$scratch/passed-in-readme.jsonl"  # other parts must not read half a line
}

check_static() {
    use_dev
    ruff check --no-cache .
    ruff format --no-cache --check .
    mypy --cache-dir "$scratch/mypy" -p killpoint -m _killpoint_pytest
    python .ci/check_types.py --cache-dir "$scratch/mypy"
    echo "For macOS:"
    mypy --cache-dir "$scratch/mypy-macos" --config-file .ci/mypy-macos.ini --platform darwin
}

# Runs the tests of one folder in the main environment.
check_tests() {
    local options=("tests/${1//-//}")
    use_everything
    if [ "$1" = sim ]; then
        options+=(--ignore=tests/sim/{processes,servers})
    fi
    if [ "$1" = other ]; then
        options=(tests "${test_folders[@]/#/--ignore=tests/}")
    fi
    resumed pytest -q --durations=5 -m "($usual) and not real_time" --passed-in="$scratch/passed-in-readme.jsonl" "${options[@]}"
}

check_real_time() {
    local paths
    use_everything
    # Collecting all tests would take a third of this part's time.
    mapfile -t paths < <(grep -rl --include='test_*.py' real_time tests | sort)
    real_time_tests "$usual" --record="$record" --passed-in="$record" "${paths[@]}"
}

# Runs the tests that depend on trio, Hypothesis, pytest or cryptography, with the lowest allowed dependencies.
check_lowest() {
    local pytest=$scratch/lowest/bin/pytest
    need tools
    python3 .ci/lowest.py "$sim_extras" >"$scratch/lowest.txt"
    make_environment lowest "$scratch/tools/bin/python3" -e ".[$sim_extras]" trustme --constraint "$scratch/lowest.txt"
    resumed "$pytest" -q -m 'not slow' tests/sim --ignore=tests/sim/{processes,servers}
    # A test of the simulator leaves a real thread behind, with which a search would refuse its workers.
    resumed "$pytest" -q -m '(medium and not nightly) or not slow' tests/testing tests/pytest_plugin
    # The fingerprints of Statehouse differ with its own oldest dependencies.
    resumed "$pytest" -q tests/fingerprints tests/testing/test_hypothesis_adapter.py tests/explore/test_request_hooks.py -k 'not statehouse'
}

# Runs trio's own tests in hosts.
check_trio() {
    need tools
    make_environment trio "$scratch/tools/bin/python3" -e '.[quick]'
    recorded "$scratch/trio/bin/pytest" -q -rP tests/sim/trio_engine/test_trio_suite.py
}

# Fails if the search needs clearly more simulated work to find a sample of planted bugs.
check_search() {
    use_dev
    python -m benchmarks.search.work --against benchmarks/search/results/reference.json protocols production bundled/{civictrust,shardex,statehouse}
}

# Makes each listed mistake in the code that decides a result, and demands that a test fails.
check_mistakes() {
    use_everything
    python -m benchmarks.suite.mistakes
}

# Compiles the preloaded library with warnings as errors, and runs it under the sanitizers.
check_sanitizers() {
    use_everything
    KILLPOINT_CFLAGS='-Wall -Wextra -Werror -fsanitize=undefined,bounds-strict -fsanitize-undefined-trap-on-error -fstack-protector-all' \
        resumed pytest -q -m 'not real_time' tests/sim/processes/test_process_{trees,sockets,files,guards,descriptors,ipc}.py \
        tests/sim/processes/test_{go_programs,trapped_calls}.py tests/sim/conformance/test_process_conformance.py tests/sim/servers/test_redis_host.py
}

# Uses a wheel in another environment, from an empty folder.
check_distribution() {
    local killpoint=$scratch/user/bin/killpoint
    use_dev
    python -m build --outdir "$scratch/dist" .
    make_environment user "$scratch/tools/bin/python3" "$scratch"/dist/*.whl
    mkdir "$scratch/empty"
    cd "$scratch/empty"
    "$killpoint" scenarios
    "$killpoint" mutants civictrust
    expect 0 "$killpoint" explore civictrust --examples 20
    expect 1 "$killpoint" explore civictrust --mutant ack-before-fsync --examples 1000
    expect 1 "$killpoint" replay .killpoint/civictrust-ack-before-fsync-*.json --html run.html
    test -s run.html
    expect 0 "$killpoint" determinism civictrust --seeds 5
}

check_manual() {
    use_dev
    sphinx-build --quiet -W -c docs . "$scratch/manual/html"
}

check_notebooks() {
    local names=()
    use_dev
    if [ -z "${NIGHTLY:-}" ]; then  # the 400 runs of this notebook take longer than all others together
        mapfile -t names < <(find notebooks -maxdepth 1 -name '*.ipynb' ! -name analyse_runs.ipynb -printf '%f\n')
    fi
    python notebooks/execute.py "$scratch/notebooks" "${names[@]}"
}

# Replays the failure of the README on an emulated ARM64 processor.
check_arm() {
    use_dev
    need nightly_programs
    if command -v micromamba; then
        .ci/arm-digest
    else
        warn "micromamba is missing, so ARM64 was not tested"
    fi
}
