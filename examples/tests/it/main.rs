//! The example programs, and the house rules of the whole repository, in one binary.

mod architecture;
mod authorization;
mod broker_directories;
mod dev_certs;
mod docs;
mod imports;
mod messages;
mod monitoring;
mod packages;
