//! Parses query parameters and form fields.
//!
//! Unknown names are rejected, so that a typo is reported instead of ignored.

use std::collections::BTreeMap;
use std::str::FromStr;

use highwater_schemas::Unions;

use super::http_error::HttpError;

/// The parameters of a request, by name.
#[derive(Debug, Default)]
pub(super) struct Parameters {
    values: BTreeMap<String, String>,
}

impl Parameters {
    /// Parses a URL query or a form body. Rejects duplicates, and names that are not in `known`.
    pub(super) fn read(text: &[u8], known: &[&str]) -> Result<Self, HttpError> {
        let mut values = BTreeMap::new();
        for (name, value) in form_urlencoded::parse(text) {
            if !known.contains(&&*name) {
                let what = match known {
                    [] => "this request accepts none".to_owned(),
                    known => format!("expected one of {}", known.join(", ")),
                };
                return Err(HttpError::invalid(&name, format!("no such parameter; {what}")));
            }
            if values.insert(name.to_string(), value.into_owned()).is_some() {
                return Err(HttpError::invalid(&name, "is given twice"));
            }
        }
        Ok(Self { values })
    }

    /// Builds parameters from names and values. The last value of a name wins.
    pub(super) fn from_pairs(pairs: Vec<(&str, String)>) -> Self {
        Self { values: pairs.into_iter().map(|(name, value)| (name.to_owned(), value)).collect() }
    }

    /// Returns the value unchanged.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// Returns the trimmed value. An empty one counts as absent, because forms submit every field.
    pub(super) fn non_empty(&self, name: &str) -> Option<&str> {
        self.text(name).map(str::trim).filter(|text| !text.is_empty())
    }

    /// Returns how the parameter `unions` shows decoded Avro unions.
    pub(super) fn unions(&self) -> Result<Unions, HttpError> {
        let unions = self.non_empty("unions").map_or(Ok(Unions::Plain), str::parse);
        unions.map_err(|why| HttpError::invalid("unions", why))
    }

    /// Parses a boolean, which defaults to `false`.
    pub(super) fn boolean(&self, name: &str) -> Result<bool, HttpError> {
        match self.non_empty(name) {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(other) => {
                Err(HttpError::invalid(name, format!("must be true or false, not '{other}'")))
            }
        }
    }

    pub(super) fn dry_run(&self) -> Result<bool, HttpError> {
        self.safeguard("dry_run")
    }

    /// Parses a boolean that prevents a loss. It needs a value, so that a bare name is not false.
    pub(super) fn safeguard(&self, name: &str) -> Result<bool, HttpError> {
        match self.text(name).map(str::trim) {
            Some("") => Err(HttpError::invalid(name, "must be true or false")),
            _ => self.boolean(name),
        }
    }

    /// Parses an optional number.
    pub(super) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, HttpError> {
        let read = |text: &str| {
            text.parse().map_err(|_| {
                HttpError::invalid(name, format!("'{text}' is not a number in the valid range"))
            })
        };
        self.non_empty(name).map(read).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_parameter_is_rejected_by_name() {
        let known = ["key", "partition"];
        let read = |text: &str| Parameters::read(text.as_bytes(), &known);
        let values = read("key=customer%207&partition=3").unwrap();
        assert_eq!(
            (values.text("key"), values.number("partition").unwrap()),
            (Some("customer 7"), Some(3))
        );
        let error = read("partitoin=3").unwrap_err();
        assert_eq!(error.detail, "partitoin: no such parameter; expected one of key, partition");
        assert!(read("key=a&key=b").is_err());
        assert!(read("partition=-1").unwrap().number::<u32>("partition").is_err());
    }
}
