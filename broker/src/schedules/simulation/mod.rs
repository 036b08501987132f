//! Simulates schedules.
