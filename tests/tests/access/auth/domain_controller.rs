//! A scripted Active Directory server without TLS.
//!
//! The messages follow RFC 4511. The attributes, referrals and bind errors are those of Samba 4.17.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use super::ber::{ENUMERATED, Element, SEQUENCE, SET};

pub(super) const BASE: &str = "DC=corp,DC=example";

const BIND_REQUEST: u8 = 0x60;
const BIND_RESPONSE: u8 = 0x61;
const UNBIND_REQUEST: u8 = 0x42;
const SEARCH_REQUEST: u8 = 0x63;
const SEARCH_ENTRY: u8 = 0x64;
const SEARCH_DONE: u8 = 0x65;
const SEARCH_REFERENCE: u8 = 0x73;

const AND: u8 = 0xa0;
const EQUALITY: u8 = 0xa3;
const PRESENT: u8 = 0x87;
const WHOLE_SUBTREE: u8 = 2;

const SUCCESS: u8 = 0;
const OPERATIONS_ERROR: u8 = 1;
const NO_SUCH_OBJECT: u8 = 32;
const INVALID_CREDENTIALS: u8 = 49;

/// Entries by DN.
type Entries = BTreeMap<String, Entry>;

#[derive(Default)]
struct Entry {
    attributes: BTreeMap<&'static str, String>,
    password: Option<&'static str>,
    refusal: Option<&'static str>,
    wrong_passwords: u32,
    /// What a bind is answered with, after the message's ID.
    reply: Option<Vec<u8>>,
}

pub(super) struct DomainController {
    address: SocketAddr,
    entries: Arc<Mutex<Entries>>,
}

pub(super) fn dn(name: &str) -> String {
    format!("CN={name},CN=Users,{BASE}")
}

impl DomainController {
    /// Serves the domain `CORP` until the test process exits.
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let server = Self {
            address: listener.local_addr().expect("an address"),
            entries: Arc::default(),
        };
        let configuration = format!("CN=Configuration,{BASE}");
        server.set("", "configurationNamingContext", &configuration);
        let partition = format!("CN=CORP,CN=Partitions,{configuration}");
        server.set(&partition, "nETBIOSName", "CORP");
        server.set(&partition, "nCName", BASE);
        let entries = Arc::clone(&server.entries);
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let entries = Arc::clone(&entries);
                thread::spawn(move || serve(stream, &entries));
            }
        });
        server
    }

    pub(super) fn url(&self) -> String {
        format!("ldap://{}", self.address)
    }

    pub(super) fn add_user(&self, name: &str, principal: &str, password: &'static str) {
        let attributes = [
            ("objectClass", "person"),
            ("sAMAccountName", name),
            ("userPrincipalName", principal),
            ("primaryGroupID", "513"),
            ("userAccountControl", "512"),
            ("accountExpires", "9223372036854775807"),
            ("pwdLastSet", "131000000000000000"),
        ];
        let entry = Entry {
            attributes: attributes
                .map(|(key, value)| (key, value.to_owned()))
                .into(),
            password: Some(password),
            ..Entry::default()
        };
        lock(&self.entries).insert(dn(name), entry);
    }

    pub(super) fn set(&self, dn: &str, attribute: &'static str, value: &str) {
        let mut entries = lock(&self.entries);
        let entry = entries.entry(dn.to_owned()).or_default();
        entry.attributes.insert(attribute, value.to_owned());
    }

    pub(super) fn withhold(&self, dn: &str, attribute: &str) {
        lock(&self.entries)
            .get_mut(dn)
            .expect("a user")
            .attributes
            .remove(attribute);
    }

    pub(super) fn wrong_passwords(&self, dn: &str) -> u32 {
        lock(&self.entries)[dn].wrong_passwords
    }

    /// Sets the bytes that follow the message ID in the response to a bind.
    pub(super) fn set_reply(&self, dn: &str, reply: Vec<u8>) {
        lock(&self.entries).get_mut(dn).expect("a user").reply = Some(reply);
    }

    /// Sets the Windows error code with which a bind with the correct password fails.
    pub(super) fn set_refusal(&self, dn: &str, code: Option<&'static str>) {
        lock(&self.entries).get_mut(dn).expect("a user").refusal = code;
    }
}

fn lock(entries: &Mutex<Entries>) -> MutexGuard<'_, Entries> {
    entries.lock().expect("no request has panicked")
}

fn serve(mut stream: TcpStream, entries: &Mutex<Entries>) {
    let mut is_bound = false;
    while let Some(message) = Element::read(&mut stream) {
        let [id, request, ..] = &message.children()[..] else {
            panic!("malformed LDAP message");
        };
        if request.tag == BIND_REQUEST
            && let Some(entry) = lock(entries).get(request.children()[1].text())
            && let Some(reply) = &entry.reply
        {
            let content = [id.clone().encode(), reply.clone()].concat();
            let _ = stream.write_all(&Element::new(SEQUENCE, content).encode());
            continue;
        }
        let responses = match request.tag {
            BIND_REQUEST => {
                let refusal = bind_refusal(&mut lock(entries), request);
                is_bound = refusal.is_none();
                vec![refusal.unwrap_or_else(|| result(BIND_RESPONSE, SUCCESS, ""))]
            }
            SEARCH_REQUEST if is_bound => search(&lock(entries), request),
            SEARCH_REQUEST => vec![result(SEARCH_DONE, OPERATIONS_ERROR, "bind first")],
            UNBIND_REQUEST => return,
            tag => panic!("unsupported LDAP operation {tag:#x}"),
        };
        let encode = |response| Element::constructed(SEQUENCE, [id.clone(), response]).encode();
        let bytes: Vec<u8> = responses.into_iter().flat_map(encode).collect();
        if stream.write_all(&bytes).is_err() {
            return;
        }
    }
}

fn result(tag: u8, code: u8, diagnostic: &str) -> Element {
    let code = Element::new(ENUMERATED, [code]);
    let matched_dn = Element::string("");
    Element::constructed(tag, [code, matched_dn, Element::string(diagnostic)])
}

fn bind_refusal(entries: &mut Entries, request: &Element) -> Option<Element> {
    let [_version, name, password] = &request.children()[..] else {
        panic!("malformed bind request");
    };
    let code = match entries.get_mut(name.text()) {
        Some(entry) if entry.password == Some(password.text()) => entry.refusal?,
        Some(entry) => {
            entry.wrong_passwords += 1;
            "52e"
        }
        None => "52e",
    };
    let diagnostic = format!(
        "80090308: LdapErr: DSID-0C0903A9, comment: AcceptSecurityContext error, data {code}, v1db1"
    );
    Some(result(BIND_RESPONSE, INVALID_CREDENTIALS, &diagnostic))
}

fn search(entries: &Entries, request: &Element) -> Vec<Element> {
    let [base, scope, .., filter, selection] = &request.children()[..] else {
        panic!("malformed search request");
    };
    let base = base.text();
    if !entries.keys().any(|dn| dn.ends_with(base)) {
        return vec![result(SEARCH_DONE, NO_SUCH_OBJECT, "")];
    }
    let is_subtree = scope.content == [WHOLE_SUBTREE];
    let mut responses = Vec::new();
    for (dn, entry) in entries {
        let is_in_scope = dn == base || (is_subtree && dn.ends_with(base));
        if is_in_scope && entry.matches(filter) {
            let fields = [Element::string(dn), entry.select(selection)];
            responses.push(Element::constructed(SEARCH_ENTRY, fields));
        }
    }
    if is_subtree && base == BASE {
        for partition in ["CN=Configuration", "DC=DomainDnsZones", "DC=ForestDnsZones"] {
            let url = Element::string(&format!("ldap://corp.example/{partition},{BASE}"));
            responses.push(Element::constructed(SEARCH_REFERENCE, [url]));
        }
    }
    responses.push(result(SEARCH_DONE, SUCCESS, ""));
    responses
}

impl Entry {
    fn attribute(&self, wanted: &Element) -> Option<(&str, &str)> {
        let mut attributes = self.attributes.iter();
        let (name, value) =
            attributes.find(|(name, _)| name.eq_ignore_ascii_case(wanted.text()))?;
        Some((*name, value.as_str()))
    }

    fn matches(&self, filter: &Element) -> bool {
        match filter.tag {
            AND => filter.children().iter().all(|part| self.matches(part)),
            EQUALITY => {
                let assertion = filter.children();
                self.attribute(&assertion[0])
                    .is_some_and(|(_, value)| value.eq_ignore_ascii_case(assertion[1].text()))
            }
            PRESENT => filter.text() == "objectClass" || self.attribute(filter).is_some(),
            tag => panic!("unsupported LDAP filter {tag:#x}"),
        }
    }

    /// Returns only the requested attributes.
    fn select(&self, selection: &Element) -> Element {
        let attributes = selection.children().into_iter().filter_map(|wanted| {
            let (name, value) = self.attribute(&wanted)?;
            let values = Element::constructed(SET, [Element::string(value)]);
            Some(Element::constructed(
                SEQUENCE,
                [Element::string(name), values],
            ))
        });
        Element::constructed(SEQUENCE, attributes)
    }
}
