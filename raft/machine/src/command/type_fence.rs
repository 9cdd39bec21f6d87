//! The command that takes a broker group through a topic's change to or from lite.

use bytes::Bytes;
use store::coding::{Reader, put_varint};

use super::encode::{begin, finish};
use super::{Command, Kind};
use crate::catalog::{Topic, TopicType};
use crate::names::TopicId;

/// A step of the change. The numbers are part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FenceStep {
    /// Is rejected if the topic has messages of its type. Changes nothing.
    Check = 0,
    /// As [`FenceStep::Check`]. If it is not rejected, the topic takes no messages from now on.
    Close = 1,
    /// The topic takes the messages of its type, and no others.
    Open = 2,
}

/// See [`Command::FenceType`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypeFence {
    /// The topic.
    pub topic: TopicId,
    /// Its revision in the sender's catalog.
    pub revision: u64,
    /// Whether it has the type lite at that revision.
    pub is_lite: bool,
    /// The step.
    pub step: FenceStep,
}

impl TypeFence {
    /// The step for a topic of the catalog.
    pub fn of(topic: &Topic, step: FenceStep) -> TypeFence {
        TypeFence { topic: topic.id, revision: topic.revision, is_lite: topic.kind == TopicType::Lite, step }
    }
}

/// The bytes of a [`Command::FenceType`].
pub fn encode_fence_type(fence: TypeFence) -> Bytes {
    let mut out = begin(Kind::FenceType, 17);
    put_varint(&mut out, u64::from(fence.topic.0));
    put_varint(&mut out, fence.revision);
    out.extend_from_slice(&[u8::from(fence.is_lite), fence.step as u8]);
    finish(out)
}

/// Decodes the payload of the command.
pub(super) fn payload(reader: &mut Reader<'_>) -> Option<Command> {
    let topic = TopicId(reader.varint32()?);
    let revision = reader.varint()?;
    let is_lite = reader.u8()? != 0;
    let step = match reader.u8()? {
        0 => FenceStep::Check,
        1 => FenceStep::Close,
        2 => FenceStep::Open,
        _ => return None,
    };
    Some(Command::FenceType(TypeFence { topic, revision, is_lite, step }))
}
