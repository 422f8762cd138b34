//! A WireGuard mesh between the hosts of a lab.

use std::process::{Child, Command, Stdio};

use support::netns::{Lab, v4};
use support::{poll, tools};

/// Runs WireGuard in user space, with a `/run` of its own for the control socket. The arguments are the
/// host's number, and then the number and the endpoint of each peer.
const SCRIPT: &str = r#"
    set -e
    mount -t tmpfs tmpfs /run
    key() { printf '%031d.' "$1" | base64; }
    key "$1" >/run/key
    shift
    (
        # wg would take a socket that is not listening yet for a stale one, and delete it.
        while kill -0 $$ && ! ss -x state listening | grep -q wg0.sock; do sleep 0.05; done
        wg set wg0 listen-port 51820 private-key /run/key
        while [ $# -gt 0 ]; do
            wg set wg0 peer "$(key "$1" | wg pubkey)" allowed-ips "100.64.0.$1/32,192.168.1.$1/32" endpoint "$2"
            shift 2
        done
        ip link set wg0 mtu 1280 up
    ) &
    exec wireguard-go --foreground wg0
"#;

/// The interface `wg0` of one host, with the address `100.64.0.NUMBER`. Dropping it deletes the interface.
pub struct Tunnel(Child);

impl Tunnel {
    pub fn up(lab: &Lab, number: usize) -> Self {
        tools::require("wireguard-go");
        tools::require("wg");

        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", SCRIPT, "sh", &number.to_string()]);
        for peer in (1..=lab.hosts.len()).filter(|&peer| peer != number) {
            command.args([peer.to_string(), format!("{}:51820", v4(peer))]);
        }
        command.stdout(Stdio::null()).stderr(Stdio::null());

        let host = &lab.hosts[number - 1];
        let tunnel = Tunnel(host.inside(|| command.spawn().unwrap()));
        poll("the tunnel", || {
            let shown = host.inside(|| {
                Command::new("ip")
                    .args(["link", "show", "wg0", "up"])
                    .output()
            });
            (!shown.unwrap().stdout.is_empty()).then_some(())
        });
        host.ip(&format!("address add 100.64.0.{number}/24 dev wg0\n"));
        tunnel
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
