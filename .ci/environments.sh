# The functions of .ci/run that install packages and programs.  They need $root and $scratch.
# Only Debian's packages and the installers' caches outlive the run.

# Runs `install_NAME` for each name, once per run.  A part that needs an installation in progress waits for it.
need() {
    local name
    for name in "$@"; do
        (
            flock 9
            if [ ! -e "$scratch/$name.installed" ]; then
                "install_$name" 9>&-
                touch "$scratch/$name.installed"
            fi
        ) 9>"$scratch/$name.lock"
    done
}

# Installs packages where that is possible.
debian_packages() {
    [ "$(id -u)" -eq 0 ] && command -v apt-get >/dev/null &&
        apt-get update --quiet=2 && DEBIAN_FRONTEND=noninteractive apt-get install --quiet=2 --no-install-recommends "$@"
}

# Runs a command without root's rights.  Under root, it runs as `nobody`, who gets the first argument as home folder.
as_ordinary_user() {
    if [ "$(id -u)" -ne 0 ]; then
        "${@:2}"
        return
    fi
    chown -R nobody: "$1"
    # Root's path and caches may be in folders that nobody else can enter.
    setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups \
        env -u XDG_CACHE_HOME -u TMPDIR HOME="$1" USER=nobody LOGNAME=nobody PATH=/usr/local/bin:/usr/bin:/bin PYTHONPYCACHEPREFIX="$1/compiled" "${@:2}"
}

# Creates a folder with packages of conda-forge.  Two micromambas cannot share their cache.
conda_packages() { flock "$scratch/conda.lock" micromamba create --quiet --yes --no-pyc --channel conda-forge --prefix "$@" >&2; }

install_tools() {
    if ! python3 -c 'import sys; sys.exit(not sys.version.startswith(sys.argv[1] + "."))' "$(cat "$root/.python-version")"; then
        echo "python3 is $(python3 --version): put Python $(cat "$root/.python-version") first on the path" >&2
        exit 1
    fi
    # A version manager's link may be in root's home, which the ordinary user cannot enter.
    "$(python3 -c 'import os, sys; print(os.path.realpath(sys.executable))')" -m venv "$scratch/tools"
    "$scratch/tools/bin/pip" install --quiet --no-compile uv
}

# Installs into the named environment.  The other arguments are those of `pip install`.
add_packages() { "$scratch/tools/bin/uv" pip install --quiet --python "$scratch/$1" "${@:2}"; }

# Creates an environment.  The arguments are its name, an interpreter, and those of `pip install`.
make_environment() {
    "$2" --version
    "$2" -m venv --without-pip "$scratch/$1"
    add_packages "$1" pip "${@:3}"
}

install_dev() {
    need tools
    make_environment dev "$scratch/tools/bin/python3" -e '.[dev,lab]'
    if [ -n "${NIGHTLY:-}" ]; then
        add_packages dev pymysql kazoo 'paho-mqtt>=2' 'patroni[raft,psycopg2-binary]==4.1.*'
        add_packages dev --no-deps arq==0.28.0  # it would hold redis-py back
    fi
}

# Installs old releases and pytest plugins into their own folders, where only their tests see them.
install_other_packages() {
    need dev
    add_packages dev --target "$scratch/old-packages" -r examples/bugs/requirements.txt
    add_packages dev --target "$scratch/old-packages" --no-deps -r examples/bugs/raft-requirements.txt -r examples/bugs/tuf-requirements.txt
    add_packages dev --target "$scratch/loop-plugins" --no-deps pytest-asyncio pytest-trio
    add_packages dev --target "$scratch/other-plugins/site-packages" --no-deps freezegun time-machine pytest-django pytest-cov pytest-socket pytest-timeout
}

has_servers() {
    command -v postgres || compgen -G '/usr/lib/postgresql/*/bin/postgres' || return
    PATH=$PATH:/usr/sbin type redis-server pgbouncer cc musl-gcc go
}

require_debian_packages() {
    if ! debian_packages "$@"; then
        echo "programs are missing: apt install $*" >&2
        exit 1
    fi
}

# Installs a browser, and the servers and compilers of the programs that run as hosts.
install_programs() {
    command -v chromium || debian_packages chromium || echo "Chromium cannot be installed, so tests of pages in a browser are skipped"
    has_servers || require_debian_packages postgresql redis-server pgbouncer gcc libc6-dev musl-tools golang-go
}

install_nightly_programs() {
    local version packages=(mariadb-server zookeeper mosquitto nginx-light memcached haproxy nodejs etcd-server nats-server rabbitmq-server iproute2 qemu-user)
    need programs
    dpkg --status "${packages[@]}" >/dev/null 2>&1 || require_debian_packages "${packages[@]}"
    printf go >"$scratch/go-commands"
    for version in 1.13 1.26; do
        if conda_packages "$scratch/go$version" --no-deps "go=$version"; then
            printf ':%s' "$scratch/go$version/bin/go" >>"$scratch/go-commands"
        else
            warn "Go $version is missing, so it was not tested"
        fi
    done
}

use_dev() {
    need dev
    export PATH=$scratch/dev/bin:$PATH
}

use_programs() {
    need programs
    export GOCACHE=$scratch/go-cache
    export KILLPOINT_REQUIRE_SERVERS=1  # their tests fail instead of being skipped
}

# Activates the main environment, with everything that any test needs.
use_everything() {
    use_dev
    use_programs
    need other_packages
    export KILLPOINT_REQUIRE_EXTRAS=1  # a test that lacks a package fails instead of being skipped
    export KILLPOINT_OLD_PACKAGES=$scratch/old-packages KILLPOINT_LOOP_PLUGINS=$scratch/loop-plugins
    export KILLPOINT_OTHER_PLUGINS=$scratch/other-plugins/site-packages  # in another folder, they would count as the user's code
    if [ -n "${NIGHTLY:-}" ]; then
        need nightly_programs
        KILLPOINT_GO=$(cat "$scratch/go-commands")
        export KILLPOINT_GO
    fi
}
