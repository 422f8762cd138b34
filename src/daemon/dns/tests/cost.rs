//! A small answer reads as much of a large catalog as of a small one.

use super::*;
use crate::daemon::services::cluster_catalog::table::READS;
use crate::daemon::services::cluster_catalog::tests::{crowd, set_instances};

#[test]
fn a_small_answer_reads_no_more_among_ten_times_the_members() {
    let snapshots = [crowd(20), crowd(200)];
    for (name, kind, code, answers) in [
        ("9.9.9.10.in-addr.arpa.", Rtype::PTR, None, 0),
        (
            "19.0.1.10.in-addr.arpa.",
            Rtype::PTR,
            Some(OptRcode::NOERROR),
            1,
        ),
        (
            "19.0.2.10.in-addr.arpa.",
            Rtype::PTR,
            Some(OptRcode::NOERROR),
            1,
        ),
        (
            "0a020013.addr.rumord.",
            Rtype::A,
            Some(OptRcode::NOERROR),
            1,
        ),
        (
            "0a090909.addr.rumord.",
            Rtype::A,
            Some(OptRcode::NXDOMAIN),
            0,
        ),
        (
            "m019.lan.node.rumord.",
            Rtype::A,
            Some(OptRcode::NOERROR),
            1,
        ),
        ("lan.node.rumord.", Rtype::A, Some(OptRcode::NOERROR), 0),
        ("wan.node.rumord.", Rtype::A, Some(OptRcode::NXDOMAIN), 0),
        (
            "job19.service.rumord.",
            Rtype::SRV,
            Some(OptRcode::NOERROR),
            1,
        ),
        ("job.service.rumord.", Rtype::A, Some(OptRcode::NXDOMAIN), 0),
        ("_tcp.service.rumord.", Rtype::A, Some(OptRcode::NOERROR), 0),
        (
            "_udp.service.rumord.",
            Rtype::A,
            Some(OptRcode::NXDOMAIN),
            0,
        ),
        (
            "_shard-19.service.rumord.",
            Rtype::A,
            Some(OptRcode::NOERROR),
            0,
        ),
        (
            "_shard-19-1.service.rumord.",
            Rtype::A,
            Some(OptRcode::NXDOMAIN),
            0,
        ),
    ] {
        let reads = snapshots.each_ref().map(|snapshot| {
            READS.set(0);
            let (response, _) = ask(snapshot, name, kind);
            assert!(code.is_none_or(|code| code == response.code()), "{name}");
            assert_eq!(response.counts()[0], answers, "{name}");
            READS.get()
        });
        assert!(reads[0] == reads[1] && reads[0] < 10, "{name}: {reads:?}");
    }
}

#[test]
fn a_shared_address_belongs_to_the_first_instance_of_a_listed_member() {
    let mut snapshot = crowd(4);
    for (member, names) in
        snapshot.members[1..]
            .iter_mut()
            .zip([["a", "b"], ["c", "d"], ["e", "f"]])
    {
        let instances =
            names.map(|name| ServiceInstance::new(name, 1).with_address("::ffff:10.9.0.1"));
        set_instances(member, instances.into());
    }
    snapshot.members[1].status = Status::Left;

    let (response, _) = ask(&snapshot, "1.0.9.10.in-addr.arpa.", Rtype::PTR);
    assert_eq!(response.texts(), ["c.service.rumord."]);
}
