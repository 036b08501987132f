//! Lets event filters search decoded records.

use std::borrow::Cow;

use highwater_filter::Searchable;

use super::DecodedRecord;

impl Searchable for DecodedRecord {
    fn key(&self) -> Option<Cow<'_, [u8]>> {
        self.readable_key()
    }

    fn value(&self) -> Option<Cow<'_, [u8]>> {
        self.readable_value()
    }

    fn headers(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        self.stored.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref()))
    }

    fn quotes_numbers(&self) -> bool {
        self.value_quotes_numbers()
    }
}

#[cfg(test)]
mod tests {
    use highwater_filter::Filter;
    use highwater_schemas::SchemaType;

    use super::super::{Decoded, SchemaSource};
    use super::*;

    #[test]
    fn quoted_numbers_of_avro_and_protobuf_are_compared_as_numbers() {
        for (schema_type, expected) in
            [(SchemaType::Avro, true), (SchemaType::Protobuf, true), (SchemaType::Json, false)]
        {
            let schema = Some(SchemaSource { id: 1, schema_type, subject: "a".into() }.into());
            let json = Ok(r#"{"cents":"1250","amount":"-12.30"}"#.to_owned());
            let record = DecodedRecord {
                value: Some(Box::new(Decoded { schema, json })),
                ..Default::default()
            };
            let finds = |filter| Filter::parse(filter).unwrap().matches(&record);
            for filter in ["json.cents>=200", "json.cents=1250", "json.amount<0"] {
                assert_eq!(finds(filter), expected, "{schema_type}: {filter}");
            }
            assert!(finds(r#"json.cents="1250""#) && !finds("json.cents<200"));
        }
    }
}
