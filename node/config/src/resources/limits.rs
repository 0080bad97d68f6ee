//! Limits of resource documents.

use std::time::Duration;

use roadstead_cluster::metadata::limits::{PULL_RESOLUTION_MS, ROBOT_DESCRIPTION_BYTES_MAX};

/// Bytes in one file.
pub const FILE_BYTES_MAX: usize = 4 << 20;

/// Bytes in a description.
pub(super) const DESCRIPTION_BYTES_MAX: usize = ROBOT_DESCRIPTION_BYTES_MAX;

/// Bytes in the name of a project.
pub(super) const PROJECT_NAME_BYTES_MAX: usize = 128;

/// Bytes in the name of a user, a group or a robot, without its project.
pub(super) const NAME_BYTES_MAX: usize = 64;

/// Bytes in the name of a member, with the prefix of its source.
pub(super) const MEMBER_BYTES_MAX: usize = 255;

/// Bytes in the login name of a robot. A client cannot send a longer user name.
pub(super) const LOGIN_BYTES_MAX: usize = 255;

/// Members of one project. Each request to the project is compared with all of them.
pub const MEMBERS_MAX: usize = 1_000;

/// Repository patterns of one member.
pub(super) const MEMBER_PATTERNS_MAX: usize = 32;

/// Encoded bytes of a project's policy, which each push to the project decodes.
pub(super) const PROJECT_POLICY_BYTES_MAX: usize = 64 << 10;

/// Quotas in a project's policy. Each one is a series in the metrics.
pub(super) const PROJECT_QUOTAS_MAX: usize = 32;

/// The shortest time without pulls after which a project's retention rule removes an image. A
/// shorter one would need finer pull times, and so would change how the whole cluster records them.
pub(super) const PULL_WINDOW_MIN: Duration = Duration::from_millis(12 * PULL_RESOLUTION_MS);

/// Bytes in a password. bcrypt ignores any beyond 72.
pub(super) const PASSWORD_BYTES: std::ops::RangeInclusive<usize> = 8..=72;
