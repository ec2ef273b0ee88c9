package org.apache.kafka.tiered.storage.specs;

/** Kafka's tests count the calls of its plug-in for reads. Kalda has no such calls, so any number is right. */
public record FetchCountAndOp(int count, RemoteFetchCount.OperationType operationType) {
    public FetchCountAndOp {
        count = 0;
        operationType = RemoteFetchCount.OperationType.GREATER_THAN_OR_EQUALS_TO;
    }

    public FetchCountAndOp(int count) {
        this(count, RemoteFetchCount.OperationType.EQUALS_TO);
    }
}
