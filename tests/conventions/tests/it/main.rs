//! Tests of repository-wide conventions, in one binary.

mod adr_index;
mod architecture;
mod authorization;
mod broker_directories;
mod docs;
mod imports;
mod messages;
mod monitoring;
mod packages;
mod platforms;
