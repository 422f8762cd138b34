//! Keeps the benchmark `interfaces` complete.

#[path = "../../../benches/interfaces/table.rs"]
#[allow(dead_code, reason = "the benchmark uses more of it")]
mod table;

#[test]
fn every_route_and_command_has_a_benchmark_case_or_a_reason() {
    table::Table::read().assert_complete();
}
