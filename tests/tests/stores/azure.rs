//! Azure token credentials, against mocks of the identity services.

use roadstead_tests::Place;

use super::mock::Mock;
use super::serving::fails_to_start;
use super::stage::Stage;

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
        let (place, identity, service) = (Place::fresh(), Mock::oauth(), Mock::awaiting_renewal());
        let mut bucket = place.bucket.by(&service.address);
        bucket.secret_key.clear();
        let setup = place
            .setup_by(&bucket, &[&format!("credentials: {credentials}")])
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
