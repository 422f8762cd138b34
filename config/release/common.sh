# Settings and functions for the scripts in this directory. Changes to the repository's root.
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/common.sh"

architectures=(x86_64 aarch64)
targets=("${architectures[@]/%/-unknown-linux-gnu}")
dist=$target/dist
builds=$target/portable
idle_functions=config/release/idle-functions
# The binaries are linked against this glibc. The Debian variant `portable` depends on it.
glibc=2.17
export RUSTUP_TOOLCHAIN=1.100.1
gcc=14.3.0
toolchain=$cache/release-gcc-$gcc-glibc-$glibc
# The packaging tools use this instead of the current time.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

# need PROGRAM:PACKAGE...: exits unless all the programs are installed.
need() {
    local tool
    for tool in "$@"; do
        command -v "${tool%:*}" >/dev/null && continue
        echo "${tool%:*} is missing: install the package ${tool#*:}" >&2
        exit 1
    done
}

# unstripped TARGET PROGRAM: prints the path of a binary with symbols.
unstripped() { echo "$builds/$1/$1/release/$2"; }

# Filters symbols into names that other builds share. Those differ in the hashes of crates (Cs), and therefore in
# references to earlier positions (B). The end of a long name only lists type arguments.
stable_names() {
    sed -E '/^_R/ { s/Cs[0-9a-zA-Z]{8,11}_/C*/g; s/B[0-9a-zA-Z]{0,2}_/B*/g; s/\..*/*/ }; s/^(.{160}).+/\1*/'
}

# Makes the directory `work`. At exit, it is removed and all agents are stopped.
start_work() {
    work=$(mktemp -d)
    trap 'for signal in TERM CONT; do kill -s "$signal" $(jobs -p) 2>/dev/null || true; done
          wait; rm -rf "$work"' EXIT
}

# start_agent NAME FLAG...: runs the command in `rumord` as an agent on loopback, and sets `gossip`
# and RUMORD_HTTP to its addresses.
start_agent() {
    local http
    mkfifo "$work/$1.out"
    RUMORD_DEFAULT_DATA_DIR=off "${rumord[@]}" agent --name "$1" --bind 127.0.0.1:0 --http 127.0.0.1:0 "${@:2}" \
        >"$work/$1.out" 2>"$work/$1.log" &
    read -r -t 60 _ _ gossip http _ <"$work/$1.out" || { cat "$work/$1.log" >&2 && exit 1; }
    gossip=${gossip#gossip=}
    export RUMORD_HTTP=${http#http=}
}

install_toolchain() {
    need rustup:rustup micromamba:micromamba
    rustup --quiet toolchain list | grep -q "^$RUSTUP_TOOLCHAIN-" ||
        rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
    rustup --quiet target add "${targets[@]}"

    [[ ! -e $toolchain/complete ]] || return 0
    rm -rf "$toolchain"
    micromamba create --quiet --yes --prefix "$toolchain" --override-channels -c conda-forge \
        gcc_impl_linux-{64,aarch64}"=$gcc" sysroot_linux-{64,aarch64}"=$glibc"
    # These compilers would make programs search the toolchain's directory for libraries.
    sed -i 's/%{!static:-rpath [^}]*}//' "$toolchain"/lib/gcc/*/"$gcc"/specs
    touch "$toolchain/complete"
}
