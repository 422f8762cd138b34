# The steps of .ci/run. Each builds what it needs, so that it can run alone.
#
#   lint                   format and Clippy
#   build                  the build of the README's tests
#   tools                  the installation of other programs, which begins with the run
#   workflows, licences    the GitHub workflows and the dependencies
#   tests                  the README's tests
#   selection              the stored data of all releases, power cuts, and quick tests with namespaces, clients and a browser
#   simulator              the simulator's quick tests, which use the idle time of the other steps
#
# --full adds:
#
#   docs                   rustdoc
#   programs               the last release's examples and tutorial, and the Rust items in its manual
#   contract               the agent against its OpenAPI document, and against the settings that the simulator writes
#   upgrade                the tests with the last release's binary
#   agents                 the other ignored tests on loopback, with an optimised agent
#   browser                all tests of the web page, with that agent
#   network                all tests in network namespaces, with that agent; needs root or user namespaces
#   scenarios              the simulator's slow tests
#   swarm                  the swarm's default seeds
#   features               the build with other feature sets
#   platforms              the build for macOS and Windows; needs rustup
#   packages, systemd      the packages, and their installation and upgrades in a guest; the guest needs root
#   embedding, install     the crate's use and installation outside the checkout
#   readme                 the README's commands in a fresh clone, as an ordinary user of a minimal system; needs root
#
# The usual steps compile the agent only for Clippy and for the README's commands. The cache holds only tools,
# dependencies and the last release, so rumord's own crates are compiled for each checkout.
# A run ends with each step's time, and with the command that repeats the failed ones.

usual_steps=(lint build tools workflows licences tests selection simulator)
full_steps=(
    docs programs contract upgrade agents browser network scenarios swarm features platforms packages systemd
    embedding install readme
)

# Prints why a run of all steps leaves this one out, if it does.
reason_to_omit() {
    case $1 in
    platforms) command -v rustup >/dev/null || echo "needs rustup" ;;
    systemd | readme) ((EUID == 0)) || echo "needs root" ;;
    esac
}

step_lint() {
    lint

    crates() { cargo tree --locked --all-features --edges "$1" --prefix none --format '{p} {f}' | sed 's/ (\*)$//'; }
    local of_agent of_tests
    of_agent=$(crates normal,build)
    of_tests=$(crates normal,build,dev)
    if grep -Fxv "$of_tests" <<<"$of_agent"; then
        echo "the tests build these crates again with more features; add those to _dev in Cargo.toml" >&2
        return 1
    fi
}

step_docs() {
    RUSTDOCFLAGS="-D warnings" cargo doc --locked --workspace --no-deps --all-features
}

# Installing the tools mostly waits for downloads, so it runs beside the steps that only compile.
start_tools() {
    local needed_first=()
    command -v cc >/dev/null || needed_first+=(gcc libc6-dev)
    command -v jq >/dev/null || needed_first+=(jq)
    install_packages "${needed_first[@]}"
    start_job tools .ci/install-tools $full
}

step_tools() {
    finish_job tools .ci/install-tools $full
}

step_workflows() {
    actionlint
}

step_licences() {
    .ci/install-cargo-tools cargo-deny
    cargo deny --workspace --log-level error check licenses bans sources
}

step_build() {
    cargo test --locked --all-features --no-run
}

step_programs() {
    .ci/check-programs
}

# This is the README's command, with an ordinary user's limit on open files.
step_tests() {
    ulimit -Sn 1024
    cargo test --all-features --no-fail-fast
}

step_contract() {
    build_agent
    cargo test --locked --package rumord-checkers
    # This is the only test of the simulator that needs the agent.
    cargo test --locked --package rumord-sim --profile sim --test scenarios -- \
        --ignored the_output_passes_the_config_check_of_the_agent
}

step_selection() {
    tests/run-slow --selection
}

step_upgrade() {
    tests/run-slow --upgrade
}

step_agents() {
    tests/run-slow --agents
}

step_browser() {
    tests/run-slow --browser
}

step_network() {
    tests/run-slow --network
}

# The compiler often uses only one core, and many tests wait. The simulator's tests fill those gaps from
# the idle scheduling class.
start_simulator() {
    start_job simulator chrt --idle 0 tests/run-slow --simulator
}

step_simulator() {
    finish_job simulator tests/run-slow --simulator
}

step_scenarios() {
    tests/run-slow --scenarios
}

step_swarm() {
    build_simulator
    "$target/sim/rumord-sim" swarm | grep -E 'FAILED|rumord-sim replay|runs, '
}

step_features() {
    .ci/check-features
}

step_platforms() {
    .ci/check-platforms --compile
}

# These packages hold the tested binaries. config/release/build makes those of a release.
step_packages() {
    .ci/install-tools --full
    .ci/install-cargo-tools cargo-deb
    build_agent
    build_simulator
    install "$target/sim/rumord-sim" "$target/debug"
    config/debian/build dev --fast
}

step_systemd() {
    step_packages
    .ci/check-systemd "$(ls -t "$target"/debian/rumord_*.deb | sed -n 1p)"
}

step_embedding() {
    build_agent
    .ci/check-embedding
}

step_install() {
    .ci/check-install
}

step_readme() {
    .ci/install-tools --full
    .ci/check-readme --no-fail-fast
}

build_agent() {
    cargo build --locked --all-features
}

# `cargo build` would compile it again, without the features of its dev-dependencies.
build_simulator() {
    cargo test --locked --package rumord-sim --profile sim --no-run
}
