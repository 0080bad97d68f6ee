//! The web UI and the JSON API over plain HTTP, and the commands that share their queries.
//! `make browser` tests the pages in Chromium.

mod web {
    mod access;
    mod actions;
    mod artifacts;
    mod fixture;
    mod images;
    mod listings;
    mod serving;
}
