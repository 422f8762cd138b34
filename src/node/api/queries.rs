//! Sending queries and responding to them.

use super::handle::Node;
use crate::member::QueryError;
use crate::node::queries::query::Query;
use crate::node::queries::replies::QueryReplies;
use crate::node::queries::responder::Responder;

/// # Queries
impl Node {
    /// Sends `query` to the members that it selects. Lost messages are retried, and each member
    /// handles the query at most once. The replies end as soon as all members are accounted for.
    ///
    /// ```no_run
    /// # use rumord::node::{Node, Query, QueryError, Selection};
    /// # async fn example(node: Node) -> Result<(), QueryError> {
    /// let query = Query::new("version").with_selection(Selection::all().with_service("web"));
    /// let mut replies = node.query(query).await?;
    /// while let Some(reply) = replies.next().await {
    ///     println!("{}: {:?}", reply.member, reply.outcome);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The query is invalid or rate limited, or the node is not ready. Nothing was sent.
    pub async fn query(&self, query: Query) -> Result<QueryReplies, QueryError> {
        let members = query.select(&self.snapshot())?;
        let (sender, replies) = QueryReplies::channel(&members);
        self.call(move |driver| driver.start_query(&query, &members, sender))
            .await
            .map_err(|_| QueryError::Stopped)??;
        Ok(replies)
    }

    /// Registers a responder for the queries called `name`. If several responders match a query,
    /// only the oldest receives it.
    ///
    /// ```no_run
    /// # async fn example(node: rumord::node::Node) {
    /// let mut responder = node.responder("version");
    /// while let Some(query) = responder.next().await {
    ///     query.respond("1.4.2");
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn responder(&self, name: impl AsRef<str>) -> Responder {
        let name = name.as_ref().to_owned();
        self.responder_matching(move |query| query == name)
    }

    /// Like [`responder`](Self::responder), for every name that `accepts`. The function runs on the
    /// node's task and must not block or panic.
    #[must_use]
    pub fn responder_matching(
        &self,
        accepts: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Responder {
        Responder::register(&self.responders, Box::new(accepts))
    }
}
