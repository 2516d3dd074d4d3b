//! Reads and writes keys over the socket of xenstored (Xen's `docs/misc/xenstore.txt`), which saves
//! starting a program while a guest is paused.
//!
//! It reports no errors. The caller then runs `xenstore-read` or `xenstore-write`, which do.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

pub(crate) const SOCKET: &str = "/run/xenstored/socket";

// The kinds of request (`enum xsd_sockmsg_type` in Xen's `xs_wire.h`).
const READ: u32 = 2;
const TRANSACTION_START: u32 = 6;
const TRANSACTION_END: u32 = 7;
const WRITE: u32 = 11;

/// The longest payload (`XENSTORE_PAYLOAD_MAX`).
const MAX_PAYLOAD: usize = 4096;

const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The values of these keys, or `None` if any of them cannot be read. The transaction changes
/// nothing, so it is not committed, and ends with the connection.
pub(crate) fn read(socket: &Path, keys: &[String]) -> Option<Vec<String>> {
    let mut store = Connection::in_transaction(socket)?;
    let mut values = Vec::new();
    for key in keys {
        values.push(store.ask(READ, &format!("{key}\0"))?);
    }
    // A value that `xenstore-read` would escape is left to that program, so that both ways give the
    // same text.
    let is_plain = |c: char| c == ' ' || (c.is_ascii_graphic() && c != '\\');
    let all_plain = values.iter().all(|value| value.chars().all(is_plain));
    all_plain.then_some(values)
}

/// Writes all keys or none.
pub(crate) fn write(socket: &Path, pairs: &[[String; 2]]) -> Option<()> {
    let mut store = Connection::in_transaction(socket)?;
    for [key, value] in pairs {
        store.ask(WRITE, &format!("{key}\0{value}"))?;
    }
    // `T` commits the transaction.
    store.ask(TRANSACTION_END, "T\0").map(drop)
}

/// A connection to xenstored. Closing it drops its transaction.
struct Connection {
    stream: UnixStream,
    transaction: u32,
}

impl Connection {
    fn in_transaction(socket: &Path) -> Option<Connection> {
        let stream = UnixStream::connect(socket).ok()?;
        stream.set_read_timeout(Some(READ_TIMEOUT)).ok()?;
        let mut store = Connection {
            stream,
            transaction: 0,
        };
        let id = store.ask(TRANSACTION_START, "\0")?;
        store.transaction = id.trim_end_matches('\0').parse().ok()?;
        Some(store)
    }

    /// Sends a request, and returns the answer. A header has four words: the kind, an id, the
    /// transaction and the length of the payload.
    fn ask(&mut self, kind: u32, payload: &str) -> Option<String> {
        let length = u32::try_from(payload.len()).ok()?;
        let header = [kind, 0, self.transaction, length].map(u32::to_ne_bytes);
        let request = [header.as_flattened(), payload.as_bytes()].concat();
        self.stream.write_all(&request).ok()?;

        let mut header = [[0; 4]; 4];
        self.stream.read_exact(header.as_flattened_mut()).ok()?;
        let [answer_kind, _, _, length] = header.map(u32::from_ne_bytes);
        // xenstored reports an error with an answer of another kind.
        if answer_kind != kind || length as usize > MAX_PAYLOAD {
            return None;
        }
        let mut answer = vec![0; length as usize];
        self.stream.read_exact(&mut answer).ok()?;
        String::from_utf8(answer).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;
    use std::thread;

    const ERROR: u32 = 16;
    const STARTED: (u32, &str) = (TRANSACTION_START, "7\0");

    /// The kind, the transaction and the payload.
    type Request = (u32, u32, String);

    /// Runs a client against a xenstored that gives these answers and then hangs up.
    fn talk<T>(answers: &[(u32, &str)], client: impl FnOnce(&Path) -> T) -> (T, Vec<Request>) {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let serve = || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut heard = Vec::new();
            for (answer_kind, answer) in answers {
                let mut header = [[0; 4]; 4];
                stream.read_exact(header.as_flattened_mut()).unwrap();
                let [kind, id, transaction, length] = header.map(u32::from_ne_bytes);
                let mut payload = vec![0; length as usize];
                stream.read_exact(&mut payload).unwrap();
                heard.push((kind, transaction, String::from_utf8(payload).unwrap()));
                let header = [*answer_kind, id, transaction, answer.len() as u32];
                let header = header.map(u32::to_ne_bytes);
                let _ = stream.write_all(&[header.as_flattened(), answer.as_bytes()].concat());
            }
            heard
        };
        thread::scope(|scope| {
            let server = scope.spawn(serve);
            (client(&socket), server.join().unwrap())
        })
    }

    #[test]
    fn keys_are_written_in_one_transaction_that_may_fail() {
        let pairs = [["a/b", "93:0"], ["a/c", "connected"]].map(|pair| pair.map(String::from));
        for (end, expected) in [(TRANSACTION_END, Some(())), (ERROR, None)] {
            let answers = [STARTED, (WRITE, "OK\0"), (WRITE, "OK\0"), (end, "\0")];
            let (written, heard) = talk(&answers, |socket| write(socket, &pairs));
            assert_eq!(written, expected);
            let requests = [
                (6, 0, "\0"),
                (11, 7, "a/b\x0093:0"),
                (11, 7, "a/c\0connected"),
                (7, 7, "T\0"),
            ];
            assert_eq!(heard, requests.map(|(a, b, text)| (a, b, text.to_string())));
        }
    }

    #[test]
    fn only_a_plain_value_for_every_key_counts() {
        let keys = ["a/b", "a/c"].map(String::from);
        let with = |second: &[(u32, &str)]| {
            let answers = [&[STARTED, (READ, "web")], second].concat();
            talk(&answers, |socket| read(socket, &keys)).0
        };
        assert_eq!(with(&[(READ, "w")]).unwrap(), ["web", "w"]);
        assert_eq!(with(&[(ERROR, "ENOENT")]), None);
        assert_eq!(with(&[(READ, "two\nlines")]), None);
        assert_eq!(with(&[(READ, &"w".repeat(MAX_PAYLOAD + 1))]), None);
        assert_eq!(with(&[]), None);
    }
}
