//! Messages as brokers of RocketMQ return them: see [`crate::message::stored`].

use std::borrow::Cow;
use std::net::SocketAddr;

use broker::message::mirrored::mirrored;

use bytes::Bytes;
use machine::catalog::Topic;
use machine::command::MirroredMessage;
use wire::limits::BODY_BYTES_MAX;

use crate::commands::Refusal;
use crate::frame::BigEndian;
use crate::limits::FRAME_BYTES_MAX;
use crate::message::sent::{self, Sent};
use crate::message::stored::MAGIC;
use crate::message::{bits, compression, names, number, properties};

/// The second field of a message whose topic can have a long name: its length has two bytes.
const MAGIC_LONG: u32 = 0xdaa3_20ab;

/// A message of a broker.
#[derive(Clone, Debug)]
pub struct StoredMessage {
    /// Its offset.
    pub offset: u64,
    /// When the broker stored it, in milliseconds since 1970.
    pub stored_ms: u64,
    /// Its position in the broker's log.
    position: u64,
    checksum: u32,
    flag: i32,
    sys_flag: i32,
    born_ms: u64,
    born_host: SocketAddr,
    store_host: SocketAddr,
    reconsume_times: i32,
    body: Bytes,
    properties: Bytes,
}

/// Takes the messages in an answer apart. They share its memory.
///
/// # Errors
/// The answer is damaged, or has another form.
pub fn split(answer: &Bytes) -> Result<Vec<StoredMessage>, String> {
    let (mut messages, mut reader) = (Vec::new(), BigEndian::new(answer));
    while !reader.is_empty() {
        let message = next(answer, &mut reader);
        messages.push(message.ok_or("the broker returned a message in an unknown form")?);
    }
    Ok(messages)
}

fn next(answer: &Bytes, reader: &mut BigEndian<'_>) -> Option<StoredMessage> {
    reader.i32()?;
    let magic = reader.i32()? as u32;
    let checksum = reader.i32()? as u32;
    reader.i32()?;
    let flag = reader.i32()?;
    let offset = u64::try_from(reader.i64()?).ok()?;
    let position = reader.i64()? as u64;
    let sys_flag = reader.i32()?;
    let born_ms = reader.i64()? as u64;
    let born_host = host(reader, sys_flag & bits::BORN_HOST_V6 != 0)?;
    let stored_ms = reader.i64()? as u64;
    let store_host = host(reader, sys_flag & bits::STORE_HOST_V6 != 0)?;
    let reconsume_times = reader.i32()?;
    reader.i64()?;
    let body = answer.slice_ref(reader.long_bytes()?);
    match magic {
        MAGIC => {
            let length = reader.u8()?;
            reader.take(length.into())?;
        }
        MAGIC_LONG => _ = reader.short_bytes()?,
        _ => return None,
    }
    let properties = answer.slice_ref(reader.short_bytes()?);
    Some(StoredMessage {
        offset,
        stored_ms,
        position,
        checksum,
        flag,
        sys_flag,
        born_ms,
        born_host,
        store_host,
        reconsume_times,
        body,
        properties,
    })
}

fn host(reader: &mut BigEndian<'_>, is_v6: bool) -> Option<SocketAddr> {
    let ip = match is_v6 {
        false => <[u8; 4]>::try_from(reader.take(4)?).ok()?.into(),
        true => <[u8; 16]>::try_from(reader.take(16)?).ok()?.into(),
    };
    Some(SocketAddr::new(ip, reader.i32()? as u16))
}

/// Properties that do not count any more: the broker has waited already, and the transaction has ended.
const IS_OVER: [&str; 6] = [
    names::DELAY_LEVEL,
    names::DELAY_SECONDS,
    names::DELAY_MS,
    names::DUE_MS,
    names::HALF,
    // Some producers set -1.
    names::CHECK_AFTER_SECONDS,
];

impl StoredMessage {
    /// Bytes of memory, roughly.
    pub fn bytes(&self) -> u64 {
        (size_of::<StoredMessage>() + self.body.len() + self.properties.len()) as u64
    }

    /// Its properties, in the form that [`properties::get`] reads.
    pub fn properties(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.properties)
    }

    /// Checks that it is one intact message.
    ///
    /// # Errors
    /// It is damaged, or a batch.
    pub fn check(&self) -> Result<(), String> {
        let checksum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, &self.body) as u32;
        if checksum & 0x7fff_ffff != self.checksum {
            return Err("its checksum is wrong".to_owned());
        }
        if self.sys_flag & bits::BATCH != 0 {
            return Err("it is a batch that the broker has stored as one message".to_owned());
        }
        Ok(())
    }

    /// Converts it for the copy of its topic, as if its producer had sent it here. It keeps its message id, so that the producer may
    /// repeat the send after the switch.
    ///
    /// # Errors
    /// The message is damaged, or of a kind that cannot be copied.
    pub fn convert(self, topic: &Topic, now_ms: u64) -> Result<MirroredMessage, String> {
        self.check()?;
        let properties = String::from_utf8_lossy(&self.properties);
        let half = (self.sys_flag & bits::COMMITTED != 0).then_some((names::HALF, "true"));
        let properties =
            properties::entries(&properties).filter(|(name, _)| !IS_OVER.contains(name)).chain(half);
        let (mut sys_flag, mut body) = (self.sys_flag, self.body);
        if compression::needs_zlib(sys_flag)
            && let Some(zlib) = compression::to_zlib(sys_flag, &body, FRAME_BYTES_MAX)
            // A command could be too small for a longer body. Then the message would be left out.
            && zlib.len() <= BODY_BYTES_MAX
        {
            (sys_flag, body) = ((sys_flag & !bits::COMPRESSION) | bits::ZLIB, zlib.into());
        }
        let sent = Sent {
            topic: topic.name.clone(),
            topic_type: Some(topic.kind),
            flag: self.flag,
            sys_flag,
            born_ms: self.born_ms,
            reconsume_times: self.reconsume_times,
            body,
        };
        let new_id = || number::message_id(self.store_host, self.position);
        let message = sent::convert(sent, properties, self.born_host.to_string(), now_ms, new_id).map_err(
            |refusal| match refusal {
                Refusal::Error(_, why) => why,
                Refusal::Silence => "it cannot be converted".to_owned(),
            },
        )?;
        let record = message.into_record(&topic.name, &self.store_host.to_string());
        mirrored(self.offset, record.encode(), &topic.settings, now_ms).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use machine::catalog::TopicType;
    use machine::names::{RaftGroupId, TopicId};
    use store::record::{BodyEncoding, MessageRecord};

    use super::*;
    use crate::message::stored::{Place, put};

    /// A message of a FIFO topic, from a broker of RocketMQ 5.3.3. Its official Python client has sent it.
    const REAL: &str = concat!(
        "00000176daa320a70aa5201400000000000000000000000000000000000000000000059600000000000001a293957f907f00",
        "00010000adce000001a2939582b97f00000100002a9f0000000000000000000000000000001a626f6479206f662070797468",
        "6f6e2d73796e632d6669666f2d32087061796d656e747300f94d53475f524547494f4e0144656661756c74526567696f6e02",
        "5f5f5348415244494e474b45590167726f75702d3202554e49515f4b45590130314137413034303043433731373130314630",
        "42333936453541303030303030303502434c5553544552016f6c64025047524f5550017061796d656e7473025245434f4e53",
        "554d455f54494d45013002544147530163026f726967696e01707974686f6e025f5f424f524e484f5354013132372e302e30",
        "2e3102424f524e5f54494d455354414d500131373937373732333738303030024b45595301707974686f6e2d73796e632d66",
        "69666f2d320254524143455f4f4e0174727565026e013202",
    );

    fn topic() -> Topic {
        Topic {
            id: TopicId(4),
            name: "orders".to_owned(),
            kind: TopicType::Mixed,
            queues: vec![RaftGroupId(1); 3],
            created_ms: 0,
            revision: 0,
            settings: Default::default(),
            spread: 0,
            mapping: Default::default(),
        }
    }

    fn record() -> MessageRecord {
        MessageRecord {
            topic: "orders".to_owned(),
            message_id: "0100000000000000010000000100000001".to_owned(),
            tag: Some("red".to_owned()),
            keys: vec!["k1".to_owned(), "k2".to_owned()],
            message_group: Some("customer-7".to_owned()),
            properties: vec![("colour".to_owned(), "red".to_owned())],
            born_host: "10.0.0.9:4711".to_owned(),
            born_ms: 1_700_000_000_123,
            store_host: "10.0.0.1:10911".to_owned(),
            body: Bytes::from_static(b"hello"),
            ..MessageRecord::default()
        }
    }

    /// An answer with this message twice.
    fn answer(record: &MessageRecord) -> Bytes {
        let mut out = Vec::new();
        for offset in [77, 78] {
            let place = Place {
                topic: "orders",
                queue: 3,
                offset,
                number: 9,
                stored_ms: 1_700_000_000_456,
                store_host: "10.0.0.1:10911".parse().unwrap(),
                cluster: "c",
            };
            put(&mut out, record, &place);
        }
        out.into()
    }

    #[test]
    fn a_message_arrives_as_it_was() {
        let gzip = MessageRecord { body_encoding: BodyEncoding::Gzip, ..record() };
        let committed = MessageRecord { half: true, message_group: None, ..record() };
        for record in [record(), gzip, committed] {
            let found = split(&answer(&record)).unwrap();
            assert_eq!(found.iter().map(|message| message.offset).collect::<Vec<_>>(), [77, 78]);
            assert_eq!(found[0].stored_ms, 1_700_000_000_456);
            let copied = found[0].clone().convert(&topic(), 1_700_000_001_000).unwrap();
            assert_eq!(copied.offset, 77);
            assert_eq!(
                copied.key_hashes.len(),
                3,
                "both keys, and the message id: no time in it tells when it came"
            );
            assert_eq!(MessageRecord::decode(&copied.record), Ok(record));
        }
    }

    #[test]
    fn a_message_of_rocketmq_is_read() {
        let byte = |at: usize| u8::from_str_radix(&REAL[at..at + 2], 16).unwrap();
        let bytes: Vec<u8> = (0..REAL.len()).step_by(2).map(byte).collect();
        let message = split(&bytes.into()).unwrap().remove(0);
        let payments = Topic { name: "payments".to_owned(), ..topic() };
        let copied = message.convert(&payments, 1_797_772_400_000).unwrap();
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let expected = MessageRecord {
            topic: "payments".to_owned(),
            message_id: "01A7A0400CC717101F0B396E5A00000005".to_owned(),
            tag: Some("c".to_owned()),
            keys: vec!["python-sync-fifo-2".to_owned()],
            message_group: Some("group-2".to_owned()),
            properties: vec![
                pair("BORN_TIMESTAMP", "1797772378000"),
                pair("PGROUP", "payments"),
                pair("__BORNHOST", "127.0.0.1"),
                pair("n", "2"),
                pair("origin", "python"),
            ],
            born_host: "127.0.0.1:44494".to_owned(),
            born_ms: 1_797_772_378_000,
            store_host: "127.0.0.1:10911".to_owned(),
            body: Bytes::from_static(b"body of python-sync-fifo-2"),
            ..MessageRecord::default()
        };
        assert_eq!((copied.offset, MessageRecord::decode(&copied.record)), (0, Ok(expected)));
    }

    #[test]
    fn a_message_that_waited_at_the_source_does_not_wait_again() {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let delays = vec![
            pair("DELAY", "18"),
            pair("TIMER_DELAY_MS", "90000"),
            pair("TIMER_DELIVER_MS", "9999999999999"),
            pair("CHECK_IMMUNITY_TIME_IN_SECONDS", "-1"),
        ];
        let found = split(&answer(&MessageRecord { properties: delays, ..record() })).unwrap();
        let copied = found[0].clone().convert(&topic(), 1_700_000_001_000).unwrap();
        assert_eq!(MessageRecord::decode(&copied.record).unwrap().due_ms, None);
    }

    #[test]
    fn damage_is_noticed() {
        let whole = answer(&record());
        for end in (1..whole.len()).filter(|end| *end != whole.len() / 2) {
            assert!(split(&whole.slice(..end)).is_err(), "{end} bytes");
        }
        let mut damaged = whole.to_vec();
        let at = whole.windows(5).position(|bytes| bytes == b"hello").unwrap();
        damaged[at] = b'j';
        let found = split(&damaged.into()).unwrap();
        assert!(
            found[0].clone().convert(&topic(), 0).is_err() && found[1].clone().convert(&topic(), 0).is_ok()
        );
    }
}
