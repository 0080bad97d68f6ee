//! Maps errors to gRPC statuses.
//!
//! Unlike registry clients, operators see the causes of an error.

use roadstead_cluster::{CommandError, Error};
use tonic::{Code, Status};

use super::{OperationError, RegistryError, with_causes};

/// Converts a registry error to a gRPC status.
pub fn of(error: &RegistryError) -> Status {
    Status::new(code(error), with_causes(error))
}

/// Converts a failure to check credentials. The caller may be a stranger, so only the log gets the
/// causes.
pub fn of_authentication(error: &RegistryError) -> Status {
    tracing::warn!(error = with_causes(error), "failed to check credentials");
    Status::new(
        code(error),
        format!("cannot check the credentials: {error}"),
    )
}

/// Converts a metadata error to a gRPC status.
pub fn of_metadata(error: Error) -> Status {
    match error {
        Error::FeatureLevel { .. } => Status::failed_precondition(error.to_string()),
        Error::Unavailable(_) => {
            Status::unavailable(format!("{}; {}", with_causes(&error), Error::QUORUM_HINT))
        }
        error => of(&RegistryError::metadata(error)),
    }
}

impl From<RegistryError> for Status {
    fn from(error: RegistryError) -> Self {
        of(&error)
    }
}

impl From<OperationError> for Status {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Invalid(message) => Self::invalid_argument(message),
            OperationError::NotFound(message) => Self::not_found(message),
            OperationError::Conflict(message) => Self::failed_precondition(message),
            OperationError::Registry(error) => of(&error),
            OperationError::Metadata(error) => of_metadata(error),
        }
    }
}

fn code(error: &RegistryError) -> Code {
    use RegistryError as E;
    match error {
        E::PathUnknown(_)
        | E::NameUnknown(_)
        | E::BlobUnknown(_)
        | E::ManifestUnknown(_)
        | E::TagUnknown(_)
        | E::UploadUnknown(_)
        | E::ManifestBlobsUnknown(_) => Code::NotFound,
        E::NameInvalid(_)
        | E::TagInvalid(_)
        | E::DigestInvalid(_)
        | E::ParameterMissing(_)
        | E::PageInvalid { .. }
        | E::RangeUnsatisfiable { .. }
        | E::RangeOutOfOrder { .. }
        | E::RangeInvalid(_)
        | E::SizeMismatch { .. }
        | E::DigestMismatch { .. }
        | E::BodyBroken
        | E::BodySlow
        | E::ManifestInvalid(_)
        | E::ManifestForbidden(_)
        | E::ManifestBroken
        | E::ManifestSlow
        | E::ManifestTooLarge
        | E::ManifestTooComplex
        | E::TooManyTags(_) => Code::InvalidArgument,
        E::MethodUnknown { .. }
        | E::StillReferenced { .. }
        | E::DeleteDisabled
        | E::Denied(_)
        | E::ReadOnly
        | E::CacheReadOnly
        | E::CollectionStopped(_)
        | E::StoreChanged
        | E::StoreRefuses(_) => Code::FailedPrecondition,
        E::TooMany(_) | E::UpstreamThrottled(_) | E::Short(_) | E::NoSpace(_) | E::Crowded(_) => {
            Code::ResourceExhausted
        }
        E::Deleting
        | E::UploadMoving
        | E::Unhealthy
        | E::Draining
        | E::Waiting
        | E::Importing
        | E::Unavailable { .. } => Code::Unavailable,
        E::BlobDamaged { .. } => Code::DataLoss,
        E::Internal(_) => Code::Internal,
    }
}

/// Converts the failure of a command, or a refusal that any command can receive.
pub fn of_command(error: CommandError) -> Status {
    match error {
        CommandError::Failed(error) => of_metadata(error),
        error => of(&error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_distinguish_not_found_refused_and_retryable() {
        let unavailable = RegistryError::Unavailable {
            what: "the metadata",
            source: "no leader".into(),
        };
        let paused = RegistryError::CollectionStopped("paused".to_owned());
        for (error, expected, words) in [
            (
                RegistryError::UploadUnknown("x".to_owned()),
                Code::NotFound,
                "`x`",
            ),
            (
                RegistryError::ReadOnly,
                Code::FailedPrecondition,
                "readonly",
            ),
            (paused, Code::FailedPrecondition, "paused"),
            (RegistryError::Draining, Code::Unavailable, "stopping"),
            (unavailable, Code::Unavailable, "try again later: no leader"),
            (RegistryError::internal("a rule"), Code::Internal, "a rule"),
        ] {
            let status = of(&error);
            assert_eq!(status.code(), expected, "{error}");
            assert!(status.message().contains(words), "{status:?}");
        }
    }
}
