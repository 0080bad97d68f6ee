//! The type configuration for openraft, and the on-disk encoding of its types.
//!
//! The stores contain only our own protobuf messages, because openraft's structs change between
//! releases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::{fmt, io};

use openraft::EntryPayload;
use openraft::impls::leader_id_std;
use openraft::vote::RaftLeaderId;
use prost::Message;
use roadstead_proto::rpc::metadata::{Command, Response};
use roadstead_proto::rpc::raft;

openraft::declare_raft_types!(
    /// The application types that openraft works with.
    pub(crate) TypeConfig:
        D = Proposal,
        R = Response,
        NodeId = u64,
        Node = Peer,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
);

pub(crate) type LeaderId = leader_id_std::LeaderId<u64, u64>;
pub(crate) type CommittedLeaderId = <LeaderId as RaftLeaderId>::Committed;
pub(crate) type LogId = openraft::LogId<CommittedLeaderId>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, Peer>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type Applied = (Option<LogId>, StoredMembership);

/// The command in a log entry. Raft copies an entry for the state machine and for each follower.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Proposal(pub(crate) Arc<Command>);

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The action may contain a whole manifest, so log only its size.
        write!(f, "command of {} bytes", self.0.encoded_len())
    }
}

/// A node's entry in the Raft membership.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Peer {
    /// The random instance ID of the node's data directory.
    pub(crate) instance: String,
    /// The address of the node's peer port. Empty for a standalone node.
    pub(crate) address: String,
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("the Raft log contains {what}"),
    )
}

pub(crate) fn encode_log_id(log_id: &LogId) -> raft::LogId {
    raft::LogId {
        term: log_id.leader_id.term,
        index: log_id.index,
    }
}

pub(crate) fn decode_log_id(log_id: &raft::LogId) -> LogId {
    LogId::new(CommittedLeaderId::from(log_id.term), log_id.index)
}

pub(crate) fn vote_message(vote: &Vote) -> raft::Vote {
    raft::Vote {
        term: vote.leader_id.term,
        node: vote.leader_id.voted_for,
        is_committed: vote.committed,
    }
}

pub(crate) fn vote_of(message: &raft::Vote) -> Vote {
    let leader_id = leader_id_std::LeaderId {
        term: message.term,
        voted_for: message.node,
    };
    Vote {
        leader_id,
        committed: message.is_committed,
    }
}

pub(crate) fn encode_vote(vote: &Vote) -> Vec<u8> {
    vote_message(vote).encode_to_vec()
}

pub(crate) fn decode_vote(bytes: &[u8]) -> io::Result<Vote> {
    let vote = raft::Vote::decode(bytes).map_err(|_| invalid("a malformed vote"))?;
    Ok(vote_of(&vote))
}

pub(crate) fn entry_message(entry: &Entry) -> raft::Entry {
    let payload = match &entry.payload {
        EntryPayload::Blank => raft::entry::Payload::Blank(raft::Blank {}),
        EntryPayload::Normal(proposal) => raft::entry::Payload::Command((*proposal.0).clone()),
        EntryPayload::Membership(membership) => {
            raft::entry::Payload::Membership(encode_membership(membership))
        }
    };
    let log_id = Some(encode_log_id(&entry.log_id));
    raft::Entry {
        log_id,
        payload: Some(payload),
    }
}

pub(crate) fn encode_entry(entry: &Entry) -> Vec<u8> {
    entry_message(entry).encode_to_vec()
}

pub(crate) fn decode_entry(bytes: &[u8]) -> io::Result<Entry> {
    let entry = raft::Entry::decode(bytes).map_err(|_| invalid("a malformed entry"))?;
    entry_of(entry)
}

pub(crate) fn entry_of(entry: raft::Entry) -> io::Result<Entry> {
    let log_id = entry
        .log_id
        .ok_or_else(|| invalid("an entry without an ID"))?;
    let payload = match entry.payload {
        Some(raft::entry::Payload::Blank(_)) => EntryPayload::Blank,
        Some(raft::entry::Payload::Command(command)) => {
            EntryPayload::Normal(Proposal(command.into()))
        }
        Some(raft::entry::Payload::Membership(membership)) => {
            EntryPayload::Membership(decode_membership(&membership)?)
        }
        None => {
            return Err(invalid("an entry type that this version does not support"));
        }
    };
    Ok(Entry {
        log_id: decode_log_id(&log_id),
        payload,
    })
}

fn encode_membership(membership: &Membership) -> raft::Membership {
    let voters = |nodes: &BTreeSet<u64>| raft::Voters {
        nodes: nodes.iter().copied().collect(),
    };
    let node = |(id, peer): (&u64, &Peer)| raft::Node {
        id: *id,
        instance: peer.instance.clone(),
        address: peer.address.clone(),
    };
    raft::Membership {
        configurations: membership.get_joint_config().iter().map(voters).collect(),
        nodes: membership.nodes().map(node).collect(),
    }
}

fn decode_membership(membership: &raft::Membership) -> io::Result<Membership> {
    let voters = membership.configurations.iter();
    let voters = voters
        .map(|set| set.nodes.iter().copied().collect())
        .collect();
    let nodes: BTreeMap<u64, Peer> = membership
        .nodes
        .iter()
        .map(|node| {
            let (instance, address) = (node.instance.clone(), node.address.clone());
            (node.id, Peer { instance, address })
        })
        .collect();
    Membership::new(voters, nodes).map_err(|_| invalid("an inconsistent membership"))
}

/// Converts the state machine's log position and membership to a message.
pub(crate) fn applied_message((last_applied, membership): &Applied) -> raft::Applied {
    let membership = raft::StoredMembership {
        log_id: membership.log_id().as_ref().map(encode_log_id),
        membership: Some(encode_membership(membership.membership())),
    };
    raft::Applied {
        last_applied: last_applied.as_ref().map(encode_log_id),
        membership: Some(membership),
    }
}

pub(crate) fn applied_of(applied: raft::Applied) -> io::Result<Applied> {
    let stored = applied.membership.unwrap_or_default();
    let membership = decode_membership(&stored.membership.unwrap_or_default())?;
    let log_id = stored.log_id.as_ref().map(decode_log_id);
    let last_applied = applied.last_applied.as_ref().map(decode_log_id);
    Ok((last_applied, StoredMembership::new(log_id, membership)))
}

pub(crate) fn encode_applied(applied: &Applied) -> Vec<u8> {
    applied_message(applied).encode_to_vec()
}

pub(crate) fn decode_applied(bytes: &[u8]) -> io::Result<Applied> {
    let applied = raft::Applied::decode(bytes).map_err(|_| invalid("a malformed log position"))?;
    applied_of(applied)
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::metadata::DeleteTag;
    use roadstead_proto::rpc::metadata::command::Action;

    use super::*;

    fn log_id(term: u64, index: u64) -> LogId {
        decode_log_id(&raft::LogId { term, index })
    }

    #[test]
    fn entries_round_trip() {
        let delete = DeleteTag {
            repository: "r".to_owned(),
            tag: "t".to_owned(),
            cause: 0,
            forwarded: None,
        };
        let command = Command {
            now_ms: 7,
            unix_ms: 8,
            caller: None,
            origin: None,
            action: Some(Action::DeleteTag(delete)),
            step_items: 0,
        };
        let peer = Peer {
            instance: "i".to_owned(),
            address: "a:1".to_owned(),
        };
        let nodes = BTreeMap::from([(1, peer.clone()), (2, peer)]);
        let membership = Membership::new(vec![BTreeSet::from([1])], nodes).unwrap();
        for payload in [
            EntryPayload::Blank,
            EntryPayload::Normal(Proposal(command.into())),
            EntryPayload::Membership(membership),
        ] {
            let entry = Entry {
                log_id: log_id(3, 9),
                payload,
            };
            let decoded = decode_entry(&encode_entry(&entry)).unwrap();
            assert_eq!(decoded.log_id, entry.log_id);
            assert_eq!(decoded.payload, entry.payload);
        }
    }

    #[test]
    fn votes_round_trip() {
        for committed in [true, false] {
            let leader_id = leader_id_std::LeaderId {
                term: 5,
                voted_for: 2,
            };
            let vote = Vote {
                leader_id,
                committed,
            };
            assert_eq!(decode_vote(&encode_vote(&vote)).unwrap(), vote);
        }
    }

    #[test]
    fn rejects_malformed_and_unknown_entries() {
        assert!(decode_entry(b"\xff").is_err());
        assert!(decode_entry(b"").is_err());
        // Field 99 stands for a payload type from a future version.
        let later = [
            &encode_entry(&Entry {
                log_id: log_id(1, 1),
                payload: EntryPayload::Blank,
            })[..6],
            &[0x9a, 0x06, 0x00],
        ]
        .concat();
        assert!(decode_entry(&later).is_err());
    }
}
