//! The list of all tests.

mod addresses;
mod capture;
pub mod chaos;
mod claims;
pub mod cluster;
pub mod containers;
mod corruption;
mod cuts;
mod defaults;
pub mod docker_host;
mod doctor;
#[cfg(all(feature = "follower", feature = "tower"))]
mod doubt;
mod exits;
#[cfg(feature = "locks")]
mod failover;
mod fault_injection;
mod greeter;
mod imported_host;
mod layouts;
pub mod link_marks;
#[cfg(feature = "locks")]
mod locks;
mod losses;
pub mod name_server;
mod names;
mod networks;
mod problems;
pub mod proxy;
pub mod reachability;
mod restarts;
pub mod runner;
mod scenario_files;
mod sites;
mod stalls;
mod start_order;
mod switching;
pub mod wireguard;

use runner::Case;

/// Lists tests by their paths.
macro_rules! cases {
    ($($module:ident :: $test:ident),* $(,)?) => {
        vec![$(Case {
            name: concat!(stringify!($module), "::", stringify!($test)).to_owned(),
            run: Box::new($module::$test),
        }),*]
    };
}

/// Slow tests that put agents under load. `tests/run-slow` runs them.
fn loaded_cases() -> Vec<Case> {
    let mut all = cases![scenario_files::a_minute_of_faults_from_a_seed];
    #[cfg(feature = "locks")]
    all.extend(cases![
        failover::no_lookup_returns_two_primaries,
        failover::a_frozen_or_cut_off_agent_ends_with_one_primary,
        locks::histories_under_faults_are_linearizable
    ]);
    all.extend(cases![
        sites::a_lossy_link_leaves_a_small_site_its_own_instances,
        greeter::programs_beside_agents_fail_no_request,
        greeter::members_fail_no_request,
        greeter::faulty_programs_beside_agents_fail_no_call,
        greeter::faulty_members_fail_no_call,
    ]);
    all.extend(scenario_files::cases());
    all
}

/// Other tests that take half a minute or more, longest first.
fn slow_cases() -> Vec<Case> {
    let mut all = cases![
        cuts::a_partition_of_120_s_heals,
        greeter::blocked_gossip_on_all_hosts_fails_no_request
    ];
    #[cfg(all(feature = "follower", feature = "tower"))]
    all.extend(doubt::cases());
    #[cfg(feature = "locks")]
    all.extend(cases![
        locks::a_job_outlasts_a_leader_that_cannot_be_reached,
        locks::commands_never_overlap_and_a_frozen_holder_is_fenced
    ]);
    all.extend(cases![
        networks::life_cycle_where_only_tcp_passes,
        networks::life_cycle_behind_forwarded_ports,
        networks::life_cycle_behind_tcp_proxies,
        networks::life_cycle_over_wireguard,
        networks::a_host_returns_to_its_network_after_a_restart_of_the_interface,
        networks::a_detected_tunnel_is_never_left,
        networks::a_detected_tunnel_is_kept_while_a_peer_answers_outside,
        networks::a_detected_tunnel_is_left_only_for_an_address_that_peers_reach,
        networks::an_advertised_tunnel_is_never_left,
        networks::an_agent_that_starts_before_its_tunnel_joins_with_the_tunnel_address,
        networks::a_vanished_tunnel_is_left_only_for_the_network_of_the_peers,
        networks::a_tunnel_that_is_renumbered_before_its_first_use_is_never_left,
        networks::a_tunnel_that_replaces_a_lost_address_is_left_when_that_returns,
        networks::unreachable_private_addresses_cause_one_isolation,
        reachability::where_only_streams_pass_ten_live,
        reachability::where_only_streams_pass_three_live,
        stalls::a_third_of_all_packets_lost_kills_nobody_and_hides_no_death,
        stalls::pauses_of_two_and_of_four_and_a_half_seconds_kill_nobody,
        losses::a_node_that_cannot_receive_kills_nobody_else,
        losses::a_one_way_link_kills_nobody,
        doctor::lost_segments_and_the_events_that_they_stall_are_found,
        losses::blocked_streams_show_and_kill_nobody,
        reachability::a_failure_is_detected_where_only_tcp_passes,
        reachability::blocked_streams_are_named,
        reachability::a_smaller_mtu_is_named,
        reachability::blocked_udp_is_reported_until_repaired,
        reachability::a_one_way_block_is_reported_by_both_sides,
        cuts::a_partition_of_30_s_heals,
        problems::both_sides_of_a_partition_are_told_so,
        problems::a_host_that_is_cut_off_raises_one_alert,
        problems::a_split_raises_one_alert,
        problems::each_side_of_a_partition_sends_one_message,
        problems::an_advertised_address_that_leads_nowhere_is_a_problem,
        problems::a_broken_path_and_its_repair_are_in_the_history,
        problems::only_a_lossy_host_reports_packet_loss,
        problems::a_faulty_link_is_a_problem_also_without_a_mark,
        problems::a_mark_leaves_the_ring_and_a_primary_in_place,
        link_marks::haproxy_uses_a_marked_backend_while_the_other_restarts,
        problems::failed_udp_sends_are_a_problem,
        problems::the_lost_route_of_an_ephemeral_member_is_no_problem,
        problems::an_isolated_agent_reports_no_remote_service_as_down,
        greeter::a_member_logs_each_cause_once,
        greeter::a_loopback_address_is_a_problem_only_among_several_hosts,
        exits::rejects_and_stalls_are_not_exits,
        exits::a_firewall_that_rejects_both_ways_isolates,
        exits::a_kill_is_found_even_if_its_signs_are_lost,
        exits::a_proxy_causes_at_most_a_refuted_suspicion,
    ]);
    all
}

fn quick_cases() -> Vec<Case> {
    cases![
        claims::members_forgotten_across_a_partition_come_back_and_keep_serving,
        claims::a_machine_reverted_to_a_snapshot_is_back_within_seconds,
        claims::a_machine_reverted_after_it_was_declared_dead_is_back_within_seconds,
        cuts::an_event_outlives_a_leave_that_begins_during_an_outage,
        switching::an_import_allows_nothing_that_consul_refuses,
        switching::the_last_definition_of_an_id_wins_as_in_consul,
        containers::an_imported_host_serves_its_containers,
        containers::the_network_of_a_named_bridge_is_imported,
        containers::the_recipe_in_the_manual_works,
        containers::an_imported_limit_spreads_the_connections_of_the_c_library,
        imported_host::only_the_host_is_admitted_on_all_of_its_addresses,
        imported_host::an_address_counts_only_while_the_host_has_it,
        imported_host::an_imported_wildcard_covers_the_families_of_the_host,
        imported_host::a_missing_bridge_is_a_problem_until_it_is_served,
        imported_host::an_interface_is_served_on_an_ipv4_address_that_follows_its_ipv6_address,
        imported_host::https_is_served_once_its_only_address_appears,
        imported_host::failing_recursors_are_a_problem_until_they_respond,
        imported_host::a_refused_reload_names_the_other_ways,
        layouts::container_bridges,
        layouts::container_bridges_without_a_default_route,
        layouts::mesh_vpn,
        layouts::a_floating_address_is_not_adopted,
        layouts::full_tunnel_vpn,
        layouts::identical_nat_interfaces,
        layouts::two_nics,
        layouts::two_nics_with_a_firewall_on_the_default_one,
        layouts::ipv6_only,
        layouts::ipv6_only_with_ipv4_container_bridges,
        layouts::ipv6_disabled,
        layouts::dual_stack_joined_over_both_families,
        layouts::dual_stack_seed_with_ipv6_only_peers,
        layouts::the_network_comes_up_after_the_agents,
        layouts::a_changed_address_is_announced,
        layouts::a_host_returns_from_an_outage_with_another_address,
        layouts::an_advertised_interface_is_followed,
        layouts::an_explicit_address_is_never_replaced,
        layouts::an_embedded_node_detects_and_follows_its_address,
        corruption::a_flipped_bit_never_reaches_the_member_table,
        addresses::bind_and_advertise_accept_every_usual_spelling,
        addresses::an_explicit_wildcard_listens_on_its_own_family_only,
        addresses::a_floating_join_address_is_not_advertised,
        addresses::a_listed_address_gives_way_only_to_a_static_one,
        addresses::a_floating_address_gives_way_to_the_source_of_the_default_route,
        addresses::a_seed_that_lists_itself_advertises_that_network,
        addresses::replies_leave_from_the_address_that_was_contacted,
        doctor::a_shared_address_is_found,
        doctor::a_loopback_address_is_the_cause_only_beside_seeds_on_other_hosts,
        doctor::a_loopback_address_is_not_mistaken_for_a_firewall,
        doctor::a_saved_peer_makes_a_loopback_address_wrong_only_once_it_answers,
        doctor::neither_half_of_an_even_split_is_the_smaller_side,
        names::a_scoped_name_server_and_unroutable_records_work_with_default_flags,
        doctor::blocked_datagrams_are_found_at_once_with_their_direction,
        doctor::blocked_streams_are_found_at_once,
        doctor::the_largest_datagram_that_passes_is_found,
        doctor::an_address_that_nobody_reaches_is_found,
        restarts::a_restart_on_a_new_address_is_one_restart,
        restarts::a_full_restart_with_data_recovers,
        restarts::a_full_restart_without_data_recovers,
        restarts::a_full_restart_with_data_and_new_addresses_recovers,
        restarts::a_full_restart_without_data_and_new_addresses_recovers,
        names::stale_names_heal_without_a_restart,
        names::a_service_name_carries_the_ports,
        names::one_dead_address_of_a_name_hides_no_other,
        names::ipv6_nodes_ignore_ipv4_records,
        addresses::an_advertised_port_may_differ_from_the_bound_one,
        start_order::a_shared_join_list_forms_one_cluster,
        defaults::the_readme_forms_a_cluster_that_a_host_without_the_key_cannot_join,
        defaults::another_host_reads_no_events_without_a_credential,
        capture::without_a_key_everything_is_seen,
        capture::with_a_key_nothing_is_seen,
        fault_injection::each_datagram_fault_has_its_effect,
        addresses::a_wildcard_is_never_advertised,
        addresses::a_sole_address_of_any_kind_is_used,
        addresses::without_any_address_the_error_names_the_option,
    ]
}

pub fn main() -> std::process::ExitCode {
    runner::run(quick_cases(), slow_cases(), loaded_cases())
}
