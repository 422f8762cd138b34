//! The two ways of taking part in a cluster. A real program needs only one of them.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rumord::follower::{AgentCheck, AgentClient, Credentials, Registration, RegistrationOptions};
use rumord::node::AddressSpec;
use rumord::{FollowedService, Node, Selection, ServiceInstance};

use crate::Result;

#[derive(clap::Args)]
pub struct Options {
    /// Use the agent at this HTTP address, such as 127.0.0.1:7481
    #[arg(long, required_unless_present = "member", conflicts_with = "member")]
    agent: Option<String>,
    /// A file with a token for the agent
    #[arg(long, conflicts_with = "member")]
    token_file: Option<PathBuf>,
    /// A file with the CA certificate of an agent that uses https
    #[arg(long, conflicts_with = "member")]
    ca_file: Option<PathBuf>,

    /// Become a member with this name, instead of using an agent
    #[arg(long)]
    member: Option<String>,
    /// The name of the member's cluster
    #[arg(long, default_value = "default", conflicts_with = "agent")]
    cluster: String,
    /// The member's gossip address
    #[arg(long, default_value = ":7480", conflicts_with = "agent")]
    bind: AddressSpec,
    /// The gossip address of another member; may be repeated
    #[arg(long, conflicts_with = "agent")]
    join: Vec<String>,
    /// A file with the gossip key
    #[arg(long, conflicts_with = "agent")]
    key_file: Option<PathBuf>,
}

pub enum Cluster {
    Agent(AgentClient),
    Member(Box<Node>),
}

/// An instance that clients can find.
pub enum Offer<'a> {
    Agent(Registration),
    Member { node: &'a Node, id: String },
}

impl Cluster {
    pub async fn enter(options: Options) -> Result<Self> {
        match &options.agent {
            Some(address) => Ok(Cluster::Agent(agent_client(address, &options)?)),
            None => Ok(Cluster::Member(Box::new(start_node(options).await?))),
        }
    }

    pub fn follow(&self, service: &str) -> FollowedService {
        let selection = Selection::all().with_service(service);
        match self {
            Cluster::Agent(agent) => agent.follow_service(&selection),
            Cluster::Member(node) => node.follow_service(&selection),
        }
    }

    /// An agent checks `health_url`. A member runs no checks, but its peers notice when it stops.
    pub async fn offer(&self, instance: ServiceInstance, health_url: String) -> Result<Offer<'_>> {
        match self {
            Cluster::Agent(agent) => {
                let checks = vec![AgentCheck::http(health_url)];
                let registration = agent
                    .register_checked(instance, RegistrationOptions::default(), checks)
                    .await?;
                Ok(Offer::Agent(registration))
            }
            Cluster::Member(node) => {
                let id = instance.id.clone();
                node.register_instance(instance).await?;
                Ok(Offer::Member { node, id })
            }
        }
    }

    pub async fn leave(self) -> Result<()> {
        if let Cluster::Member(node) = self {
            node.leave().await?;
        }
        Ok(())
    }
}

impl Offer<'_> {
    pub async fn withdraw(self) -> Result<()> {
        match self {
            Offer::Agent(registration) => registration.deregister().await?,
            Offer::Member { node, id } => {
                node.deregister_instance(id).await?;
            }
        }
        Ok(())
    }
}

fn agent_client(address: &str, options: &Options) -> Result<AgentClient> {
    let mut credentials = Credentials::default();
    if let Some(file) = &options.token_file {
        credentials = credentials.token(read(file)?);
    }
    if let Some(file) = &options.ca_file {
        credentials = credentials.ca_certificates(read(file)?);
    }
    Ok(AgentClient::with_credentials(address, &credentials)?)
}

/// The node joins in the background, and logs any failure.
async fn start_node(options: Options) -> Result<Node> {
    let mut builder = Node::builder()
        .name(options.member.ok_or("give --agent or --member")?)
        .cluster(options.cluster)
        .bind_spec(options.bind)
        .join(options.join)
        // The cluster forgets a replica that does not return under its name.
        .ephemeral(Duration::from_secs(300));
    if let Some(file) = &options.key_file {
        builder = builder.key(read(file)?.trim().parse()?);
    }
    Ok(builder.spawn().await?)
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file)
        .map_err(|error| format!("cannot read {}: {error}", file.display()).into())
}
