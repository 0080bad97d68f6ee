//! Makes a report or an SBOM small enough to submit, without losing a finding or a package.
//!
//! Scanners list every file of every package, and have no option to leave them out.

use std::cell::Cell;
use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::{fmt, fs};

use roadstead_gate::vulnerabilities::REPORT_BYTES_MAX;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use crate::workspace::failed;

/// The fields that each attempt drops, in addition to those of the attempts before it.
const DROPPED: [&[&str]; 3] = [
    &["InstalledFiles", "files"],
    &[
        "CVSS",
        "Description",
        "References",
        "VendorSeverity",
        "cpes",
        "cvss",
        "description",
        "ignoredMatches",
        "matchDetails",
        "urls",
        "vulnerabilities",
    ],
    &["Packages"],
];

/// Returns the content of a file, which is unchanged if it is small enough.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, String> {
    read_within(path, REPORT_BYTES_MAX)
}

fn read_within(path: &Path, limit: u64) -> Result<Vec<u8>, String> {
    if fs::metadata(path).map_err(failed)?.len() <= limit {
        return fs::read(path).map_err(failed);
    }
    for attempts in 1..=DROPPED.len() {
        let (dropped, room) = (DROPPED[..attempts].concat(), Cell::new(limit));
        let file = BufReader::new(File::open(path).map_err(failed)?);
        let reducer = Reducer {
            dropped: &dropped,
            room: &room,
        };
        match reducer.deserialize(&mut serde_json::Deserializer::from_reader(file)) {
            Ok(document) => match document.to_string() {
                content if content.len() as u64 <= limit => return Ok(content.into()),
                _ => {}
            },
            Err(_) if room.get() == 0 => {}
            Err(error) => return Err(format!("the scanner's report is malformed: {error}")),
        }
    }
    Err(format!(
        "the scanner's report is larger than {} MiB, even without its lists of files",
        limit >> 20
    ))
}

/// Reads a document without the dropped fields, and without the file components of an SBOM.
#[derive(Clone, Copy)]
struct Reducer<'a> {
    dropped: &'a [&'a str],
    /// Bytes that may still be kept. It bounds the memory.
    room: &'a Cell<u64>,
}

impl Reducer<'_> {
    fn keep<T, E: Error>(self, bytes: usize, value: T) -> Result<T, E> {
        self.room.update(|it| it.saturating_sub(bytes as u64 + 2));
        match self.room.get() {
            0 => Err(E::custom("too large")),
            _ => Ok(value),
        }
    }
}

impl<'de> DeserializeSeed<'de> for Reducer<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Reducer<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        self.keep(0, Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        self.keep(0, value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        self.keep(0, value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        self.keep(0, value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        self.keep(0, value.into())
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        self.keep(value.len(), value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let (mut list, mut room) = (Vec::new(), self.room.get());
        while let Some(item) = items.next_element_seed(self)? {
            if item["type"] == "file" && item.get("bom-ref").is_some() {
                self.room.set(room);
            } else {
                room = self.room.get();
                list.push(item);
            }
        }
        self.keep(0, list.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some(name) = fields.next_key::<String>()? {
            if self.dropped.contains(&name.as_str()) {
                fields.next_value::<IgnoredAny>()?;
            } else {
                object.insert(self.keep(name.len(), name)?, fields.next_value_seed(self)?);
            }
        }
        self.keep(0, object.into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn reduced(document: &Value, limit: u64) -> Result<Value, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, document.to_string()).unwrap();
        Ok(serde_json::from_slice(&read_within(file.path(), limit)?).unwrap())
    }

    #[test]
    fn drops_only_as_much_as_needed_and_never_a_finding() {
        let finding = json!({"VulnerabilityID": "CVE-2099-0001", "Description": "a".repeat(500)});
        let package = json!({"Name": "demo", "InstalledFiles": vec!["/usr/bin/demo"; 500]});
        let report = json!({"Packages": [package], "Vulnerabilities": [finding]});
        assert_eq!(reduced(&report, 100_000).unwrap(), report);
        assert_eq!(
            reduced(&report, 1_000).unwrap(),
            json!({"Packages": [{"Name": "demo"}], "Vulnerabilities": [finding]})
        );
        assert_eq!(
            reduced(&report, 100).unwrap()["Packages"],
            json!([{"Name": "demo"}])
        );
        assert_eq!(
            reduced(&report, 70).unwrap(),
            json!({"Vulnerabilities": [{"VulnerabilityID": "CVE-2099-0001"}]})
        );
        assert!(reduced(&report, 10).unwrap_err().contains("larger than"));
    }

    #[test]
    fn an_sbom_keeps_its_packages() {
        let mut components = vec![json!({"bom-ref": "f", "type": "file"}); 500];
        components.push(json!({"bom-ref": "p", "type": "library"}));
        let sbom = reduced(&json!({"components": components}), 200).unwrap();
        assert_eq!(sbom, json!({"components": [components[500]]}));
    }
}
