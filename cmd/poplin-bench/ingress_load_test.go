//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestLoadConnectsAgainAfterClose(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		_, _ = w.Write(make([]byte, pageSize)) // the client checks the size
	}))
	defer server.Close()

	for result := (load{}); result.Requests < 2; {
		var out bytes.Buffer
		if err := sendRequests(http.MethodPost, server.URL, "1", "20ms", &out); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(out.Bytes(), &result); err != nil {
			t.Fatal(err)
		}
	}
}
