# Settings and functions for the scripts in this directory. Changes to the repository's root.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

cache=$(realpath -m "${RUMORD_CI_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/rumord-ci}")
export PATH="$cache/bin:$PATH:/usr/sbin:/sbin"
export CARGO_TERM_COLOR=never
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")

# The release that the compatibility promises refer to.
last_version=0.10
last_commit=121b4434

export RUMORD_CI_STARTED=${RUMORD_CI_STARTED:-$EPOCHSECONDS}
step() { printf '\n== %s (at %d s)\n' "$*" $((EPOCHSECONDS - RUMORD_CI_STARTED)); }

lint() {
    step "format"
    cargo fmt --all --check
    rustfmt --edition 2024 --check fuzz/fuzz_targets/*.rs
    step "clippy"
    # The workspace's features make Cargo compile SQLite once more, and Clippy never runs it.
    cargo clippy --locked --workspace --all-targets --test browser --test netns --all-features \
        --config profile.dev.package.libsqlite3-sys.opt-level=0 -- -D warnings
}

# Installs system packages, which works only as root on Debian or Ubuntu.
install_packages() {
    (($#)) || return 0
    if [[ $(id -u) -ne 0 ]] || ! command -v apt-get >/dev/null; then
        echo "install these packages first: $*" >&2
        exit 1
    fi
    # The tests start these programs themselves, so their services must not start.
    (
        policy=/usr/sbin/policy-rc.d
        if [[ ! -e $policy ]]; then
            trap 'rm -f "$policy"' EXIT
            printf '#!/bin/sh\nexit 101\n' >"$policy"
            chmod +x "$policy"
        fi
        apt-get update -qq
        DEBIAN_FRONTEND=noninteractive \
            apt-get install -qq -y --no-install-recommends "$@"
    )
}

# Removes the builds of the workspace's own crates, and passes its arguments to `cargo clean`. Cargo
# compares only timestamps, so it could take the build of another commit as up to date.
clean_workspace() {
    cargo metadata --no-deps --format-version 1 | jq -r '"--package=" + .packages[].name' |
        xargs cargo clean --locked --quiet "$@"
}

# Selects a target directory in the cache, which keeps the dependency builds for other clones. It
# starts empty after a change of the toolchain, or when outdated builds have made it too large.
use_cached_target() {
    local gib_max=12
    target=$cache/target/$(rustc --version --verbose | cksum | cut -d' ' -f1)
    export CARGO_TARGET_DIR=$target
    if [[ ! -d $target ]] || (($(du -s --block-size=1G "$target" | cut -f1) > gib_max)); then
        rm -rf "$cache/target"
    elif [[ $(cat "$cache/checkout" 2>/dev/null) != "$PWD" ]]; then
        clean_workspace
        clean_workspace --profile sim
    fi
    echo "$PWD" >"$cache/checkout"
}

# Sets last_program to the last release's binary, which it builds unless it is given, and exports it for the tests.
use_last_release() {
    local variable=RUMORD_RELEASE_${last_version/./_}_BIN
    last_program=${!variable:-$(.ci/build-release)}
    export "$variable=$last_program"
}

# Runs a command that compiles another copy of rumord, reusing this checkout's dependency builds.
# The wrapper is part of the hash of the copy's artifacts, so Cargo cannot mistake them for the checkout's.
sharing_dependencies() {
    CARGO_TARGET_DIR=$target CARGO_INCREMENTAL=0 RUSTC_WORKSPACE_WRAPPER=env "$@"
}

# Extracts the last release to $cache/COMMIT/source. It gets today's profiles, so that dependency builds
# match, and new timestamps, so that Cargo never takes another copy's artifacts as up to date.
extract_release() {
    local source=$cache/$last_commit/source
    mkdir -p "$source"
    git archive "$last_commit" | tar -xm -C "$source"
    sed -i '/^\[profile\./,$d' "$source/Cargo.toml"
    sed -n '/^\[profile\./,$p' Cargo.toml >>"$source/Cargo.toml"
}
