//! Empty. Remove `protobuf` from your `[patch.crates-io]` section: only `raft-proto` is needed.
