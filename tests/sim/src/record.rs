//! Looks into a host's record, and changes it behind the program's back.

use crate::model::Host;
use serde_json::Value;
use sha2::{Digest, Sha256};

const SLOTS: [&str; 2] = [
    "/var/lib/xen-migrate/host.json",
    "/var/lib/xen-migrate/host.json.copy",
];
const SPARES: [&str; 2] = [
    "/etc/xen/.unsaved-host.json",
    "/run/xen-migrate/unsaved-host.json",
];

impl Host {
    /// The newest copy, with its serial. `Null` if there is none.
    fn newest_copy(&self) -> Value {
        let paths = SLOTS.into_iter().chain(SPARES);
        let copies = paths.filter_map(|it| serde_json::from_slice(&self.files.read(it).ok()?).ok());
        let newest = copies.max_by_key(|copy: &Value| copy["serial"].as_u64());
        newest.unwrap_or_default()
    }

    pub fn record(&self) -> Value {
        self.newest_copy()["record"].take()
    }

    /// Sets one part, such as `/domus/web`. `Null` removes it.
    pub fn set_in_record(&mut self, pointer: &str, value: Value) -> Result<(), String> {
        let mut copy = self.newest_copy();
        let (parent, key) = pointer.rsplit_once('/').ok_or("a part begins with /")?;
        let parent = copy["record"].pointer_mut(parent);
        let parent = parent.and_then(Value::as_object_mut);
        let parent = parent.ok_or("the host has no record with such a part")?;
        match value {
            Value::Null => drop(parent.remove(key).ok_or("no such part")?),
            value => drop(parent.insert(key.to_string(), value)),
        }
        copy.as_object_mut().map(|it| it.remove("sha256"));
        let body = &copy.to_string()[1..];
        let digest = Sha256::digest(body);
        let checksum = String::from_iter(digest.iter().map(|byte| format!("{byte:02x}")));
        let text = format!("{{\"sha256\": \"{checksum}\",\n{body}");
        for slot in SLOTS {
            let written = self.files.write(slot, text.as_bytes(), 0o600);
            written.map_err(|why| why.to_string())?;
        }
        Ok(())
    }
}
