//! Source checks that protect the design. Each rule is also tested against a seeded violation.

mod tidy {
    mod crates;
    mod forbidden;
    mod layers;
    mod source;
    mod text;
}
