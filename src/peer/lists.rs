//! The requests that carry a list of domUs or a config between this host and a peer. Configs are
//! sent through standard input, because other processes could read them in a command line.

use super::{Answer, PeerError, RemoteHost};
use crate::core::protocol::RequestKind;
use crate::core::report::names::DomuName;
use crate::core::stored::domu_list::{ListReceipt, ListTransfer};
use crate::system::{Call, CallResult};

/// The time limit for sending a list.
const SEND_LIST_SECONDS: u64 = 45;
/// The time limit for the other requests.
const REQUEST_SECONDS: u64 = 30;

impl RemoteHost<'_> {
    /// The call that sends a list of domUs.
    pub(crate) fn list_call(&self, transfer: &ListTransfer) -> Call {
        // A list is plain data, whose conversion to JSON does not fail.
        let json = serde_json::to_vec(transfer).unwrap_or_default();
        self.build_call(RequestKind::TakeList, SEND_LIST_SECONDS)
            .with_input(json)
    }

    /// Reads the peer's receipt for a list. `None`: it takes no lists.
    pub(crate) fn read_list_receipt(
        &self,
        output: CallResult,
    ) -> Result<Option<ListReceipt>, PeerError> {
        match self.read_answer(output)? {
            Answer::ListReceipt(receipt) => Ok(receipt),
            other => Err(self.unexpected(&other)),
        }
    }

    /// The list that the peer has of this host; `None` if it does not send it.
    pub(crate) fn stored_list(&self) -> Option<ListTransfer> {
        match self.ask(RequestKind::ReturnList, REQUEST_SECONDS) {
            Ok(Answer::List(transfer)) => Some(*transfer),
            _ => None,
        }
    }

    /// Stores a copy of a domU's config on the peer.
    pub(crate) fn store_config(&self, domu: &DomuName, text: Vec<u8>) -> Result<(), PeerError> {
        let kind = RequestKind::TakeConfig(domu.clone(), text.len());
        let call = self.build_call(kind, REQUEST_SECONDS);
        self.expect_success(self.ask_with_call(&call.with_input(text), &mut || ())?)
    }
}
