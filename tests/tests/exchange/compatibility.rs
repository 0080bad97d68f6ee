//! Distribution's configurations, requests and cron jobs, freeing space on demand, and the
//! state that 0.7.0 stored.

mod certificates;
mod configuration;
mod example;
mod exchanges;
mod files;
mod free_space;
mod garbage_collect;
mod level_7;
mod mistakes;
mod providers;
mod requests;
