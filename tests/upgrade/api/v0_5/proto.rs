//! The public items of `roadstead_proto` in release 0.5.0 that the earlier lists lack.

use roadstead_proto::*;

names! {
    roadstead_proto::digest_tag::{DigestTag, Suffix, cosign_subject, cosign_tags, is_attachment_tag,
        lists_signatures, referrers_subject, referrers_tag, subject_of};
}

structs! {
    digest_tag::DigestTag { subject, suffix };
}

variants! {
    digest_tag::Suffix { None, Signatures, Attestations, Sbom, Other };
}

members! {
    digest_tag::DigestTag { parse };
}
