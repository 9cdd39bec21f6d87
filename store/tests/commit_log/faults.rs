//! The log on a disk that is damaged or full.

use std::io;

use store::disk::{Disk, DiskFile, DiskSpace};

use super::*;

/// Opens a log that has nothing in memory, and collects the disk faults that it reports.
fn watched(dir: &Path) -> (CommitLog, Arc<Mutex<Vec<String>>>) {
    let log = open(dir);
    let told = Arc::new(Mutex::new(Vec::new()));
    let tell = told.clone();
    log.on_disk_fault(Box::new(move |error| tell.lock().unwrap().push(error.to_string())));
    (log, told)
}

#[test]
fn bytes_that_are_not_those_that_were_written_are_told_of_and_what_is_gone_is_not() {
    let dir = tempfile::tempdir().unwrap();
    let record = MessageRecord { body: Bytes::from(vec![7; 500]), ..MessageRecord::default() }.encode();
    // Every second frame has records, after some other bytes.
    let body = |index: u64| match index % 2 {
        0 => Bytes::from([&[1; 40][..], &record, &record].concat()),
        _ => Bytes::from(vec![2; 1000]),
    };
    let log = open(dir.path());
    let framed = |index| Frame::new(FrameKind::Commands, index, 1, 1, 1000 + index, 3, body(index));
    append(&log, (0..200).map(framed).collect());
    let at = |index: u64| log.frames(index..index + 1, 0).unwrap()[0].body_position().unwrap();
    let (with, without) = (at(20) + 40, at(21));
    let len = record.len() as u32;
    log.close();
    let segment = dir.path().join("00000000000000000000.log");
    let sound = std::fs::read(&segment).unwrap();
    let damage = |at: LogPosition| {
        let mut bytes = sound.clone();
        bytes[store::limits::SEGMENT_DATA_START as usize + at.0 as usize] ^= 0x10;
        std::fs::write(&segment, bytes).unwrap();
    };

    let (log, told) = watched(dir.path());
    assert_eq!(log.read_record(with, len).unwrap(), record);
    // Bytes without a checksum of their own are checked with their frame.
    assert_eq!(log.read_record(without + 5, 100).unwrap(), vec![2; 100]);
    let beyond = log.pointers().next_position;
    assert!(matches!(log.read_record(beyond, len), Err(ReadError::Missing { .. })));
    assert!(log.frames(200..210, 1).unwrap().is_empty());
    assert!(told.lock().unwrap().is_empty(), "{told:?}");
    log.close();

    for (at, read) in [(with + 100, with), (without + 20, without + 5)] {
        damage(at);
        let (log, told) = watched(dir.path());
        let refused = log.read_record(read, len.min(500));
        assert!(matches!(refused, Err(ReadError::Damaged(_))), "{refused:?}");
        assert!(matches!(log.frames(15..40, usize::MAX), Err(ReadError::Damaged(_))));
        // The record next to the damage is intact.
        assert_eq!(log.read_record(with + u64::from(len), len).unwrap(), record);
        let told = told.lock().unwrap().clone();
        assert_eq!(told.len(), 2, "{told:?}");
        assert!(told[0].contains("segment 00000000000000000000.log, position"), "{told:?}");
        log.close();
    }
    std::fs::write(&segment, &sound[..sound.len() / 2]).unwrap();
    assert!(CommitLog::open(Arc::new(RealDisk), dir.path(), identity(), options()).is_err());
}

#[test]
fn everything_around_the_damage_can_still_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(&log, (0..100).map(|index| frame(index, 1, 1000)).collect());
    let (frames, segments) = (log.frames(0..100, usize::MAX).unwrap(), log.segments());
    assert!(segments.len() > 1 && frames.len() == 100);
    log.close();
    let overwrite = |index: usize, at: u64, bytes: &[u8]| {
        let position = frames[index].position().unwrap();
        let base = segments.iter().rfind(|segment| segment.base <= position).unwrap().base;
        let path = dir.path().join(format!("{base}.log"));
        let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
        file.write_all_at(bytes, SEGMENT_DATA_START + position.bytes_since(base) + at).unwrap();
    };
    overwrite(10, 200, &[0]);
    overwrite(20, 0, &[0; 64]);

    let mut remains = Remains::open(Arc::new(RealDisk), dir.path()).unwrap();
    let (mut found, mut damages) = (Vec::new(), Vec::new());
    let walked = remains.walk(5, &mut |piece| {
        found.push((piece.position, piece.header.map(|header| header.index), piece.body));
        damages.extend(piece.damage.map(|damage| damage.to_string()));
        ControlFlow::Continue(())
    });
    walked.unwrap();
    assert_eq!(found.len(), 95);
    for ((position, index, body), frame) in found.iter().zip(&frames[5..]) {
        assert_eq!((Some(*position), body.len()), (frame.position(), 1000));
        assert_eq!(*index, Some(frame.index).filter(|index| *index != 20));
        assert_eq!(*body == frame.body, frame.index != 10, "frame {}", frame.index);
    }
    assert_eq!(damages.len(), 2, "{damages:?}");
    for (damage, entry) in damages.iter().zip(["entry 10: ", "entry 20: "]) {
        assert!(damage.contains(entry) && damage.contains(" of the file)"), "{damage}");
    }
    assert_eq!(gaps(dir.path(), 20), [frames[20].position().unwrap()]);
    assert!(gaps(dir.path(), 21).is_empty(), "the damage is before the first wanted entry");
    let position = frames[30].body_position().unwrap();
    assert_eq!(remains.read_at(position, 1000), Ok(frames[30].body.clone()));
    assert!(remains.read_at(LogPosition(1 << 40), 1).is_err());
}

/// The positions of the pieces without a header, from index `from` on.
fn gaps(dir: &Path, from: u64) -> Vec<LogPosition> {
    let mut gaps = Vec::new();
    let walked = Remains::open(Arc::new(RealDisk), dir).unwrap().walk(from, &mut |piece| {
        if piece.header.is_none() && piece.damage.is_some() {
            gaps.push(piece.position);
        }
        ControlFlow::Continue(())
    });
    walked.unwrap();
    gaps
}

#[test]
fn every_missing_part_of_a_log_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    for index in 0..130 {
        append(&log, vec![frame(index, 1, 1000)]);
    }
    let bases: Vec<LogPosition> = log.segments().iter().map(|segment| segment.base).collect();
    let frame_bytes = log.frames(1..2, 0).unwrap()[0].position().unwrap().0;
    log.close();
    assert!(bases.len() > 2 && gaps(dir.path(), 0).is_empty(), "{bases:?}");
    for base in bases.iter().copied() {
        let path = dir.path().join(format!("{base}.log"));
        let sound = std::fs::read(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert_eq!(gaps(dir.path(), 0), [base]);
        // A reader of the last entry needs only the last segment.
        assert_eq!(gaps(dir.path(), 129).is_empty(), Some(&base) != bases.last());
        // The file ends at its start, after its first frame, and within that frame.
        let second = SEGMENT_DATA_START + frame_bytes;
        for (len, gap) in [(0, base), (second, base + frame_bytes), (second - 1, base + frame_bytes)] {
            std::fs::write(&path, &sound[..len as usize]).unwrap();
            assert_eq!(gaps(dir.path(), 0), [gap], "{len} bytes of {base}");
        }
        std::fs::write(&path, sound).unwrap();
    }
}

#[test]
fn a_check_finds_each_missing_segment_that_prevents_a_start() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(&log, (0..150).map(|index| frame(index, 1, 1500)).collect());
    log.close();
    let inspect = || Inspection::open(Arc::new(RealDisk), dir.path()).unwrap();
    for segment in inspect().segments {
        let path = dir.path().join(&segment.name);
        let bytes = std::fs::read(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert_eq!(inspect().check(|_| {}).unwrap().damages.len(), 1, "without {}", segment.name);
        std::fs::write(&path, bytes).unwrap();
    }
    assert_eq!(inspect().check(|_| {}).unwrap().damages, []);
}

/// The real disk, on which the log deletes its old segments just before they are listed.
#[derive(Debug)]
struct Purging(CommitLog);

impl Disk for Purging {
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let last = self.0.frames(149..150, 0).unwrap()[0].clone();
        wait(|done| self.0.purge(self.0.entry_id(148).unwrap().unwrap(), done));
        self.0.set_read_floor(last.position().unwrap());
        wait(|done| self.0.save_vote(SavedVote { term: 2, node: 1, committed: true }, done));
        RealDisk.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path)
    }

    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open_read(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        RealDisk.space(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.lock(path)
    }
}

#[test]
fn a_check_misses_no_segment_that_a_running_log_has_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(&log, (0..150).map(|index| frame(index, 1, 1500)).collect());
    let inspection = Inspection::open(Arc::new(Purging(log.clone())), dir.path()).unwrap();
    log.close();
    assert!(inspection.segments[0].base > LogPosition(0));
    assert_eq!(inspection.check(|_| {}).unwrap().damages, []);
}

#[test]
fn a_log_says_that_the_next_segment_has_no_room_and_goes_on_when_it_has() {
    let disk = SimulatedDisk::new(1);
    // There is space for two segments, but not for three.
    disk.set_capacity(Some(40 << 10));
    let options = LogOptions { segment_bytes: 16 << 10, ..LogOptions::default() };
    let log = CommitLog::open(Arc::new(disk.clone()), Path::new("log"), identity(), options).unwrap();
    let lacks_room = |wanted: bool| {
        let deadline = Instant::now() + Duration::from_secs(30);
        while log.lacks_room() != wanted {
            assert!(Instant::now() < deadline, "it never returned {wanted}");
            std::thread::yield_now();
        }
    };
    // Two frames of this size fill a segment.
    for index in 0..3 {
        append(&log, vec![frame(index, 1, 1500)]);
    }
    lacks_room(true);
    append(&log, vec![frame(3, 1, 1500)]);
    disk.set_capacity(None);
    lacks_room(false);
    for index in 4..9 {
        append(&log, vec![frame(index, 1, 1500)]);
    }
    assert_eq!(log.pointers().durable_index, Some(8));
    log.close();
}

#[test]
fn a_log_reserves_no_segment_that_the_disk_has_no_room_for() {
    // On ext4, a reservation that fails takes all free space until the file is removed.
    let reservations =
        |disk: &SimulatedDisk| disk.trace().iter().filter(|call| call.starts_with("allocate spare")).count();
    let options = LogOptions { segment_bytes: 16 << 10, ..LogOptions::default() };
    let open = |disk: &SimulatedDisk| {
        CommitLog::open(Arc::new(disk.clone()), Path::new("log"), identity(), options.clone())
    };
    let disk = SimulatedDisk::new(1);
    disk.set_capacity(Some(10 << 10));
    let refused = open(&disk);
    assert!(matches!(refused, Err(OpenError::Io { .. })), "{refused:?}");
    assert_eq!(reservations(&disk), 0);

    // There is space for the first segment, but not for the next one.
    disk.set_capacity(Some(30 << 10));
    let log = open(&disk).unwrap();
    let deadline = Instant::now() + Duration::from_secs(30);
    while !log.lacks_room() {
        assert!(Instant::now() < deadline, "it never said that there is no space");
        std::thread::yield_now();
    }
    assert_eq!(reservations(&disk), 1);
    log.close();
}

#[test]
fn a_log_takes_the_last_free_space_only_when_it_must_write() {
    let disk = SimulatedDisk::new(1);
    // Two segments fit, but they leave less than the tables need.
    disk.set_capacity(Some(2 * options().segment_bytes + (12 << 10)));
    let log = CommitLog::open(Arc::new(disk.clone()), Path::new("log"), identity(), options()).unwrap();
    let deadline = Instant::now() + Duration::from_secs(30);
    while !log.lacks_room() {
        assert!(Instant::now() < deadline, "it has reserved the last free space");
        std::thread::yield_now();
    }
    for index in 0..40 {
        append(&log, vec![frame(index, 1, 1500)]);
    }
    assert_eq!(log.segments().len(), 2);
    log.close();
}

#[test]
fn a_log_without_a_file_for_its_next_segment_asks_again_when_it_needs_one() {
    let disk = SimulatedDisk::new(1);
    let options = LogOptions { segment_bytes: 16 << 10, ..LogOptions::default() };
    let log = CommitLog::open(Arc::new(disk.clone()), Path::new("log"), identity(), options).unwrap();
    let asked = |times: usize| {
        let deadline = Instant::now() + Duration::from_secs(30);
        while disk.trace().iter().filter(|call| *call == "create log/spare").count() < times {
            assert!(Instant::now() < deadline, "it never asked {times} times");
            std::thread::yield_now();
        }
    };
    asked(2);
    disk.refuse_files(true);
    // Two frames of this size fill a segment. The second one was ready, the third one gets no file.
    for index in 0..3 {
        append(&log, vec![frame(index, 1, 1500)]);
    }
    asked(3);
    disk.refuse_files(false);
    for index in 3..9 {
        append(&log, vec![frame(index, 1, 1500)]);
    }
    assert_eq!(log.pointers().durable_index, Some(8));
    log.close();
}
