//! What the answer to a question about a loss covers, in the CLI and the console.

use std::fmt;

use crate::views::inspection::LossPreview;

/// The object and the size of the loss that a user was shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consent {
    /// Empty if the object has none, or the preview has failed.
    id: String,
    /// `None` if the user has accepted an unknown number.
    count: Option<u64>,
}

impl Consent {
    /// Returns what confirming `preview` agrees to.
    pub fn to(preview: &LossPreview) -> Self {
        let losses = preview.losses.iter().map(|it| it.count.unwrap_or(1));
        let count = preview.events.map(|events| losses.fold(events, u64::saturating_add));
        Self { id: preview.id.clone(), count }
    }

    /// Reads the output of `Display`.
    pub fn parse(text: &str) -> Option<Self> {
        let (id, count) = text.rsplit_once(':')?;
        let count = if count.is_empty() { None } else { Some(count.parse().ok()?) };
        Some(Self { id: id.to_owned(), count })
    }

    /// Returns false if the object was replaced, or the count has risen from zero or has doubled.
    pub fn covers(&self, current: &LossPreview) -> bool {
        let now = Self::to(current);
        let is_similar = |asked: u64| now.count.is_some_and(|now| now == 0 || now / 2 < asked);
        (self.id.is_empty() || self.id == now.id) && self.count.is_none_or(is_similar)
    }
}

impl fmt::Display for Consent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.id)?;
        self.count.map_or(Ok(()), |count| write!(f, "{count}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consent_covers_the_same_object_until_its_count_rises_from_zero_or_doubles() {
        let preview =
            |id: &str, events| LossPreview { id: id.into(), events, ..Default::default() };
        for (asked, id, now, is_covered) in [
            (Some(0), "a", Some(0), true),
            (Some(0), "a", Some(1), false),
            (Some(5), "a", Some(9), true),
            (Some(5), "a", Some(10), false),
            (Some(5), "a", None, false),
            (Some(5), "b", Some(5), false),
            (None, "a", Some(1_000), true),
            (None, "b", None, false),
        ] {
            let consent = Consent::parse(&Consent::to(&preview("a", asked)).to_string()).unwrap();
            assert_eq!(consent.covers(&preview(id, now)), is_covered, "{asked:?} {id} {now:?}");
        }
    }
}
