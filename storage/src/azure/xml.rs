//! Deserializes the XML of a response.

use quick_xml::events::Event;
use quick_xml::{DeError, Reader};
use serde::de::DeserializeOwned;

use crate::limits::XML_PARENTS_MAX;

pub(super) fn parse<T: DeserializeOwned>(xml: &[u8]) -> Result<T, DeError> {
    let mut reader = Reader::from_reader(xml);
    reader.config_mut().expand_empty_elements = true;
    let (mut parents, mut follows_start) = (0, false);
    while parents <= XML_PARENTS_MAX {
        match reader.read_event()? {
            Event::Start(_) if follows_start => parents += 1,
            Event::Start(_) => follows_start = true,
            Event::End(_) => follows_start = false,
            Event::Eof => return quick_xml::de::from_reader(xml),
            _ => {}
        }
    }
    Err(DeError::Custom("too many nested elements".to_owned()))
}
