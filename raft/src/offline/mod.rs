//! Works on the data of a node that is not running: back up, recover, repair, restore, salvage.

pub mod recover;
pub mod repair;
mod replay;
pub mod restore;
mod restore_member;
pub mod restore_seed;
pub mod salvage;
pub mod stopped;
