package supervisor

import (
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// strictLog fails the test when a warning is logged.
type strictLog struct{ t *testing.T }

func (l strictLog) Write(line []byte) (int, error) {
	l.t.Errorf("%s", line)
	return len(line), nil
}

func openDescriptors(t *testing.T) *Descriptors {
	return OpenDescriptors(slog.New(slog.NewTextHandler(strictLog{t}, &slog.HandlerOptions{Level: slog.LevelWarn})))
}

// manager is a fake service manager. It stores the latest descriptors and closes
// all others.
type manager struct {
	conn     *net.UnixConn
	messages chan string
	stored   chan int
}

func newManager(t *testing.T) *manager {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	t.Setenv("NOTIFY_SOCKET", socket)
	m := &manager{conn, make(chan string, 10), make(chan int, 10)}
	go m.run()
	return m
}

func (m *manager) run() {
	message, rights := make([]byte, 1000), make([]byte, 1000)
	for {
		n, size, _, _, err := m.conn.ReadMsgUnix(message, rights)
		if err != nil {
			return
		}
		text := string(message[:n])
		m.messages <- text
		list, _ := unix.ParseSocketControlMessage(rights[:size])
		for _, c := range list {
			fds, _ := unix.ParseUnixRights(&c)
			for _, fd := range fds {
				if strings.HasPrefix(text, "FDSTORE=1") {
					m.stored <- fd
				} else {
					unix.Close(fd)
				}
			}
		}
	}
}

func TestDescriptorStore(t *testing.T) {
	m := newManager(t)
	s := openDescriptors(t)
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer read.Close()
	s.Remove("one") // nothing is stored, so no message is sent
	s.Put("one", int(write.Fd()))
	write.Close()
	stored := <-m.stored
	if _, err := unix.Write(stored, []byte("x")); err != nil {
		t.Errorf("not the pipe: %v", err)
	}
	unix.Close(stored)
	if got, err := io.ReadAll(read); err != nil || string(got) != "x" {
		t.Errorf("%q, %v", got, err)
	}
	s.Remove("one") // returns once the manager has closed it
	var got []string
	for len(m.messages) > 0 {
		got = append(got, strings.ReplaceAll(<-m.messages, "\n", " "))
	}
	want := []string{"FDSTORE=1 FDNAME=one FDPOLL=0", "FDSTOREREMOVE=1 FDNAME=one", "BARRIER=1"}
	if !slices.Equal(got, want) {
		t.Errorf("the manager received %q", got)
	}
}

func TestDescriptorStoreInherited(t *testing.T) {
	m := newManager(t)
	s := openDescriptors(t)
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	s.inherited, s.stored = map[string]int{"one": 7, "two": pipe[1]}, map[string]bool{"one": true, "two": true}
	if got, ok := s.Take("one"); got != 7 || !ok {
		t.Errorf("took %v, %t", got, ok)
	}
	if got, ok := s.Take("one"); ok {
		t.Errorf("took %v again", got)
	}
	s.Discard()
	s.Discard()
	if n, err := unix.Read(pipe[0], make([]byte, 1)); n != 0 || err != nil {
		t.Errorf("a descriptor is still open: %d, %v", n, err)
	}
	unix.Close(pipe[0])
	if got := <-m.messages; got != "FDSTOREREMOVE=1\nFDNAME=two" {
		t.Errorf("the manager received %q", got)
	}
}

func TestSELinuxIsNamed(t *testing.T) {
	for _, c := range []struct {
		enforce   string
		inherited map[string]int
		want      bool
	}{{"1", nil, true}, {"0", nil, false}, {"1", map[string]int{"one": 7}, false}} {
		file := filepath.Join(t.TempDir(), "enforce")
		if err := os.WriteFile(file, []byte(c.enforce), 0o600); err != nil {
			t.Fatal(err)
		}

		var log strings.Builder
		s := &Descriptors{socket: "notify", log: slog.New(slog.NewTextHandler(&log, nil)), inherited: c.inherited}
		s.noteSELinux(file)

		if strings.Contains(log.String(), "SELinux") != c.want {
			t.Errorf("%+v: %q", c, log.String())
		}
	}
}

func TestDescriptorStoreWithoutManager(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "")
	t.Setenv("LISTEN_PID", strconv.Itoa(os.Getpid()+1)) // of another process
	t.Setenv("LISTEN_FDS", "1")
	s := openDescriptors(t)
	if got, ok := s.Take("LISTEN_FD_3"); ok {
		t.Errorf("took %v", got)
	}
	s.Put("one", 0)
	s.Remove("one")
	if os.Getenv("LISTEN_FDS") != "" {
		t.Error("children would inherit LISTEN_FDS")
	}
}
