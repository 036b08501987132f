//! Tests of the example programs, in one binary.

mod dev_certs;
