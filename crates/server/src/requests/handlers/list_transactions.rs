//! ListTransactions (key 66, v0–2, KIP-664): the transactional ids that this broker coordinates. v1
//! adds a filter by duration (KIP-994), v2 by a pattern (KIP-1152).

use kalda_coordinator::TransactionShard;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse,
};

use super::group_caller::caller;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for ListTransactionsRequest {
    async fn handle(self, cx: &RequestContext) -> ListTransactionsResponse {
        let mut response = ListTransactionsResponse {
            unknown_state_filters: TransactionShard::unknown_states(&self.state_filters),
            ..ListTransactionsResponse::default()
        };
        let state_bytes = cx.broker.coordinators.transactions.size_bytes();
        let _room = super::list_groups::room_for_list(cx, state_bytes).await;
        let results = cx
            .broker
            .coordinators
            .transactions
            .ask_all(&cx.broker.coordinators, &caller(cx), &self)
            .await;
        for result in results {
            match result.flatten() {
                Ok(listed) => response.transaction_states.extend(listed),
                // Another broker coordinates these ids now, and the client requests them there too.
                Err(ErrorCode::NotCoordinator) => {}
                Err(error) => response.error_code = error.code(),
            }
        }
        if response.error_code != 0 {
            response.transaction_states.clear();
        }
        response
    }
}
