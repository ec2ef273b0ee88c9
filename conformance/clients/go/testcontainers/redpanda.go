package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/testcontainers/testcontainers-go/modules/redpanda"
)

// Writes a record with a schema through the HTTP API, and finds the schema in the registry.
func runRedpanda(ctx context.Context, image string) error {
	container, err := redpanda.Run(ctx, image, redpanda.WithAutoCreateTopics())
	if container != nil {
		defer container.Terminate(context.Background())
	}
	if err != nil {
		return err
	}
	proxy, err := container.HTTPProxyAddress(ctx)
	if err != nil {
		return err
	}
	registry, err := container.SchemaRegistryAddress(ctx)
	if err != nil {
		return err
	}
	records := strings.NewReader(`{"value_schema": "\"int\"", "records": [{"value": 7}]}`)
	response, err := http.Post(proxy+"/topics/orders", "application/vnd.kafka.avro.v2+json", records)
	if err := contains(response, err, `"offset":0`); err != nil {
		return err
	}
	response, err = http.Get(registry + "/subjects")
	return contains(response, err, "orders-value")
}

func contains(response *http.Response, err error, part string) error {
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && !strings.Contains(string(body), part) {
		err = fmt.Errorf("%s: %s is missing in %s", response.Request.URL, part, body)
	}
	return err
}
