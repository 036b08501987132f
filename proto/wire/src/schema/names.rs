//! The names of schema types, compatibility levels and modes, as users and REST clients write them.

use crate::v1::{CompatibilityLevel, SchemaMode, SchemaType};

macro_rules! names {
    ($type:ty, $prefix:literal) => {
        impl $type {
            /// Returns the name in upper case, without the prefix that all values share.
            pub fn name(self) -> &'static str {
                self.as_str_name().trim_start_matches($prefix)
            }

            /// Parses a name in any case, with `-` or `_` between its words.
            pub fn from_name(name: &str) -> Option<Self> {
                let name = name.to_ascii_uppercase().replace('-', "_");
                Self::from_str_name(&[$prefix, &name].concat())
                    .filter(|value| *value != Self::Unspecified)
            }
        }
    };
}

names!(SchemaType, "SCHEMA_TYPE_");
names!(CompatibilityLevel, "COMPATIBILITY_LEVEL_");
names!(SchemaMode, "SCHEMA_MODE_");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_parsed_in_any_case() {
        let level = CompatibilityLevel::from_name("full-Transitive");
        assert_eq!(level.map(CompatibilityLevel::name), Some("FULL_TRANSITIVE"));
        assert_eq!(SchemaType::from_name("json"), Some(SchemaType::Json));
        assert_eq!(SchemaMode::from_name("unspecified"), None);
    }
}
