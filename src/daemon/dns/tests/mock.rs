//! A scripted recursor on loopback.

use std::net::SocketAddr;
use std::sync::Arc;

use domain::base::iana::{Class, Rcode, Rtype};
use domain::base::{Message, MessageBuilder, Name, Ttl};
use domain::rdata::{A, Aaaa, Cname, ZoneRecordData};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::daemon::dns::context::Transport;
use crate::node::dns::framing;
use crate::util::test_clock;

pub(super) type Query = Message<Vec<u8>>;

pub(super) struct Mock {
    pub(super) address: SocketAddr,
    queries: watch::Receiver<Vec<Query>>,
    _tasks: JoinSet<()>,
}

impl Mock {
    /// Sends the messages that `script` returns for each query.
    pub(super) async fn start(
        script: impl Fn(&Query, Transport) -> Vec<Vec<u8>> + Send + Sync + 'static,
    ) -> Self {
        test_clock::pace();
        let (tcp, udp) = loop {
            let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
            if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
                break (tcp, udp);
            }
        };
        let address = tcp.local_addr().unwrap();
        let (log, queries) = watch::channel(Vec::new());
        let respond = Arc::new(move |bytes: &[u8], transport| {
            let query = Message::from_octets(bytes.to_vec()).unwrap();
            log.send_modify(|queries| queries.push(query.clone()));
            script(&query, transport)
        });
        let (mut tasks, over_tcp) = (JoinSet::new(), Arc::clone(&respond));
        tasks.spawn(async move {
            let mut buffer = [0; 512];
            while let Ok((length, from)) = udp.recv_from(&mut buffer).await {
                for reply in respond(&buffer[..length], Transport::Udp) {
                    udp.send_to(&reply, from).await.unwrap();
                }
            }
        });
        tasks.spawn(async move {
            while let Ok((mut stream, _)) = tcp.accept().await {
                let query = framing::receive(&mut stream).await.unwrap();
                for reply in over_tcp(&query, Transport::Tcp) {
                    framing::send(&mut stream, &reply).await.unwrap();
                }
            }
        });
        Mock {
            address,
            queries,
            _tasks: tasks,
        }
    }

    /// Answers as in [`usual`].
    pub(super) async fn usual() -> Self {
        Self::start(usual).await
    }

    pub(super) fn queries(&self) -> Vec<Query> {
        self.queries.borrow().clone()
    }

    /// Waits until `count` queries have arrived in all.
    pub(super) async fn wait_for(&self, count: usize) {
        let mut queries = self.queries.clone();
        let arrived = queries.wait_for(|queries| queries.len() >= count);
        timeout(support::BOUND, arrived).await.unwrap().unwrap();
    }
}

/// Answers by the first label. Other names have one address in each family.
pub(super) fn usual(query: &Query, transport: Transport) -> Vec<Vec<u8>> {
    let name = query.sole_question().unwrap().qname().to_string();
    let name = name.to_ascii_lowercase();
    let host = |name| match query.qtype() {
        Some(Rtype::AAAA) => format!("{name} 2001:db8::1"),
        _ => format!("{name} 192.0.2.1"),
    };
    let records = match name.split('.').next().unwrap() {
        "silent" => return Vec::new(),
        "empty" => Vec::new(),
        "gone" => return vec![reply(query, Rcode::NXDOMAIN, &[])],
        "broken" => return vec![reply(query, Rcode::SERVFAIL, &[])],
        "db" => vec![
            host("real.example"),
            "unrelated.example 192.0.2.66".into(),
            format!("{name} real.example"),
        ],
        "cycle" => vec![format!("{name} x.example"), format!("x.example {name}")],
        "back" => vec![format!("{name} n2.node.rumord"), host("n2.node.rumord")],
        "many" => (0..100).map(|n| format!("{name} 192.0.2.{n}")).collect(),
        _ => vec![host(&name)],
    };
    let mut bytes = reply(query, Rcode::NOERROR, &records);
    if transport == Transport::Udp && bytes.len() > 512 {
        bytes.truncate(512);
        bytes[2] |= 2;
    }
    vec![bytes]
}

/// An authoritative response. Each record is an owner and an address or a CNAME target.
pub(super) fn reply(query: &Query, code: Rcode, records: &[String]) -> Vec<u8> {
    let mut builder = MessageBuilder::new_vec().start_answer(query, code).unwrap();
    builder.header_mut().set_aa(true);
    for record in records {
        let (owner, text) = record.split_once(' ').unwrap();
        let data: ZoneRecordData<Vec<u8>, _> = match (text.parse(), text.parse()) {
            (Ok(v4), _) => A::new(v4).into(),
            (_, Ok(v6)) => Aaaa::new(v6).into(),
            _ => Cname::new(Name::vec_from_str(text).unwrap()).into(),
        };
        let owner = Name::vec_from_str(owner).unwrap();
        builder
            .push((owner, Class::IN, Ttl::from_secs(60), data))
            .unwrap();
    }
    let mut builder = builder.additional();
    if query.opt().is_some() {
        let pushed = builder.opt(|opt| {
            opt.set_udp_payload_size(4000);
            Ok(())
        });
        pushed.unwrap();
    }
    builder.finish()
}
