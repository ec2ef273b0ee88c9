package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// The client that sarama needs for SCRAM.
type conversation struct{ *scram.ClientConversation }

func (c *conversation) Begin(user, password, identity string) error {
	client, err := scram.SHA512.NewClient(user, password, identity)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}

// The provider of a token that the runner got from the issuer.
type provider struct{}

func (provider) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: os.Getenv("CONFORMANCE_TOKEN")}, nil
}

// Logs in over TLS if the runner sets an account or a certificate.
func logIn(config *sarama.Config) error {
	user, certificate := os.Getenv("CONFORMANCE_USER"), os.Getenv("CONFORMANCE_CERTIFICATE")
	if user == "" && certificate == "" {
		return nil
	}
	authority, err := os.ReadFile(os.Getenv("CONFORMANCE_CA"))
	if err != nil {
		return err
	}
	trusted := x509.NewCertPool()
	if !trusted.AppendCertsFromPEM(authority) {
		return fmt.Errorf("no certificate in CONFORMANCE_CA")
	}
	config.Net.TLS.Enable = true
	config.Net.TLS.Config = &tls.Config{RootCAs: trusted}
	if certificate != "" {
		own, err := tls.LoadX509KeyPair(certificate, os.Getenv("CONFORMANCE_KEY"))
		config.Net.TLS.Config.Certificates = []tls.Certificate{own}
		return err
	}
	config.Net.SASL.Enable = true
	config.Net.SASL.Mechanism = sarama.SASLMechanism(os.Getenv("CONFORMANCE_MECHANISM"))
	config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &conversation{} }
	config.Net.SASL.TokenProvider = provider{}
	config.Net.SASL.User = user
	config.Net.SASL.Password = os.Getenv("CONFORMANCE_PASSWORD")
	return nil
}
