package remote

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestMain lets the test binary be the host's side of a tunnel.
func TestMain(m *testing.M) {
	if os.Args[len(os.Args)-1] != "serve" {
		os.Exit(m.Run())
	}
	if ServeTunnel(context.Background(), os.Stdin, os.Stdout, "9.9", "socket") != nil {
		os.Exit(1)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTunnel(t *testing.T) {
	self, err := os.Executable()
	must(t, err)

	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir)
	must(t, os.WriteFile(filepath.Join(dir, "ssh"), []byte("#!/bin/sh\necho >>logins; printf Welcome; exec "+quote(self)+" serve"), 0o755))

	tunnel, err := Host{Destination: "alpha", Log: io.Discard}.OpenTunnel(t.Context(), "/run/poplin")
	must(t, err)
	defer tunnel.Close()

	if _, err := tunnel.Dial(t.Context()); err == nil || !strings.Contains(err.Error(), "on alpha: socket") || tunnel.Release != "9.9" {
		t.Errorf("without a daemon: %v, release %q", err, tunnel.Release)
	}

	daemon, err := net.Listen("unix", "socket")
	must(t, err)
	defer daemon.Close()

	answer := bytes.Repeat([]byte("\n~.\x00\xff"), 1<<18)
	go func() {
		for conn, err := daemon.Accept(); err == nil; conn, err = daemon.Accept() {
			conn.Write(answer)
			conn.Close()
		}
	}()

	isAnswered := func() bool {
		conn, err := tunnel.Dial(t.Context())
		if err != nil {
			return false
		}
		defer conn.Close()

		got, _ := io.ReadAll(conn)
		return bytes.Equal(got, answer)
	}

	var group sync.WaitGroup
	for range 5 {
		group.Go(func() {
			if !isAnswered() {
				t.Error("the answer is not whole")
			}
		})
	}
	group.Wait()

	broken := tunnel.link.Load()
	must(t, broken.ssh.Process.Kill())
	<-broken.CloseChan()
	for end := time.Now().Add(time.Minute); !isAnswered(); <-time.After(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the tunnel stays broken")
		}
	}

	if logins, _ := os.ReadFile("logins"); len(logins) != 2 {
		t.Errorf("%d logins, want the first and one after the break", len(logins))
	}
}

func TestServeIgnoresNoPartOfRequest(t *testing.T) {
	handle := func(struct{}) (bool, error) { return true, nil }
	err := Procedure[struct{}, bool]("p").Serve(strings.NewReader(`{"later": 1}`), io.Discard, handle)
	if err == nil || !strings.Contains(err.Error(), "same release") {
		t.Errorf("got %v", err)
	}
}
