//! The public items of `roadstead_proto` in release 0.2.0.

use roadstead_proto::*;

names! {
    roadstead_proto::{Algorithm, ContentRange, Descriptor, Digest, ErrorCode, Hasher, Manifest,
        MediaType, Reference, RepositoryGlob, RepositoryName, Tag, UploadId};
    roadstead_proto::descriptor::{Descriptor, Platform};
    roadstead_proto::digest::{Algorithm, Digest, DigestError, Hasher};
    roadstead_proto::error_code::{ErrorCode};
    roadstead_proto::glob::{GlobError, RepositoryGlob};
    roadstead_proto::limits::{DESCRIPTORS_MAX, DIGEST_BYTES_MAX, MEDIA_TYPE_BYTES_MAX,
        NAME_BYTES_MAX, NESTING_MAX, TAG_BYTES_MAX};
    roadstead_proto::manifest::{Content, Manifest, ManifestError, Requirement};
    roadstead_proto::media_type::{DOCKER_MANIFEST, DOCKER_MANIFEST_LIST, MANIFESTS, MediaType,
        MediaTypeError, OCI_IMAGE_INDEX, OCI_IMAGE_MANIFEST};
    roadstead_proto::name::{NameError, RepositoryName};
    roadstead_proto::reference::{Reference, ReferenceError, Tag, TagError};
    roadstead_proto::upload::{ContentRange, ContentRangeError, UploadId, UploadIdError};
    roadstead_proto::wildcard::{matches, matches_repository};
}

structs! {
    ContentRange { start, .. };
    Descriptor { media_type, digest, size, urls, annotations, platform, artifact_type };
    Manifest { media_type, content, subject, artifact_type, annotations };
    descriptor::Platform { architecture, os };
    manifest::Requirement { digest, is_manifest, is_child, is_optional, platform };
}

enums! {
    Algorithm { Sha256, Sha512 };
    ErrorCode { BlobUnknown, BlobUploadInvalid, BlobUploadUnknown, DigestInvalid,
        ManifestBlobUnknown, ManifestInvalid, ManifestUnknown, NameInvalid, NameUnknown,
        PaginationNumberInvalid, RangeInvalid, SizeInvalid, TagInvalid, Unauthorized, Denied,
        Unsupported, TooManyRequests, Unavailable, Unknown };
    Hasher { Sha256(_), Sha512(_) };
    Reference { Tag(_), Digest(_) };
    digest::DigestError { Malformed(_), UnsupportedAlgorithm(_), WrongLength { algorithm, expected,
        actual }, NotHexadecimal(_) };
    manifest::Content { Image { config, layers }, Index { manifests } };
    manifest::ManifestError { Malformed(_), TooDeep, TooManyDescriptors(_), UnsupportedMediaType(_),
        MediaTypeMismatch { header, body }, Ambiguous(_), Missing(_) };
    name::NameError { Empty, TooLong(_), Malformed(_) };
    reference::ReferenceError { Tag(_), Digest(_) };
}

members! {
    Algorithm { ALL, digest, hex_digits, name };
    ContentRange { length };
    Digest { algorithm, as_str, hex };
    ErrorCode { as_str };
    Hasher { algorithm, finish, new, restore, save, update };
    Manifest { layers, parse, requirements };
    MediaType { as_str, is_non_distributable };
    RepositoryGlob { as_str, matches };
    RepositoryName { as_str };
    Tag { as_str };
    UploadId { new };
}
