//! What the core does for the subject `client`.

use acl::User;

use crate::client::connection::Client;
use crate::client::details::ClientDetails;
use crate::client::handlers::describe::HasInspector;
use crate::core::Core;

impl ClientDetails for Core {
    fn describe_client(&self, client: &Client) -> String {
        self.inspector().describe(client)
    }

    fn client_memory(&self, client: &Client) -> usize {
        self.inspector().memory(client)
    }

    fn allows_subscriptions(&self, client: &Client, user: &User) -> bool {
        self.inspector().allows_subscriptions(client, user)
    }
}
