//! Azure token credentials, against mocks of the identity services.

use roadstead_tests::BucketRoot;

use super::mock::Mock;
use super::serving::fails_to_start;
use super::stage::BucketRootExt;

#[test]
fn tokens_are_used_and_renewed() {
    let principal = "{type: client_secret, tenantid: t, clientid: c, secret: hunter22}";
    for (credentials, expected) in [
        (
            principal,
            ["POST /t/oauth2/v2.0/token", "client_secret=hunter22"],
        ),
        (
            "{type: default_credentials}",
            ["GET /?api-version", "metadata: true"],
        ),
    ] {
        let (bucket_root, identity, service) =
            (BucketRoot::fresh(), Mock::oauth(), Mock::awaiting_renewal());
        let mut bucket = bucket_root.bucket.via(&service.address);
        bucket.secret_key.clear();
        let setup = bucket_root
            .setup_via(&bucket, &[&format!("credentials: {credentials}")])
            .variable("AZURE_AUTHORITY_HOST", &identity.url)
            .variable("IDENTITY_ENDPOINT", &identity.url);
        fails_to_start(setup, &["status 403", "storage.azure.credentials"]);
        assert!(service.requests()[0].contains("Bearer token-0"));
        let request = &identity.requests()[0];
        assert!(
            expected.iter().all(|text| request.contains(text)),
            "{request}"
        );
    }
}
