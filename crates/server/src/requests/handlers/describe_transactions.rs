//! DescribeTransactions (key 65, v0, KIP-664): the state of transactions by transactional id.

use kalda_coordinator::DescribeTransaction;
use kalda_metadata::Image;
use kalda_protocol::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionState,
};

use super::group_caller::caller;
use super::repeats::keep_few;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for DescribeTransactionsRequest {
    fn normalize(&mut self, _version: i16, _: &Image) {
        keep_few(&mut self.transactional_ids, Clone::clone);
    }

    async fn handle(self, cx: &RequestContext) -> DescribeTransactionsResponse {
        let mut response = DescribeTransactionsResponse::default();
        for id in self.transactional_ids {
            let request = DescribeTransaction(id.clone());
            let described = cx
                .broker
                .coordinators
                .transactions
                .ask(&cx.broker.coordinators, &id, &caller(cx), request)
                .await;
            response.transaction_states.push(described.unwrap_or_else(|error| TransactionState {
                error_code: error.code(),
                transactional_id: id,
                ..TransactionState::default()
            }));
        }
        response
    }
}
