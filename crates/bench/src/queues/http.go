package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// api is the address of Kalda's HTTP API.
type api string

type apiWorker struct {
	client       *http.Client
	take, accept string
}

func (a api) fill(context.Context, int) error { return errors.ErrUnsupported }

func (a api) connect(_ context.Context, group string, take int) (worker, error) {
	return apiWorker{
		&http.Client{Transport: &http.Transport{}},
		fmt.Sprintf("http://%s/queues/%s/jobs?timeout=20000&limit=%d", a, group, take),
		fmt.Sprintf("http://%s/jobs/accept", a),
	}, nil
}

func (w apiWorker) work(ctx context.Context) (int, error) {
	text, err := w.post(ctx, w.take, nil)
	if err != nil {
		return 0, err
	}
	var jobs []struct {
		Receipt string `json:"receipt"`
	}
	if err := json.Unmarshal(text, &jobs); err != nil || len(jobs) == 0 {
		return 0, err
	}
	var receipts []string
	for _, job := range jobs {
		receipts = append(receipts, job.Receipt)
	}
	if text, err = json.Marshal(map[string][]string{"receipts": receipts}); err == nil {
		_, err = w.post(ctx, w.accept, text)
	}
	return len(jobs), err
}

func (w apiWorker) post(ctx context.Context, url string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := w.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s: %s", response.Status, text)
	}
	return text, err
}

func (w apiWorker) close() { w.client.CloseIdleConnections() }
