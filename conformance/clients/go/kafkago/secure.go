package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

func account() (sasl.Mechanism, error) {
	user, password := os.Getenv("CONFORMANCE_USER"), os.Getenv("CONFORMANCE_PASSWORD")
	if os.Getenv("CONFORMANCE_MECHANISM") == "PLAIN" {
		return plain.Mechanism{Username: user, Password: password}, nil
	}
	return scram.Mechanism(scram.SHA512, user, password)
}

// Writes and reads over TLS, with the account that the runner sets.
func checkSecure(r run) error {
	authority, err := os.ReadFile(os.Getenv("CONFORMANCE_CA"))
	if err != nil {
		return err
	}
	trusted := x509.NewCertPool()
	if !trusted.AppendCertsFromPEM(authority) {
		return fmt.Errorf("no certificate in CONFORMANCE_CA")
	}
	account, err := account()
	if err != nil {
		return err
	}
	encryption := &tls.Config{RootCAs: trusted}
	writer := &kafka.Writer{
		Addr:         kafka.TCP(r.brokers()...),
		Topic:        r.topic,
		RequiredAcks: kafka.RequireAll,
		Transport:    &kafka.Transport{TLS: encryption, SASL: account},
	}
	defer writer.Close()
	if err := writer.WriteMessages(r.context, kafka.Message{Value: []byte("secret")}); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: r.brokers(),
		GroupID: r.topic,
		Topic:   r.topic,
		Dialer:  &kafka.Dialer{TLS: encryption, SASLMechanism: account, Timeout: patience},
	})
	defer reader.Close()
	message, err := reader.ReadMessage(r.context)
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	if string(message.Value) != "secret" {
		return fmt.Errorf("read %q", message.Value)
	}
	return nil
}
