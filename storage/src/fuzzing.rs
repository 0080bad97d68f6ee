//! Fuzz checks of the formats of this crate. Each value has exactly one encoding.

use roadstead_fuzzing::{Parser, accepted};
use uuid::Uuid;

use crate::{Checkpoint, Marker};

roadstead_fuzzing::parsers! {
    fuzz_markers: MARKERS,
    fuzz_checkpoints: CHECKPOINTS,
}

const MARKERS: Parser = Parser {
    seeds: || {
        let marker = Marker {
            cluster_id: Uuid::from_u128(7),
            incarnation: 2,
        };
        vec![marker.encode().into()]
    },
    check: |input| {
        accepted(Marker::decode(input))
            .inspect(|marker| assert_eq!(marker.encode().as_bytes(), input))
            .is_some()
    },
};

const CHECKPOINTS: Parser = Parser {
    seeds: || vec![Checkpoint::new(7, "tag").expect("a short payload").encode()],
    check: |input| {
        accepted(Checkpoint::decode(input))
            .inspect(|checkpoint| assert_eq!(checkpoint.encode(), input))
            .is_some()
    },
};
