//! The filters that select what a queue or a subscription receives.

use std::sync::Arc;

use super::parse::{self, Dialect};
use super::{Filter, FilterError, Scope, Term};

/// A filter on the key and the headers as they are stored. It needs neither the value nor a schema,
/// so it is cheap, and every node gets the same result at any time. Cheap to clone.
///
/// The metadata state machine parses these filters, so a change to their syntax or meaning needs a
/// new feature level.
#[derive(Clone, Debug)]
pub struct DeliveryFilter(Arc<Filter>);

impl DeliveryFilter {
    /// Parses a filter. Blank text gives `None`.
    pub fn parse(text: &str) -> Result<Option<Self>, FilterError> {
        let filter = parse::filter(text, Dialect::Delivery)?;
        Ok((!filter.is_empty()).then(|| Self(Arc::new(filter))))
    }

    /// Returns the filter that selects the same events as a search, if there is one. A search
    /// decodes keys, so it must compare only headers.
    pub fn equivalent_to(search: &Filter) -> Option<Self> {
        let mut terms = search.alternatives.iter().flatten();
        let has_only_headers = terms.all(|term| matches!(term.scope, Scope::Header(_)));
        Self::parse(&search.text).ok()?.filter(|_| has_only_headers)
    }

    /// The text that was parsed, without surrounding whitespace.
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// Whether both have the same terms in the same alternatives, whatever their order, spacing and
    /// spelling. Filters that differ otherwise may still select the same events.
    pub fn has_same_terms(&self, other: &Self) -> bool {
        let is_same = |one: &Vec<Term>, other: &Vec<Term>| is_same_set(one, other, Term::eq);
        is_same_set(&self.0.alternatives, &other.0.alternatives, is_same)
    }

    /// Whether an event with this key and these headers matches.
    pub fn matches<'a>(
        &self,
        key: Option<&[u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
    ) -> bool {
        let matches = |term: &Term| match &term.scope {
            Scope::Header(wanted) => headers
                .clone()
                .any(|(name, value)| name == wanted.as_bytes() && term.accepts(value, false)),
            _ => term.accepts(key, false),
        };
        self.0.alternatives.iter().any(|terms| terms.iter().all(&matches))
    }
}

fn is_same_set<T>(one: &[T], other: &[T], is_same: impl Fn(&T, &T) -> bool) -> bool {
    let includes = |all: &[T], some: &[T]| some.iter().all(|a| all.iter().any(|b| is_same(a, b)));
    includes(one, other) && includes(other, one)
}

impl PartialEq for DeliveryFilter {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for DeliveryFilter {}
