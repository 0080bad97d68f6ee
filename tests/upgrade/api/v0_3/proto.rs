//! The public items of `roadstead_proto` in release 0.3.0 that the earlier list lacks.

use roadstead_proto::*;

members! {
    Manifest { parse_pushed };
}
