//! Distribution's configurations, requests and cron jobs, and freeing space on demand.

mod compatibility {
    mod configuration;
    mod exchanges;
    mod free_space;
    mod garbage_collect;
    mod requests;
}
