//! TLS for ureq, whose own has no way to use the certificate verifier of the checks.

use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;

use rustls::{ClientConfig, ClientConnection, StreamOwned};
use ureq::config::Config;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, TcpConnector, Transport,
    TransportAdapter,
};
use ureq::{Agent, Error, Timeout};

use crate::connector::tls::server_name;

/// An agent that encrypts all of its connections.
pub(super) fn agent(config: Config, tls: ClientConfig) -> Agent {
    let connector = ().chain(TcpConnector::default()).chain(Encrypting(tls.into()));
    Agent::with_parts(config, connector, DefaultResolver::default())
}

#[derive(Debug)]
struct Encrypting(Arc<ClientConfig>);

struct Encrypted {
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    plaintext: LazyBuffers,
}

impl<Tcp: Transport> Connector<Tcp> for Encrypting {
    type Out = Encrypted;

    fn connect(
        &self,
        to: &ConnectionDetails,
        tcp: Option<Tcp>,
    ) -> Result<Option<Encrypted>, Error> {
        let tcp: Box<dyn Transport> = Box::new(tcp.ok_or(Error::ConnectionFailed)?);
        let mut socket = TransportAdapter::new(tcp, Arc::clone(&to.current_time));
        let name = server_name(to.uri.host().unwrap_or_default().trim_matches(['[', ']']))?;
        let mut session =
            ClientConnection::new(Arc::clone(&self.0), name).map_err(io::Error::other)?;
        socket.set_timeout(to.timeout);
        session
            .complete_io(&mut socket)
            .map_err(|error| match Error::from(error) {
                // The connection has been accepted, so it is the response that is missing.
                Error::Timeout(_) => Error::Timeout(Timeout::RecvResponse),
                error => error,
            })?;
        Ok(Some(Encrypted {
            stream: StreamOwned::new(session, socket),
            plaintext: LazyBuffers::new(
                to.config.input_buffer_size(),
                to.config.output_buffer_size(),
            ),
        }))
    }
}

impl Transport for Encrypted {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.plaintext
    }

    fn transmit_output(&mut self, length: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        Ok(self.stream.write_all(&self.plaintext.output()[..length])?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let length = self.stream.read(self.plaintext.input_append_buf())?;
        self.plaintext.input_appended(length);
        Ok(length != 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

/// Omits the buffers, which can hold a token.
impl fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Encrypted")
    }
}
