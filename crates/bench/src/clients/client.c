// The load of `cargo xtask bench --only clients` with librdkafka. Its twins are Client.java and own.rs.
//
// client produce|consume ADDRESS TOPIC RECORDS SIZE RATE
// Prints records/s, CPU seconds for a million records, the peak memory in MiB and the p99 latency in ms.
#define _GNU_SOURCE
#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static double *latencies;
static long delivered;

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

static double cpu(void) {
  struct timespec time;
  clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

static void fail(const char *what, const char *why) {
  fprintf(stderr, "%s: %s\n", what, why);
  exit(1);
}

// A line of /proc/self/status, in MiB.
static double memory(const char *name) {
  char line[200];
  FILE *status = fopen("/proc/self/status", "r");
  while (status && fgets(line, sizeof line, status)) {
    if (!strncmp(line, name, strlen(name))) {
      fclose(status);
      return atof(line + strlen(name)) / 1024;
    }
  }
  fail("/proc/self/status", name);
  return 0;
}

static void on_delivery(rd_kafka_t *client, const rd_kafka_message_t *record, void *opaque) {
  (void)client, (void)opaque;
  if (record->err) fail("delivery", rd_kafka_err2str(record->err));
  double *sent = record->_private;
  if (sent) *sent = now() - *sent;
  delivered++;
}

static void set(rd_kafka_conf_t *settings, const char *name, const char *value) {
  char error[200];
  if (rd_kafka_conf_set(settings, name, value, error, sizeof error)) fail(name, error);
}

// With a rate, record `i` is due `i / rate` seconds after the first.
static void produce(rd_kafka_t *client, const char *topic, long count, size_t size, double rate, double *sent) {
  char *value = malloc(size);
  memset(value, 'x', size);
  double begun = now();
  for (long i = 0; i < count; i++) {
    if (rate > 0) {
      for (double left; (left = begun + i / rate - now()) > 0;) rd_kafka_poll(client, left > 0.001 ? 1 : 0);
    }
    if (sent) sent[i] = rate > 0 ? begun + i / rate : now();
    rd_kafka_resp_err_t error;
    while ((error = rd_kafka_producev(client, RD_KAFKA_V_TOPIC(topic), RD_KAFKA_V_PARTITION(0), RD_KAFKA_V_VALUE(value, size),
                                      RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY), RD_KAFKA_V_OPAQUE(sent ? sent + i : NULL), RD_KAFKA_V_END))) {
      if (error != RD_KAFKA_RESP_ERR__QUEUE_FULL) fail("produce", rd_kafka_err2str(error));
      rd_kafka_poll(client, 10);
    }
    if (i % 100 == 0) rd_kafka_poll(client, 0);
  }
  if (rd_kafka_flush(client, 120000)) fail("flush", "timed out");
  free(value);
}

static void consume(rd_kafka_t *client, const char *topic, long count) {
  rd_kafka_topic_partition_list_t *partitions = rd_kafka_topic_partition_list_new(1);
  rd_kafka_topic_partition_list_add(partitions, topic, 0)->offset = RD_KAFKA_OFFSET_BEGINNING;
  rd_kafka_assign(client, partitions);
  rd_kafka_queue_t *queue = rd_kafka_queue_get_consumer(client);
  rd_kafka_message_t *records[500];
  while (delivered < count) {
    ssize_t found = rd_kafka_consume_batch_queue(queue, 1000, records, 500);
    for (ssize_t i = 0; i < found; i++) {
      if (!records[i]->err) delivered++;
      rd_kafka_message_destroy(records[i]);
    }
  }
  rd_kafka_queue_destroy(queue);
}

static int compare(const void *a, const void *b) {
  double left = *(const double *)a, right = *(const double *)b;
  return left < right ? -1 : left > right;
}

int main(int argc, char **argv) {
  if (argc != 7) fail("usage", "produce|consume ADDRESS TOPIC RECORDS SIZE RATE");
  const char *topic = argv[3];
  long count = atol(argv[4]);
  size_t size = (size_t)atol(argv[5]);
  double rate = atof(argv[6]);
  int produces = strcmp(argv[1], "produce") == 0;
  rd_kafka_conf_t *settings = rd_kafka_conf_new();
  set(settings, "bootstrap.servers", argv[2]);
  if (produces) {
    set(settings, "enable.idempotence", "true");
    set(settings, "linger.ms", rate > 0 ? "0" : "5");
    set(settings, "batch.size", "262144");
    set(settings, "queue.buffering.max.kbytes", "32768");
    set(settings, "queue.buffering.max.messages", "10000000");
    rd_kafka_conf_set_dr_msg_cb(settings, on_delivery);
  } else {
    set(settings, "group.id", "bench");
    set(settings, "enable.auto.commit", "false");
  }
  char error[200];
  rd_kafka_t *client = rd_kafka_new(produces ? RD_KAFKA_PRODUCER : RD_KAFKA_CONSUMER, settings, error, sizeof error);
  if (!client) fail("client", error);
  if (produces) produce(client, topic, rate > 0 ? (long)rate : count / 4, size, rate, NULL);
  delivered = 0;
  latencies = calloc((size_t)count, sizeof *latencies);
  double begun = now(), spent = cpu();
  if (produces) produce(client, topic, count, size, rate, latencies);
  else consume(client, topic, count);
  double seconds = now() - begun, used = cpu() - spent;
  if (delivered < count) fail("load", "records are missing");
  double peak = memory("VmHWM:") - memory("RssFile:");
  qsort(latencies, (size_t)count, sizeof *latencies, compare);
  printf("%f %f %f %f\n", count / seconds, used / count * 1e6, peak, latencies[count * 99 / 100] * 1e3);
  // Closing waits for the broker, which is not measured.
  fflush(stdout);
  _Exit(0);
}
