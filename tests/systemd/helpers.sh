# Settings and functions for the scripts in this directory, which run only in the guest of
# .ci/check-systemd. The service is the member n1; n2 and n3 are plain processes.
set -Eeuo pipefail
trap 'echo "failed at ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR
trap '(($? == 0)) || journalctl --no-pager --lines 40 --unit rumord >&2' EXIT
systemctl is-system-running --wait >/dev/null || true

config=/etc/rumord/rumord.toml
drop_ins=/etc/systemd/system/rumord.service.d
peer=http://127.0.0.1:7492

step() { printf -- '-- %s (at %d s)\n' "$*" "$SECONDS"; }

fail() {
    echo "failed: $*" >&2
    exit 1
}

# Repeats a command until it succeeds.
await() {
    local deadline=$((SECONDS + 60)) output
    until output=$("$@" 2>&1); do
        ((SECONDS < deadline)) || fail "timed out waiting for: $* ($output)"
        sleep 0.2
    done
}

# prints TEXT COMMAND...: whether the command's output contains the text, whatever its exit code.
prints() {
    local output
    output=$("${@:2}" 2>&1) || true
    [[ $output == *"$1"* ]] || { echo "no \"$1\" in: $output" >&2 && false; }
}

refused() { ! "$@" &>/dev/null || fail "succeeded: $*"; }

# has URL FILTER: whether a jq filter is true for the response.
has() { [[ $(curl -fsS --max-time 10 "$1" | jq "$2") == true ]]; }

own() { rumord info --format json | jq -r "$1"; }

property() { systemctl show --value --property "$1" rumord; }

# manual HEADING LANGUAGE: prints a section's code blocks in one language from the packaged `page`.
manual() {
    zcat -f /input/next/usr/share/doc/rumord/docs/"$page".md* |
        awk -v heading="$1" -v fence="\`\`\`$2" '
        /^##+ / { sub(/^#+ /, ""); in_section = $0 == heading }
        /^```/ { in_block = in_section && $0 == fence; next }
        in_block { print; found = 1 }
        END { exit !found }'
}

# Runs the shell commands of a section.
follow() {
    local commands output
    commands=$(manual "$1" sh)
    output=$(bash -ec "$commands" 2>&1) || fail "$1: $output"
}

# Like `systemctl edit rumord`, with the text from stdin.
override() {
    mkdir -p "$drop_ins"
    cat >"$drop_ins/$1.conf"
    systemctl daemon-reload
}

install_package() {
    dpkg --force-confold --install "/input/$1.deb" &>/tmp/dpkg.log || fail "$(</tmp/dpkg.log)"
}

# Removes the Debian package, and everything that packages leave behind.
remove_all() {
    dpkg --purge rumord &>/dev/null
    refused systemctl is-active rumord
    rm -rf /etc/rumord /etc/default/rumord /var/lib/rumord "$drop_ins"
    userdel rumord
}

start_peers() {
    for n in 2 3; do
        systemd-run --quiet --collect --unit "n$n" /input/next/usr/bin/rumord agent --name "n$n" \
            --bind "192.0.2.1:748$n" --http "127.0.0.1:749$n" --join 192.0.2.1 \
            --key-file /etc/rumord/keys --voter --data-dir "$(mktemp -d)"
    done
}

# Prints the fencing token of a new grant.
lock_token() { rumord lock job --wait 60s -- printenv RUMORD_LOCK_TOKEN; }

is_discovered() { has "$peer/v1/services?service=app&passing" '.instances | length == 1'; }

is_withdrawn() { has "$peer/v1/services?service=app&passing" '.instances == []'; }

# Runs a command that restarts the service, and checks that a peer lists its instance throughout.
assert_uninterrupted() {
    local generation command
    generation=$(own .generation)
    "$@" &
    command=$!
    until ! kill -0 "$command" 2>/dev/null &&
        has "$peer/v1/members/n1" ".generation > $generation"; do
        is_discovered || fail "the instance left discovery during: $*"
    done
    wait "$command"
    rumord wait --alive 3 --timeout 60s >/dev/null
    is_discovered
    has "$peer/v1/events?kind=member-left,member-dead" '.events == []'
}
