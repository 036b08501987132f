//! Highwater's side of `scripts/kafka/avro-oracle`: responds to each line of JSON with one line.

use std::error::Error;
use std::io;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_schemas::{Import, Schema, SchemaType};
use serde_json::{Value, json};

fn main() -> Result<(), Box<dyn Error>> {
    for line in io::stdin().lines() {
        let request: Value = serde_json::from_str(&line?)?;
        let mut response = json!({});
        let reader = parse(&request["reader"], &mut response["reader"])?;
        let writer = parse(&request["writer"], &mut response["writer"])?;
        if let (Some(reader), Some(writer)) = (reader, writer) {
            let reasons = reader.incompatibilities(&writer);
            response["rules"] = reasons.iter().map(|reason| reason.rule).collect();
            if let Some(payload) = request["payload"].as_str() {
                match writer.decode(&BASE64.decode(payload)?) {
                    Ok(value) => response["value"] = value.into(),
                    Err(error) => response["error"] = error.to_string().into(),
                }
            }
        }
        println!("{response}");
    }
    Ok(())
}

/// Parses the last of `texts` with the others as its imports, and stores its text or the error.
fn parse(texts: &Value, result: &mut Value) -> Result<Option<Schema>, Box<dyn Error>> {
    let texts: Vec<String> = serde_json::from_value(texts.clone())?;
    let (text, imports) = texts.split_last().ok_or("the request has no schema")?;
    let imports: Vec<_> = imports.iter().map(|text| Import { name: "reference", text }).collect();
    let schema = Schema::parse(SchemaType::Avro, text, &imports);
    *result = match &schema {
        Ok(schema) => json!({ "text": schema.text() }),
        Err(error) => json!({ "error": error.to_string() }),
    };
    Ok(schema.ok())
}
