//! Tests of the coordinator's rules.
