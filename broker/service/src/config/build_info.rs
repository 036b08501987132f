//! What a broker reports about the build of its program.

/// The commit and optimization of the program that runs a broker.
///
/// The program passes these in. If the libraries embedded them, every commit would rebuild them.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct BuildInfo {
    /// The abbreviated commit.
    pub commit: &'static str,
    /// Whether the build is fully optimized. The profiles `dev` and `quick` are not.
    pub is_optimized: bool,
}

impl Default for BuildInfo {
    fn default() -> Self {
        Self { commit: crate::metrics::UNKNOWN_COMMIT, is_optimized: !cfg!(debug_assertions) }
    }
}
