//! `roadstead login --web`. The user pastes a code, so the browser can run on another machine.

use std::io::{self, BufRead, Read, Write};

use roadstead_auth::accounts::secret::random;
use roadstead_auth::accounts::web_login::challenge_of;
use roadstead_base::net::admin_api::PUBLIC_MESSAGE_BYTES_MAX;
use roadstead_client::connection::Target;
use roadstead_proto::rpc::admin::web_login_client::WebLoginClient;
use roadstead_proto::rpc::admin::{GetLoginPageRequest, RedeemLoginCodeRequest, SignInResponse};

use super::failed;
use crate::connection::registry::reachable;
use crate::connection::remote::{CliError, Node};

/// Leaves room for the verifier in the request. A real code is shorter.
const CODE_BYTES_MAX: u64 = PUBLIC_MESSAGE_BYTES_MAX as u64 / 2;

pub(super) async fn sign_in(target: &Target) -> Result<SignInResponse, CliError> {
    let code_verifier = random::<32>().map_err(|error| CliError::general(error.to_string()))?;
    let page = login_page(target, challenge_of(&code_verifier)).await?;
    let code = read_code(&page)
        .map_err(|error| CliError::general(format!("failed to read the code: {error}")))?;
    if code.is_empty() {
        return Err(CliError::usage("no code was entered"));
    }
    // A load balancer may have closed an idle connection by now, so this call has its own.
    let node = Node::open(target).await?;
    let request = RedeemLoginCodeRequest {
        code,
        code_verifier,
    };
    let mut client = WebLoginClient::new(node.channel.clone());
    let response = client.redeem_login_code(request).await;
    let response = response.map_err(|status| failed(&node, target, &status))?;
    Ok(response.into_inner())
}

/// Returns the URL for the browser.
async fn login_page(target: &Target, code_challenge: String) -> Result<String, CliError> {
    let node = Node::open(target).await?;
    let mut client = WebLoginClient::new(node.channel.clone());
    let request = GetLoginPageRequest { code_challenge };
    let page = client.get_login_page(request).await;
    let page = page.map_err(|status| failed(&node, target, &status));
    let page = page?.into_inner();
    let registry = reachable(&page.registry_url, &target.url());
    let url = registry.and_then(|registry| registry.join(&page.path).ok());
    url.map(String::from).ok_or_else(|| {
        CliError::general("the node does not know the URL of its web UI; set `http.host` there")
    })
}

fn read_code(page: &str) -> io::Result<String> {
    write!(
        io::stderr(),
        "Open this page in a browser, sign in and confirm:\n\n  {page}\n\nPaste the code: "
    )?;
    let mut line = String::new();
    let mut input = io::stdin().lock().take(CODE_BYTES_MAX);
    input.read_line(&mut line)?;
    Ok(line.trim().to_owned())
}
