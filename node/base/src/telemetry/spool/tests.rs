//! Tests of the spool with streams that record, stall or fail.

use std::sync::mpsc;

use super::*;

/// A timeout long enough for any machine. A passing test never waits for it to expire.
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// A stream that records its input.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memory(Arc<Mutex<Vec<u8>>>);

impl Memory {
    pub(crate) fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

impl Write for Memory {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A stream that signals each write and then blocks until it is released.
struct Gate {
    entered: mpsc::Sender<()>,
    opened: mpsc::Receiver<()>,
    memory: Memory,
}

impl Write for Gate {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _ = self.entered.send(());
        let _ = self.opened.recv();
        self.memory.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A stream that returns scripted results, last first, before it accepts writes normally.
struct Flaky(Vec<io::Result<usize>>, Memory);

impl Write for Flaky {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.0.pop() {
            Some(Ok(taken)) => self.1.write(&bytes[..taken]),
            Some(Err(error)) => Err(error),
            None => self.1.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn lines_arrive_whole_and_in_order() {
    let memory = Memory::default();
    let spool = Spool::start("test", Box::new(memory.clone()), None);
    let mut expected = String::new();
    for number in 0..1_000 {
        let line = format!("line {number}\n");
        spool.push(line.as_bytes());
        expected.push_str(&line);
    }
    assert!(spool.flush(DEADLINE));
    assert_eq!(memory.text(), expected);
    assert_eq!(spool.dropped.count(), 0);
}

#[test]
fn stalled_stream_drops_lines_without_blocking() {
    let (memory, (entered, has_entered), (open, opened)) =
        (Memory::default(), mpsc::channel(), mpsc::channel());
    let gate = Gate {
        entered,
        opened,
        memory: memory.clone(),
    };
    let notice: Notice = Box::new(|dropped| format!("{dropped} dropped\n").into_bytes());
    let spool = Spool::start("test", Box::new(gate), Some(notice));
    spool.push(b"first\n");
    has_entered.recv_timeout(DEADLINE).unwrap();
    let line = [vec![b'x'; LOG_PENDING_BYTES_MAX / 4 - 1], vec![b'\n']].concat();
    for _ in 0..7 {
        spool.push(&line);
    }
    assert_eq!(spool.dropped.count(), 4);
    // Short lines must not overflow the library's queue, which would drop them uncounted.
    let fitting = LOG_PENDING_BYTES_MAX / 4 / LOG_LINE_BYTES_MIN - 1;
    (0..20_000).for_each(|_| spool.push(b"\n"));
    assert!(!spool.flush(Duration::from_millis(1)));
    drop(open);
    assert!(spool.flush(DEADLINE));
    let (text, notice) = (memory.text(), format!("{} dropped\n", 20_004 - fitting));
    assert_eq!(text.len(), 6 + 3 * line.len() + fitting + notice.len());
    assert!(text.ends_with(&notice));
}

#[test]
fn retries_partial_writes_and_survives_write_errors() {
    let memory = Memory::default();
    let results = vec![
        Ok(2),
        Err(io::ErrorKind::WouldBlock.into()),
        Err(io::ErrorKind::Interrupted.into()),
        Ok(1),
    ];
    let flaky = Flaky(results, memory.clone());
    let spool = Spool::start("test", Box::new(flaky), None);
    spool.push(b"line\n");
    assert!(spool.flush(DEADLINE));
    assert_eq!(memory.text(), "line\n");

    let memory = Memory::default();
    let flaky = Flaky(
        vec![Ok(0), Err(io::ErrorKind::BrokenPipe.into())],
        memory.clone(),
    );
    let spool = Spool::start("test", Box::new(flaky), None);
    for line in ["lost\n", "lost, too\n", "kept\n"] {
        spool.push(line.as_bytes());
        assert!(spool.flush(DEADLINE));
    }
    assert_eq!(memory.text(), "kept\n");
}
