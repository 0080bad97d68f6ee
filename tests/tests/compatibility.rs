//! Distribution's configurations, requests and cron jobs, and freeing space on demand.

mod certificates;
mod configuration;
mod example;
mod exchanges;
mod files;
mod free_space;
mod garbage_collect;
mod mistakes;
mod providers;
mod requests;
