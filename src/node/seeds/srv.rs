//! SRV lookups (RFC 2782).
//!
//! `getaddrinfo` returns only addresses, so this module queries the name servers directly.

use std::io;

use domain::base::iana::{Class, Rcode, Rtype};
use domain::base::{Message, MessageBuilder, Name};
use domain::rdata::Srv;

use super::resolv_conf::ResolvConf;
use crate::node::net::dns::{Client, Failure, Reply, random_id};

/// Maximum targets used per service.
const TARGETS_MAX: usize = 64;
/// The receive buffer, which holds any datagram. Answers normally have at most 512 bytes: queries do not ask for
/// more with EDNS, because some networks drop larger ones.
const DATAGRAM_BYTES: usize = 65_536;
const TCP_FAILED: &str = "the answer is truncated and TCP failed; allow TCP to the name server";

type DnsMessage = Message<Vec<u8>>;

/// The data of an SRV record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Target {
    /// Smaller is better.
    priority: u16,
    /// An absolute name without the trailing dot.
    host: String,
    port: u16,
}

/// The hosts and ports of the service `name`, according to the system's name servers.
pub(super) async fn hosts(name: &str) -> Result<Vec<(String, u16)>, String> {
    if !crate::system::host::USES_RESOLV_CONF {
        return Err(
            "no name server for SRV lookups is known on this system; use a host name".into(),
        );
    }
    let targets = look_up(name, &ResolvConf::read().await).await?;
    Ok(targets
        .into_iter()
        .map(|target| (target.host, target.port))
        .collect())
}

/// The targets of the service `name`, by priority and without duplicates. A search domain that
/// fails is skipped. If all fail, the error lists the reason for each.
async fn look_up(name: &str, conf: &ResolvConf) -> Result<Vec<Target>, String> {
    let mut reasons = Vec::new();
    for candidate in conf.candidates(name) {
        match look_up_absolute(&candidate, conf).await {
            Ok(targets) => return Ok(targets),
            Err(reason) if reasons.contains(&reason) => {}
            Err(reason) => reasons.push(reason),
        }
    }
    Err(reasons.join("; "))
}

async fn look_up_absolute(name: &str, conf: &ResolvConf) -> Result<Vec<Target>, String> {
    let answer = ask(&question(name)?, conf).await?;
    let mut targets = targets(&answer);
    targets.sort();
    targets.dedup();
    targets.truncate(TARGETS_MAX);
    match answer.header().rcode() {
        _ if !targets.is_empty() => Ok(targets),
        Rcode::NXDOMAIN => Err(format!("{name} does not exist")),
        _ => Err(format!("{name} has no SRV records")),
    }
}

fn question(name: &str) -> Result<DnsMessage, String> {
    let invalid =
        |error: &dyn std::fmt::Display| format!("{name} is not a valid DNS name: {error}");
    let name = Name::vec_from_str(name).map_err(|error| invalid(&error))?;
    let id = random_id().map_err(|error| error.to_string())?;
    let mut builder = MessageBuilder::new_vec().question();
    builder.header_mut().set_id(id);
    // RD stands for "recursion desired".
    builder.header_mut().set_rd(true);
    builder
        .push((&name, Rtype::SRV, Class::IN))
        .map_err(|error| error.to_string())?;
    Message::from_octets(builder.finish()).map_err(|error| error.to_string())
}

/// Queries the servers in turn until one gives a definite answer, which may be "no such name".
/// Each server is tried up to `conf.attempts` times.
async fn ask(question: &DnsMessage, conf: &ResolvConf) -> Result<DnsMessage, String> {
    let client = Client {
        timeout: conf.timeout,
        datagram_bytes: DATAGRAM_BYTES,
    };
    let accept = |bytes: &[u8]| {
        let answer = Message::from_octets(bytes.to_vec()).ok()?;
        answer.is_answer(question).then_some(Ok(answer))
    };

    let mut reason = String::from("no name server answered");
    for server in conf.servers.repeat(conf.attempts as usize) {
        let answer = match client.exchange(server, question.as_slice(), accept).await {
            Ok(Reply::Whole(answer)) => Ok(answer),
            // The answer was truncated, and the retry over TCP failed. One target is enough to join, though.
            Ok(Reply::Truncated(part, _)) if !targets(&part).is_empty() => Ok(part),
            Ok(Reply::Truncated(..)) => Err(io::Error::other(TCP_FAILED).into()),
            Err(failure) => Err(failure),
        };
        reason = match answer {
            Ok(answer) => match answer.header().rcode() {
                Rcode::NOERROR | Rcode::NXDOMAIN => return Ok(answer),
                code => format!("the name server {server} answered {code}"),
            },
            Err(Failure::Timeout) => format!("the name server {server} did not answer"),
            Err(failure) => format!("the name server {server}: {failure}"),
        };
    }
    Err(reason)
}

/// The targets in `answer`, following CNAMEs. The target `.` means that there is no service, and port 0 cannot be
/// dialled, so both are left out.
fn targets(answer: &DnsMessage) -> Vec<Target> {
    let (Some(name), Ok(records)) = (answer.canonical_name(), answer.answer()) else {
        return Vec::new();
    };
    let records = records.limit_to_in::<Srv<_>>().flatten();
    let ours = records.filter(|record| *record.owner() == name);
    let offered = ours.filter(|record| !record.data().target().is_root());
    offered
        .map(|record| {
            let data = record.data();
            Target {
                priority: data.priority(),
                host: data.target().to_string(),
                port: data.port(),
            }
        })
        .filter(|target| target.port != 0)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::time::Duration;

    use domain::base::Ttl;
    use domain::base::iana::Opcode;
    use tokio::net::{TcpListener, UdpSocket};

    use super::*;
    use crate::node::net::dns::framing;
    use crate::util::test_clock;

    /// Builds an answer with `records`, or only the first if `truncated`.
    fn reply(asked: &[u8], records: &[(&str, u16)], code: Rcode, truncated: bool) -> Vec<u8> {
        let asked = Message::from_octets(asked.to_vec()).expect("a question");
        let owner = asked.first_question().expect("one").into_qname();
        let builder = MessageBuilder::from_target(Vec::new()).expect("room");
        let mut answer = builder.start_answer(&asked, code).expect("room");
        assert_eq!(asked.header().opcode(), Opcode::QUERY);
        answer.header_mut().set_tc(truncated);
        let count = if truncated {
            records.len().min(1)
        } else {
            records.len()
        };
        for (host, port) in &records[..count] {
            let target = Name::vec_from_str(host).expect("valid");
            let data = Srv::new(*port % 10, 0, *port, target);
            let record = (&owner, Class::IN, Ttl::from_secs(0), data);
            answer.push(record).expect("room");
        }
        answer.finish()
    }

    /// A loopback name server that replies with `answer` over UDP and with `records` over TCP.
    /// Without records, TCP hangs as if it were filtered.
    async fn server(
        records: &'static [(&'static str, u16)],
        answer: impl Fn(&[u8]) -> Option<Vec<u8>> + Send + 'static,
    ) -> SocketAddr {
        test_clock::pace();
        let (tcp, udp, address) = loop {
            let tcp = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = tcp.local_addr().expect("bound");
            match UdpSocket::bind(address).await {
                Ok(udp) => break (tcp, udp, address),
                Err(error) => assert_eq!(error.kind(), io::ErrorKind::AddrInUse),
            }
        };
        tokio::spawn(async move {
            let mut buffer = vec![0; 1500];
            while let Ok((bytes, from)) = udp.recv_from(&mut buffer).await {
                if let Some(reply) = answer(&buffer[..bytes]) {
                    udp.send_to(b"garbage", from).await.expect("loopback");
                    udp.send_to(&reply, from).await.expect("loopback");
                }
            }
        });
        tokio::spawn(async move {
            if records.is_empty() {
                std::future::pending::<()>().await;
            }
            while let Ok((mut stream, _)) = tcp.accept().await {
                let asked = framing::receive(&mut stream).await.expect("a question");
                let reply = reply(&asked, records, Rcode::NOERROR, false);
                framing::send(&mut stream, &reply).await.expect("it reads");
            }
        });
        address
    }

    fn conf(servers: &[SocketAddr]) -> ResolvConf {
        let mut conf = ResolvConf::parse("search example.org\n");
        conf.servers = servers.to_vec();
        conf.timeout = Duration::from_secs(1);
        conf.attempts = 1;
        conf
    }

    async fn found(name: &str, conf: &ResolvConf) -> Result<Vec<(String, u16)>, String> {
        let targets = look_up(name, conf).await?;
        let plain = targets.into_iter().map(|target| (target.host, target.port));
        Ok(plain.collect())
    }

    const RECORDS: [(&str, u16); 3] = [("n2.x.org", 7482), ("n1.x.org", 7481), ("n1.x.org", 7481)];

    #[tokio::test]
    async fn hosts_come_sorted_by_priority_and_each_once() {
        let address = server(&[], |asked| {
            Some(reply(asked, &RECORDS, Rcode::NOERROR, false))
        })
        .await;
        let expected = [("n1.x.org".into(), 7481), ("n2.x.org".into(), 7482)];
        assert_eq!(
            found("_rumord._tcp.x.org", &conf(&[address])).await,
            Ok(expected.into())
        );
    }

    #[tokio::test]
    async fn a_truncated_answer_is_asked_for_again_over_tcp() {
        let address = server(&RECORDS, |asked| {
            Some(reply(asked, &RECORDS, Rcode::NOERROR, true))
        })
        .await;
        let found = found("_rumord._tcp.x.org", &conf(&[address])).await;
        assert_eq!(found.map(|hosts| hosts.len()), Ok(2));
    }

    #[tokio::test]
    async fn a_silent_and_a_failing_server_are_passed_over() {
        let silent = server(&[], |_| None).await;
        let failing = server(&[], |asked| Some(reply(asked, &[], Rcode::SERVFAIL, false))).await;
        let good = server(&[], |asked| {
            Some(reply(asked, &RECORDS, Rcode::NOERROR, false))
        })
        .await;
        let found_by =
            async |servers: &[SocketAddr]| found("_rumord._tcp.x.org.", &conf(servers)).await;
        let hosts = found_by(&[silent, failing, good]).await;
        assert_eq!(hosts.map(|hosts| hosts.len()), Ok(2));
        let error = found_by(&[failing]).await.expect_err("none");
        assert!(error.contains("SERVFAIL"), "{error}");
        let error = found_by(&[silent]).await.expect_err("none");
        assert!(error.contains("did not answer"), "{error}");
    }

    #[tokio::test]
    async fn short_names_are_searched_and_missing_ones_named() {
        let address = server(&[], |asked| {
            let question = Message::from_octets(asked.to_vec()).expect("a question");
            let name = question.first_question().expect("one").into_qname();
            let full = name.to_string() == "_rumord._tcp.example.org";
            let code = if full {
                Rcode::NOERROR
            } else {
                Rcode::NXDOMAIN
            };
            let records = if full { &RECORDS[..] } else { &[] };
            Some(reply(asked, records, code, false))
        })
        .await;
        let hosts = found("_rumord._tcp", &conf(&[address])).await;
        assert_eq!(hosts.map(|hosts| hosts.len()), Ok(2));
        let error = found("_other._tcp.", &conf(&[address])).await;
        assert_eq!(error, Err("_other._tcp does not exist".into()));
        let error = found("_a..b", &conf(&[address]))
            .await
            .expect_err("no name");
        assert!(error.contains("is not a valid DNS name"), "{error}");
    }

    #[tokio::test]
    async fn a_failing_search_domain_is_skipped() {
        let address = server(&[], |asked| {
            Some(match asked.windows(7).any(|label| label == b"example") {
                true => reply(asked, &RECORDS, Rcode::NOERROR, false),
                false => reply(asked, &[], Rcode::SERVFAIL, false),
            })
        })
        .await;
        let mut conf = ResolvConf::parse("search a..b broken.org example.org\n");
        conf.servers = vec![address];
        let hosts = found("_rumord._tcp", &conf).await;
        assert_eq!(hosts.map(|hosts| hosts.len()), Ok(2));
    }

    #[tokio::test]
    async fn with_tcp_blocked_the_first_truncated_answer_with_a_target_is_used() {
        let empty = server(&[], |asked| Some(reply(asked, &[], Rcode::NOERROR, true))).await;
        let partial = server(&[], |asked| {
            Some(reply(asked, &RECORDS, Rcode::NOERROR, true))
        })
        .await;
        let conf = conf(&[empty, partial]);
        let hosts = found("_rumord._tcp.x.org.", &conf).await;
        assert_eq!(hosts, Ok(vec![("n2.x.org".into(), 7482)]));
    }

    /// RFC 2782: a target of `.` means that the service is decidedly not available.
    #[tokio::test]
    async fn a_service_that_is_not_offered_has_no_hosts() {
        let address = server(&[], |asked| {
            Some(reply(asked, &[(".", 7480)], Rcode::NOERROR, false))
        })
        .await;
        let error = found("_rumord._tcp.x.org.", &conf(&[address])).await;
        assert_eq!(error, Err("_rumord._tcp.x.org has no SRV records".into()));
    }
}
