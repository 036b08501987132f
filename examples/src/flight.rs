//! Reads departures from the flights file and converts them to and from JSON events.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;

use anyhow::Context;
use flate2::read::GzDecoder;
use serde::{Deserialize, Deserializer, Serialize};

/// A row of the file. Durations in minutes and local times (`517` is 5:17) are `None` where the
/// file has NA, as for a cancelled flight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names are the data set's own columns")]
pub struct Row {
    pub year: u16,
    pub month: u8,
    pub day: u8,
    #[serde(deserialize_with = "number_or_na")]
    pub dep_time: Option<i32>,
    pub sched_dep_time: i32,
    #[serde(deserialize_with = "number_or_na")]
    pub dep_delay: Option<i32>,
    #[serde(deserialize_with = "number_or_na")]
    pub arr_time: Option<i32>,
    pub sched_arr_time: i32,
    #[serde(deserialize_with = "number_or_na")]
    pub arr_delay: Option<i32>,
    pub carrier: String,
    pub flight: u32,
    pub tailnum: String,
    pub origin: String,
    pub dest: String,
    #[serde(deserialize_with = "number_or_na")]
    pub air_time: Option<i32>,
    pub distance: u32,
    pub hour: u8,
    pub minute: u8,
    pub time_hour: String,
}

/// The published event: a row and its index in the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departure {
    /// The zero-based row index.
    pub sequence: u64,
    /// The flight's columns.
    #[serde(flatten)]
    pub row: Row,
}

impl Departure {
    /// Returns the tail number (`NA` if unknown), which keeps the flights of one aircraft in order.
    pub fn key(&self) -> &str {
        &self.row.tailnum
    }

    /// Serializes the event's value.
    pub fn to_json(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(self)
    }

    /// Parses an event's value.
    pub fn from_json(value: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(value)
    }
}

/// Deserializes a number, mapping NA and null to `None`.
fn number_or_na<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i32>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Cell {
        Number(i32),
        Text(String),
    }
    match Option::<Cell>::deserialize(deserializer)? {
        None => Ok(None),
        Some(Cell::Number(number)) => Ok(Some(number)),
        Some(Cell::Text(text)) if text == "NA" => Ok(None),
        Some(Cell::Text(text)) => {
            Err(serde::de::Error::custom(format!("'{text}' is neither a number nor NA")))
        }
    }
}

/// Returns the departures of a flights file in order. A `.gz` file is decompressed.
pub fn departures(
    path: &Path,
) -> anyhow::Result<impl Iterator<Item = anyhow::Result<Departure>> + Send + use<>> {
    let name = path.display().to_string();
    let file = File::open(path).with_context(|| format!("cannot open {name}"))?;
    let file = BufReader::with_capacity(1 << 16, file);
    let compressed = path.extension().is_some_and(|extension| extension == "gz");
    let bytes: Box<dyn Read + Send> =
        if compressed { Box::new(GzDecoder::new(file)) } else { Box::new(file) };
    let rows = csv::Reader::from_reader(bytes).into_deserialize::<Row>();
    Ok((0_u64..).zip(rows).map(move |(sequence, row)| {
        let row = row.with_context(|| format!("{name}, row {sequence}"))?;
        Ok(Departure { sequence, row })
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Vec<Departure> {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/data/flights-week1.csv.gz");
        departures(Path::new(file)).unwrap().collect::<Result<_, _>>().unwrap()
    }

    #[test]
    fn sample_is_the_first_week_of_january() {
        let sample = sample();
        assert_eq!(sample.len(), 6_099);
        assert!(sample.iter().all(|event| event.row.month == 1 && event.row.day <= 7));
        assert_eq!((sample[0].key(), sample[0].sequence), ("N14228", 0));
        assert_eq!(sample[6_098].sequence, 6_098);
    }

    #[test]
    fn missing_tail_numbers_keep_the_key_na_and_missing_numbers_are_absent() {
        let sample = sample();
        let cancelled: Vec<_> =
            sample.iter().filter(|event| event.row.dep_time.is_none()).collect();
        assert!(!cancelled.is_empty());
        assert!(cancelled.iter().all(|event| event.row.air_time.is_none()));
        assert!(sample.iter().any(|event| event.key() == "NA"));
    }

    #[test]
    fn events_round_trip_through_json() {
        for event in sample().iter().step_by(97) {
            assert_eq!(Departure::from_json(&event.to_json().unwrap()).unwrap(), *event);
        }
    }
}
