// Checks of franz-go. `check BOOTSTRAP TOPIC` logs in over TLS. The mechanism, the account and the CA, or a certificate
// instead of an account, come from the environment. It sends a record, reads it back in a group, and expects that a wrong password is refused.
// `check BOOTSTRAP TOPIC share` runs the share consumer, and `check BOOTSTRAP TOPIC read GROUP COUNT` prints records.
// `check BOOTSTRAP TOPIC worker` is a worker of a queue.
package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const patience = 30 * time.Second

func main() {
	check := run
	if len(os.Args) > 3 && os.Args[3] == "share" {
		check = share
	}
	if len(os.Args) > 3 && os.Args[3] == "worker" {
		check = worker
	}
	if len(os.Args) > 5 && os.Args[3] == "read" {
		check = read
	}
	if err := check(os.Args[1], os.Args[2]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func account(password string) sasl.Mechanism {
	user := os.Getenv("CONFORMANCE_USER")
	switch os.Getenv("CONFORMANCE_MECHANISM") {
	case "PLAIN":
		return plain.Auth{User: user, Pass: password}.AsMechanism()
	case "OAUTHBEARER":
		return oauth.Auth{Token: password}.AsMechanism()
	default:
		return scram.Auth{User: user, Pass: password}.AsSha512Mechanism()
	}
}

func run(bootstrap, topic string) error {
	authority, err := os.ReadFile(os.Getenv("CONFORMANCE_CA"))
	if err != nil {
		return err
	}
	trusted := x509.NewCertPool()
	if !trusted.AppendCertsFromPEM(authority) {
		return errors.New("no certificate in CONFORMANCE_CA")
	}
	config := &tls.Config{RootCAs: trusted}
	hasAccount := os.Getenv("CONFORMANCE_MECHANISM") != ""
	if !hasAccount {
		own, err := tls.LoadX509KeyPair(os.Getenv("CONFORMANCE_CERTIFICATE"), os.Getenv("CONFORMANCE_KEY"))
		if err != nil {
			return err
		}
		config.Certificates = []tls.Certificate{own}
	}
	connect := func(password string, more ...kgo.Opt) (*kgo.Client, error) {
		if hasAccount {
			more = append(more, kgo.SASL(account(password)))
		}
		return kgo.NewClient(append(more, kgo.SeedBrokers(bootstrap), kgo.DialTLSConfig(config))...)
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	client, err := connect(
		cmp.Or(os.Getenv("CONFORMANCE_TOKEN"), os.Getenv("CONFORMANCE_PASSWORD")),
		kgo.ConsumerGroup(topic),
		kgo.ConsumeTopics(topic),
		kgo.AllowAutoTopicCreation(),
	)
	if err != nil {
		return err
	}
	defer client.Close()
	record := &kgo.Record{Topic: topic, Value: []byte("secret")}
	if err := client.ProduceSync(ctx, record).FirstErr(); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	fetched := client.PollFetches(ctx)
	if err := fetched.Err(); err != nil {
		return fmt.Errorf("fetch: %w", err)
	}
	if records := fetched.Records(); len(records) != 1 || string(records[0].Value) != "secret" {
		return fmt.Errorf("read %d records", len(records))
	}
	if !hasAccount {
		return nil
	}
	refused, err := connect("wrong")
	if err != nil {
		return err
	}
	defer refused.Close()
	if err := refused.Ping(ctx); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		return fmt.Errorf("a wrong password ends with %v", err)
	}
	return nil
}
