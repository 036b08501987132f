//! Tests of share group membership.
