//! `roadstead cluster review-restore`: lists the access that a restore has widened.

use roadstead_proto::rpc::admin::recovery_client::RecoveryClient;
use roadstead_proto::rpc::admin::{AcceptRestoreReviewRequest, GetRestoreReviewRequest};
use serde_json::json;

use crate::connection::remote::{CliError, Node, Output, print_either};

pub(super) async fn run(node: &Node, output: Output, accepts: bool) -> Result<(), CliError> {
    let mut client = RecoveryClient::new(node.channel.clone());
    let response = match accepts {
        true => {
            client
                .accept_restore_review(AcceptRestoreReviewRequest {})
                .await
        }
        false => client.get_restore_review(GetRestoreReviewRequest {}).await,
    };
    let items = node.reply(response)?.items;
    let text = match (items.join("\n"), accepts) {
        (list, _) if list.is_empty() => "nothing awaits review".to_owned(),
        (list, true) => format!("{list}\nThe review is complete."),
        (list, false) => format!(
            "{list}\nThis is the list from the time of the restore, and what it names is withheld. \
             Withdraw what is unwanted, then run `roadstead cluster review-restore --accept`."
        ),
    };
    print_either(
        output,
        &json!({ "items": items, "accepted": accepts }),
        &text,
    )
}
