//! Converts between Raft's messages and protobuf. A message that does not decode is an error;
//! missing fields are never guessed.

use std::io;

use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};
use roadstead_proto::rpc::peer::append_response::Result as Appended;
use roadstead_proto::rpc::{peer, raft};

use crate::consensus::{
    Applied, Entry, LogId, SnapshotMeta, TypeConfig, Vote, applied_message, applied_of,
    decode_log_id, encode_log_id, entry_message, entry_of, vote_message, vote_of,
};
use crate::identity::FORMAT;

fn missing(what: &str) -> io::Error {
    let message = format!("the peer message has no {what}");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

fn some_vote(message: Option<raft::Vote>) -> io::Result<Vote> {
    message.as_ref().map(vote_of).ok_or_else(|| missing("vote"))
}

fn log_id(message: Option<raft::LogId>) -> Option<LogId> {
    message.as_ref().map(decode_log_id)
}

/// Returns a request's commit position, unless it is from a later term than the request.
///
/// Raft produces such a request if the leader is elected again while a stream of its old term is
/// open. A follower would then commit old entries that the new term has replaced. A leader commits
/// only entries of its own term, so the term identifies the position.
fn committed_in_term(vote: &Vote, committed: Option<LogId>) -> Option<LogId> {
    committed.filter(|committed| committed.leader_id.term <= vote.leader_id.term)
}

pub(super) fn append(request: &AppendEntriesRequest<TypeConfig>) -> peer::AppendRequest {
    let committed = committed_in_term(&request.vote, request.leader_commit);
    peer::AppendRequest {
        vote: Some(vote_message(&request.vote)),
        previous: request.prev_log_id.as_ref().map(encode_log_id),
        entries: request.entries.iter().map(entry_message).collect(),
        committed: committed.as_ref().map(encode_log_id),
    }
}

pub(super) fn append_of(
    message: peer::AppendRequest,
) -> io::Result<AppendEntriesRequest<TypeConfig>> {
    Ok(AppendEntriesRequest {
        vote: some_vote(message.vote)?,
        prev_log_id: log_id(message.previous),
        entries: message
            .entries
            .into_iter()
            .map(known_entry)
            .collect::<io::Result<_>>()?,
        leader_commit: log_id(message.committed),
    })
}

/// Decodes an entry, and rejects a command that this version does not support. Decoding has dropped
/// such a command's action, so it must not be stored.
fn known_entry(entry: raft::Entry) -> io::Result<Entry> {
    if let Some(raft::entry::Payload::Command(command)) = &entry.payload
        && command.action.is_none()
    {
        return Err(missing("action that this version supports"));
    }
    entry_of(entry)
}

pub(super) fn appended(result: AppendResult<TypeConfig>) -> peer::AppendResponse {
    let result = match result {
        Ok(matched) => Appended::Matched(peer::Matched {
            log_id: matched.as_ref().map(encode_log_id),
        }),
        Err(AppendError::Conflict { log_id, hint: _ }) => {
            Appended::Conflict(encode_log_id(&log_id))
        }
        Err(AppendError::HigherVote(vote)) => Appended::HigherVote(vote_message(&vote)),
    };
    peer::AppendResponse {
        result: Some(result),
    }
}

pub(super) fn appended_of(message: peer::AppendResponse) -> io::Result<AppendResult<TypeConfig>> {
    Ok(match message.result.ok_or_else(|| missing("result"))? {
        Appended::Matched(matched) => Ok(log_id(matched.log_id)),
        Appended::Conflict(at) => Err(AppendError::Conflict {
            log_id: decode_log_id(&at),
            hint: None,
        }),
        Appended::HigherVote(vote) => Err(AppendError::HigherVote(vote_of(&vote))),
    })
}

pub(super) fn vote(request: &VoteRequest<TypeConfig>, is_trial: bool) -> peer::VoteRequest {
    peer::VoteRequest {
        vote: Some(vote_message(&request.vote)),
        last_log_id: request.last_log_id.as_ref().map(encode_log_id),
        is_transfer: request.leadership_transfer_from.is_some(),
        is_trial,
    }
}

/// A transfer does not name the leader that authorized it, which is that of the previous term. It
/// therefore overrides the lease only if `own`, the receiver's vote, is for that leader.
pub(super) fn vote_request_of(
    message: peer::VoteRequest,
    own: Vote,
) -> io::Result<VoteRequest<TypeConfig>> {
    let mut request =
        VoteRequest::<TypeConfig>::new(some_vote(message.vote)?, log_id(message.last_log_id));
    let is_previous = own.leader_id.term.checked_add(1) == Some(request.vote.leader_id.term);
    request.leadership_transfer_from = (message.is_transfer && is_previous).then_some(own);
    Ok(request)
}

pub(super) fn voted(response: &VoteResponse<TypeConfig>) -> peer::VoteResponse {
    peer::VoteResponse {
        vote: Some(vote_message(&response.vote)),
        last_log_id: response.last_log_id.as_ref().map(encode_log_id),
        is_granted: response.vote_granted,
    }
}

pub(super) fn voted_of(message: peer::VoteResponse) -> io::Result<VoteResponse<TypeConfig>> {
    let vote = some_vote(message.vote)?;
    Ok(VoteResponse::new(
        vote,
        log_id(message.last_log_id),
        message.is_granted,
    ))
}

pub(super) fn head(vote: &Vote, meta: &SnapshotMeta) -> peer::SnapshotHead {
    let applied: Applied = (meta.last_log_id, meta.last_membership.clone());
    peer::SnapshotHead {
        vote: Some(vote_message(vote)),
        applied: Some(applied_message(&applied)),
        format: FORMAT,
    }
}

pub(super) fn head_of(message: peer::SnapshotHead) -> io::Result<(Vote, Applied)> {
    let applied = message.applied.ok_or_else(|| missing("position"))?;
    Ok((some_vote(message.vote)?, applied_of(applied)?))
}

pub(super) fn installed_of(message: peer::InstallSnapshotResponse) -> io::Result<Vote> {
    some_vote(message.vote)
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::metadata::Command;

    use super::*;

    #[test]
    fn does_not_send_the_commit_position_of_a_later_term() {
        for (term, is_sent) in [(4, true), (5, true), (6, false)] {
            let committed = raft::LogId { term, index: 9 };
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(5, 1),
                prev_log_id: None,
                entries: Vec::new(),
                leader_commit: Some(decode_log_id(&committed)),
            };
            assert_eq!(append(&request).committed, is_sent.then_some(committed));
        }
    }

    #[test]
    fn rejects_a_command_of_a_newer_version() {
        let entry = raft::Entry {
            log_id: Some(raft::LogId { term: 1, index: 2 }),
            payload: Some(raft::entry::Payload::Command(Command::default())),
        };
        let message = peer::AppendRequest {
            vote: Some(raft::Vote::default()),
            entries: vec![entry],
            ..peer::AppendRequest::default()
        };
        assert!(append_of(message).is_err());
    }
}
