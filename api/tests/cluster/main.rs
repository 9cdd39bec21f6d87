//! Real processes under faults and load: killed leaders, peers of other clusters, many clients, full disks, clocks that
//! jump.

mod backup;
#[path = "../cli_process/mod.rs"]
mod cli_process;
#[path = "../edge/client.rs"]
mod client;
mod clock;
mod corruptions;
mod crowd;
mod damage;
mod disk;
mod error_codes;
mod framed;
mod frozen;
mod give_up;
mod kill;
mod life_cycle;
mod log_level;
mod marks;
mod mirrors;
mod moves;
mod nodes;
#[path = "../edge/operator.rs"]
mod operator;
mod placement;
mod rebalance;
mod recover;
mod repair;
mod resend;
mod spread;
mod stand_in;
mod strangers;
mod tier;
mod traces;
mod unknown;
mod upgrade;
mod work_queue;
mod zones;
