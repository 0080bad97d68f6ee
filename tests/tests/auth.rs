//! Authentication, access rules, robot accounts and rate limits.

mod auth {
    mod external;
    mod fixture;
    mod limits;
    mod passwords;
    mod robots;
    mod routes;
    mod rules;
    mod sessions;
    mod token_server;
    mod workloads;
}
