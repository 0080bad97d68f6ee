//! Why a manifest does not satisfy a rule.

/// The Unix time after which a valid signature must be verified again.
pub(super) type ValidUntil = i64;

/// Ordered by how close the signature came to being valid. Clients see the closest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("no signature was found")]
    Unsigned,
    #[error("the policy does not accept {0} signatures")]
    OtherTool(&'static str),
    #[error("the signature is malformed or too large")]
    Malformed,
    #[error("the signature's content is missing from the repository")]
    Missing,
    #[error("the signature uses an unsupported {0}")]
    Unsupported(&'static str),
    #[error("the cosign signature was not made with a trusted key")]
    UntrustedKey,
    #[error("the keyless signature does not verify against the trusted root: {0}")]
    Unverified(String),
    #[error("the notation signature does not match its certificate")]
    Invalid,
    #[error("the signing certificate does not chain to the trust store")]
    UntrustedCertificate,
    #[error("the signing certificate is not valid for code signing")]
    CertificateUsage,
    #[error("a certificate in the signing chain is not valid yet")]
    CertificateNotYetValid,
    #[error("a certificate in the signing chain has expired")]
    CertificateExpired,
    #[error("the certificate subject {0:?} is not a trusted identity")]
    UntrustedIdentity(String),
    #[error("the signer {subject:?} from {issuer:?} is not a trusted identity")]
    UntrustedSigner { subject: String, issuer: String },
    #[error("the signature is for another image")]
    OtherImage,
    #[error("the signature has expired")]
    Expired,
}

impl From<serde_json::Error> for Rejection {
    fn from(_: serde_json::Error) -> Self {
        Self::Malformed
    }
}

impl From<base64::DecodeError> for Rejection {
    fn from(_: base64::DecodeError) -> Self {
        Self::Malformed
    }
}
