//! The routines of real agents.

mod fleet;
mod host;
mod proxy;
mod recipes;
mod sampler;
mod sites;

use support::{Lines, binary, release};

use super::observer::Exception::{
    EventsOfMovedHost, IncompleteView, JointRestart, OffInMaintenance,
};
use fleet::{Fleet, routine};

const HOSTS: [&str; 3] = ["n1", "n2", "n3"];
const EPHEMERAL: [&str; 2] = ["--ephemeral", "10s"];

/// Starts three hosts. All offer `web`, and n3 has the only instance of `db`.
fn form(fleet: &mut Fleet, seeds: &[&str]) {
    fleet.set_seeds(seeds);
    fleet.start(&HOSTS);
    fleet.add("n3", "db", 5432);
    fleet.settle();
    fleet.publish("n1");
    fleet.settle();
}

/// Runs a routine on the cluster of docs/recipes/network-api.md, in which every host is a seed.
fn in_production(steps: impl FnOnce(&mut Fleet)) {
    routine(|fleet| {
        form(fleet, &HOSTS);
        steps(fleet);
    });
}

/// Like [`in_production`], while a fourth host is off and every other host owes it an event.
fn with_a_host_off(steps: impl FnOnce(&mut Fleet)) {
    in_production(|fleet| {
        fleet.start(&["spare"]);
        fleet.settle();
        fleet.switch_off("spare");
        for host in HOSTS {
            fleet.publish(host);
        }
        fleet.settle();
        steps(fleet);
    });
}

/// Like [`in_production`], while a fourth host is off during its maintenance window.
fn with_a_host_off_in_maintenance(steps: impl FnOnce(&mut Fleet)) {
    in_production(|fleet| {
        fleet.start(&["spare"]);
        fleet.settle();
        fleet.begin_maintenance("spare");
        fleet.settle();
        let _off = fleet.excuse(OffInMaintenance("spare"));
        fleet.switch_off("spare");

        // This returns once the host would be dead without its window.
        for host in HOSTS {
            fleet.command(host, "tags set spare=off");
            fleet.command(host, "wait --converged --timeout 60s");
        }
        fleet.settle();
        steps(fleet);

        fleet.start(&["spare"]);
        fleet.end_maintenance("spare");
    });
}

/// Takes `step` on one host after the other, just after that host has published an event.
fn roll(fleet: &mut Fleet, step: impl Fn(&mut Fleet, &str)) {
    for host in HOSTS {
        fleet.publish(host);
        step(fleet, host);
        fleet.settle();
    }
}

/// Starts the hosts a second apart. Each may have to wait for a later one.
fn start_in_order(fleet: &mut Fleet, [first, second, last]: [&'static str; 3]) {
    let _waiting = [first, second].map(|host| fleet.excuse(IncompleteView(host)));
    for host in [first, second] {
        fleet.start(&[host]);
        fleet.idle(1);
    }
    fleet.start(&[last]);
}

fn first_start(seeds: &[&str], order: [&'static str; 3]) {
    routine(|fleet| {
        fleet.set_seeds(seeds);
        start_in_order(fleet, order);
    });
}

#[test]
#[ignore = "slow"]
fn slow_first_start_of_three_seeds() {
    first_start(&HOSTS, HOSTS);
}

#[test]
#[ignore = "slow"]
fn slow_first_start_with_the_seed_second() {
    first_start(&["n1"], ["n2", "n1", "n3"]);
}

#[test]
#[ignore = "slow"]
fn slow_first_start_with_the_seed_last() {
    first_start(&["n1"], ["n2", "n3", "n1"]);
}

#[test]
#[ignore = "slow"]
fn slow_growth_from_one_host_to_three() {
    routine(|fleet| {
        fleet.set_seeds(&["n1"]);
        for host in HOSTS {
            fleet.start(&[host]);
            fleet.settle();
            fleet.publish(host);
            fleet.settle();
        }
    });
}

fn rolling_restart(fleet: &mut Fleet) {
    roll(fleet, Fleet::restart_in_place);
}

#[test]
#[ignore = "slow"]
fn slow_rolling_restart() {
    in_production(rolling_restart);
}

#[test]
#[ignore = "slow"]
fn slow_rolling_restart_with_a_host_off() {
    with_a_host_off(rolling_restart);
}

fn rolling_reboot(fleet: &mut Fleet) {
    roll(fleet, Fleet::reboot);
}

#[test]
#[ignore = "slow"]
fn slow_rolling_reboot() {
    in_production(rolling_reboot);
}

#[test]
#[ignore = "slow"]
fn slow_rolling_reboot_with_a_host_off() {
    with_a_host_off(rolling_reboot);
}

fn restart_of_all_agents(fleet: &mut Fleet) {
    fleet.publish("n2");
    let _late = HOSTS.map(|host| fleet.excuse(JointRestart(host)));
    fleet.restart(&HOSTS);
    fleet.settle();
}

#[test]
#[ignore = "slow"]
fn slow_restart_of_all_agents() {
    in_production(restart_of_all_agents);
}

#[test]
#[ignore = "slow"]
fn slow_restart_of_all_agents_with_a_host_off() {
    with_a_host_off(restart_of_all_agents);
}

#[test]
#[ignore = "slow"]
fn slow_restart_of_all_agents_of_which_one_is_late() {
    in_production(|fleet| {
        fleet.announce_restart(&HOSTS);
        let _late = fleet.excuse(JointRestart("n3"));
        fleet.resume(&["n1", "n2"]);
        fleet.idle(4);
        fleet.resume(&["n3"]);
        fleet.settle();
    });
}

#[test]
#[ignore = "slow"]
fn slow_stop_while_a_silent_peer_is_owed_an_event() {
    in_production(|fleet| {
        fleet.switch_off("n2");
        fleet.publish("n3");
        fleet.stop(&["n3"]);
        fleet.start(&["n2", "n3"]);
    });
}

#[test]
#[ignore = "slow"]
fn slow_restart_while_a_silent_peer_is_owed_an_event() {
    in_production(|fleet| {
        fleet.switch_off("n2");
        fleet.publish("n3");
        fleet.restart(&["n3"]);
        fleet.start(&["n2"]);
    });
}

#[test]
#[ignore = "slow, and needs the last release"]
fn slow_upgrade() {
    let previous = release::last_program();
    routine(|fleet| {
        for host in HOSTS {
            fleet.set_program(host, &previous);
        }
        form(fleet, &HOSTS);
        roll(fleet, |fleet, host| {
            fleet.set_program(host, binary::path());
            fleet.restart(&[host]);
            fleet.command(host, "wait --converged --timeout 60s");
        });
    });
}

/// Two nights. The seed starts first after one, and last after the other.
fn nights(stop_order: [&str; 3]) {
    routine(|fleet| {
        form(fleet, &["n1"]);
        for start_order in [["n1", "n2", "n3"], ["n3", "n2", "n1"]] {
            for host in stop_order {
                fleet.publish(host);
                fleet.stop(&[host]);
            }
            start_in_order(fleet, start_order);
            fleet.settle();
        }
    });
}

#[test]
#[ignore = "slow"]
fn slow_nightly_stop_with_the_seed_first() {
    nights(["n1", "n2", "n3"]);
}

#[test]
#[ignore = "slow"]
fn slow_nightly_stop_with_the_seed_last() {
    nights(["n3", "n2", "n1"]);
}

fn start_workers(fleet: &mut Fleet, workers: &[&str]) {
    for worker in workers {
        fleet.set_flags(worker, &EPHEMERAL);
    }
    fleet.start(workers);
}

fn ephemeral_workers(fleet: &mut Fleet) {
    start_workers(fleet, &["w1", "w2"]);
    fleet.settle();
    fleet.publish("w1");
    fleet.stop(&["w1"]);
    fleet.kill("w2");
    start_workers(fleet, &["w3"]);
    fleet.settle();
    fleet.switch_off("w3");
    start_workers(fleet, &["w4"]);
}

#[test]
#[ignore = "slow"]
fn slow_ephemeral_workers() {
    in_production(ephemeral_workers);
}

#[test]
#[ignore = "slow"]
fn slow_ephemeral_workers_with_a_host_off() {
    with_a_host_off(ephemeral_workers);
}

#[test]
#[ignore = "slow"]
fn slow_new_worker_after_the_seed_stopped_before_the_old_ones() {
    routine(|fleet| {
        fleet.set_seeds(&["n1"]);
        fleet.start(&["n1"]);
        start_workers(fleet, &["w1", "w2"]);
        fleet.settle();
        fleet.stop(&["n1"]);
        fleet.stop(&["w1", "w2"]);
        let alone = fleet.excuse(IncompleteView("n1"));
        fleet.start(&["n1"]);
        fleet.idle(40);
        start_workers(fleet, &["w3"]);
        drop(alone);
    });
}

#[test]
#[ignore = "slow"]
fn slow_replacement_of_a_host() {
    routine(|fleet| {
        form(fleet, &["n1"]);
        fleet.stop(&["n2"]);
        fleet.discard("n2");
        fleet.start(&["n2"]);
        fleet.settle();
        fleet.stop(&["n3"]);
        fleet.start(&["n4"]);
        fleet.command("n1", "forget n3 --wait");
    });
}

#[test]
#[ignore = "slow"]
fn slow_replacement_of_the_seed() {
    routine(|fleet| {
        form(fleet, &["n1"]);
        fleet.start(&["n4"]);
        fleet.settle();
        fleet.set_seeds(&["n4"]);
        for host in ["n2", "n3", "n4"] {
            fleet.reload(host);
        }
        fleet.stop(&["n1"]);
        fleet.command("n4", "forget n1 --wait");
        for host in ["n2", "n3", "n4"] {
            fleet.reboot(host);
            fleet.settle();
        }
    });
}

/// The host that reboots cannot tell this from a move, so the clusters stay apart.
#[test]
#[ignore = "slow"]
fn slow_replacement_of_the_seed_by_a_machine_that_never_joined() {
    routine(|fleet| {
        form(fleet, &["n1"]);
        fleet.stop(&["n1"]);
        fleet.set_seeds(&["n4"]);
        fleet.expect_in_cluster("n4", "new");
        fleet.start(&["n4"]);
        fleet.stop(&["n2"]);
        fleet.expect_in_cluster("n2", "new");
        let _moved = fleet.excuse(EventsOfMovedHost);
        fleet.start(&["n2"]);
        fleet.idle(10);
        fleet.settle();
    });
}

fn deployment(fleet: &mut Fleet) {
    roll(fleet, |fleet, host| fleet.add(host, "api", 8001));
    roll(fleet, |fleet, host| {
        fleet.add(host, "api", 8002);
        fleet.drain(host, "api", 8001);
        fleet.command(host, "wait --converged --timeout 60s");
        fleet.settle();
        fleet.remove(host, "api", 8001);
    });
}

#[test]
#[ignore = "slow"]
fn slow_deployment() {
    in_production(deployment);
}

#[test]
#[ignore = "slow"]
fn slow_deployment_with_a_host_off() {
    with_a_host_off(deployment);
}

#[test]
#[ignore = "slow"]
fn slow_deployment_and_restart_with_a_host_off_in_maintenance() {
    with_a_host_off_in_maintenance(|fleet| {
        deployment(fleet);

        // Lookups of a service without instances fail for as long as the restart awaits a member.
        roll(fleet, |fleet, host| fleet.remove(host, "api", 8002));
        restart_of_all_agents(fleet);
    });
}

fn batch_job(fleet: &mut Fleet) {
    fleet.start(&["runner"]);
    fleet.add("runner", "batch", 9000);
    fleet.add("n2", "batch", 9000);
    fleet.settle();
    fleet.remove("n2", "batch", 9000);
    fleet.publish("runner");
    fleet.stop(&["runner"]);
}

#[test]
#[ignore = "slow"]
fn slow_batch_job() {
    in_production(batch_job);
}

#[test]
#[ignore = "slow"]
fn slow_batch_job_with_a_host_off() {
    with_a_host_off(batch_job);
}

#[test]
#[ignore = "slow"]
fn slow_reload() {
    in_production(|fleet| {
        for services in [&[("web", 80), ("admin", 81)][..], &[("web", 80)]] {
            roll(fleet, |fleet, host| {
                fleet.set_services(host, services);
                fleet.reload(host);
            });
        }
    });
}

#[test]
#[ignore = "slow"]
fn slow_key_rotation() {
    in_production(|fleet| {
        fleet.publish("n2");
        fleet.rotate_key("n1");
        fleet.restart_in_place("n3");
        fleet.start(&["n4"]);
    });
}

/// Follows "Renew certificates and tokens" in docs/recipes/network-api.md. The watch keeps its connection
/// until the later restart.
#[test]
#[ignore = "slow"]
fn slow_certificate_renewal() {
    routine(|fleet| {
        for host in HOSTS {
            fleet.issue_certificate(host);
        }
        form(fleet, &HOSTS);
        let mut watch = fleet.spawn("n1", "service watch db");
        let mut lists = Lines::of(&mut watch.stdout);
        lists.wait_for("the first list", |list| list.contains("db-5432"));

        roll(fleet, |fleet, host| {
            fleet.issue_certificate(host);
            fleet.reload(host);
        });
        rolling_restart(fleet);

        fleet.add("n2", "db", 5433);
        lists.wait_for("the new instance", |list| list.contains("db-5433"));
    });
}
