package targets

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
)

const envelope = "/?from=poplin@a.invalid&to=ann+ops@b.invalid,bob@b.invalid"

// mailServer is a mock for one connection.
type mailServer struct {
	replies  map[string]string // by the start of a command; "." is the end of the data
	startTLS *tls.Config
	fullTLS  *tls.Config
}

// session is what a mailServer has received. Encrypted commands start with "TLS ".
type session struct {
	commands []string
	data     string
}

// listen serves one connection on loopback, and returns the address.
func listen(t *testing.T, handle func(net.Conn)) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })

	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			handle(conn)
		}
	}()
	return listener.Addr().String()
}

// send sends m to the mock, with a URL in which HOST stands for its address.
func (s mailServer) send(t *testing.T, url string, m Message) (session, error) {
	done := make(chan session, 1)
	address := listen(t, func(conn net.Conn) { done <- s.serve(conn) })
	err := mustParse(t, strings.Replace(url, "HOST", address, 1)).Send(t.Context(), m)
	return <-done, err
}

func (s mailServer) serve(conn net.Conn) (got session) {
	mark := ""
	if s.fullTLS != nil {
		conn, mark = tls.Server(conn, s.fullTLS), "TLS "
	}
	text := textproto.NewConn(conn)
	reply := func(command, usual string) {
		for start, other := range s.replies {
			if strings.HasPrefix(command, start) {
				usual = other
			}
		}
		text.PrintfLine("%s", usual)
	}

	reply("greeting", "220 mock")
	for {
		line, err := text.ReadLine()
		if err != nil {
			return got
		}
		got.commands = append(got.commands, mark+line)

		switch verb, _, _ := strings.Cut(line, " "); {
		case verb == "EHLO" && s.startTLS != nil:
			reply(line, "250-mock\r\n250 STARTTLS")
		case verb == "STARTTLS":
			reply(line, "220 go on")
			text, mark = textproto.NewConn(tls.Server(conn, s.startTLS)), "TLS "
		case line == "AUTH LOGIN":
			for _, prompt := range []string{"334 VXNlcm5hbWU6", "334 UGFzc3dvcmQ6"} {
				reply(line, prompt)
				answer, _ := text.ReadLine()
				got.commands = append(got.commands, mark+answer)
			}
			reply(line, "235 ok")
		case verb == "AUTH":
			reply(line, "235 ok")
		case verb == "DATA":
			reply(line, "354 go on")
			data, _ := text.ReadDotBytes()
			got.data = string(data)
			reply(".", "250 ok")
		default:
			reply(line, "250 ok") // wrong for QUIT, which must not matter
		}
	}
}

// read returns the header, the subject and the text of the mail.
func (s session) read(t *testing.T) (header mail.Header, subject, text string) {
	t.Helper()
	message, err := mail.ReadMessage(strings.NewReader(s.data))
	if err != nil {
		t.Fatal(err)
	}
	subject, _ = new(mime.WordDecoder).DecodeHeader(message.Header.Get("Subject"))
	body, _ := io.ReadAll(quotedprintable.NewReader(message.Body))
	return message.Header, subject, strings.TrimSuffix(string(body), "\n")
}

func TestMail(t *testing.T) {
	got, err := mailServer{}.send(t, "smtp://ann:p%40ss@HOST"+envelope+"&fromname=Poplin,+prod&subject=[prod]", example)
	equal(t, nil, err)
	equal(t, []string{greeting(), "AUTH PLAIN " + base64.StdEncoding.EncodeToString([]byte("\x00ann\x00p@ss")),
		"MAIL FROM:<poplin@a.invalid>", "RCPT TO:<ann+ops@b.invalid>", "RCPT TO:<bob@b.invalid>", "DATA", "QUIT"}, got.commands)

	header, subject, text := got.read(t)
	equal(t, []string{`"Poplin, prod" <poplin@a.invalid>`, "ann+ops@b.invalid, bob@b.invalid", "[prod] beta failed", example.Text},
		[]string{header.Get("From"), header.Get("To"), subject, text})
	if _, err := header.Date(); err != nil || !strings.HasSuffix(header.Get("Message-ID"), "@a.invalid>") {
		t.Errorf("the mail lacks a date or an ID: %v", header)
	}
}

func TestMailKeepsText(t *testing.T) {
	want := "Bcc: x@b.invalid\n.\nQUIT\n..\n<b>=41</b> Grüße\n" + strings.Repeat("x", 2000)
	for title, wantSubject := range awkwardTitles {
		got, err := mailServer{}.send(t, "smtp://HOST"+envelope, Message{Title: title, Text: want})
		equal(t, nil, err)

		header, subject, text := got.read(t)
		equal(t, []string{wantSubject, want, "", "text/plain; charset=utf-8"},
			[]string{subject, text, header.Get("Bcc"), header.Get("Content-Type")})
		for line := range strings.Lines(got.data) {
			if len(line) > 998 || strings.ContainsFunc(line, func(r rune) bool { return r > '~' || r < ' ' && r != '\n' }) {
				t.Errorf("not a valid line of a mail: %q", line)
			}
		}
	}
}

func TestMailRefused(t *testing.T) {
	for command, want := range map[string]string{
		"greeting": "the connection", "AUTH": "the login", "MAIL": "the sender", "RCPT": "the recipients", ".": "the message",
	} {
		server := mailServer{replies: map[string]string{command: "554 SECRET"}}
		_, err := server.send(t, "smtp://SECRET:SECRET@HOST"+envelope, example)
		wantError(t, err, "refused "+want+": SMTP code 554")
	}

	_, err := mailServer{replies: map[string]string{"MAIL": "530 SECRET"}}.send(t, "smtp://HOST"+envelope, example)
	wantError(t, err, "SMTP code 530; it wants TLS or a login")

	_, err = mailServer{replies: map[string]string{"greeting": "SECRET"}}.send(t, "smtp://HOST"+envelope, example)
	wantError(t, err, "is not valid")
	wantError(t, mustParse(t, "smtp://"+closedPort(t)+envelope).Send(t.Context(), example), "connection refused")
}

func TestMailToSomeRecipients(t *testing.T) {
	got, err := mailServer{replies: map[string]string{"RCPT TO:<bob": "550 unknown"}}.send(t, "smtp://HOST"+envelope, example)
	equal(t, nil, err)
	_, _, text := got.read(t)
	equal(t, example.Text+"\n\nThe mail server refused to send this message to bob@b.invalid (SMTP code 550).", text)
}

func TestMailEncryption(t *testing.T) {
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	config := &tls.Config{Certificates: certified.TLS.Certificates}

	for _, c := range []struct {
		server             mailServer
		options, wantError string
		wantLogin          string
	}{
		{mailServer{startTLS: config}, "&skiptlsverify=yes", "", "TLS AUTH"},
		{mailServer{fullTLS: config}, "&skiptlsverify=yes&encryption=ImplicitTLS", "", "TLS AUTH"},
		{mailServer{startTLS: config}, "&encryption=None", "", "AUTH"},
		{mailServer{startTLS: config}, "", "unknown authority", ""},
		{mailServer{fullTLS: config}, "&encryption=ImplicitTLS", "unknown authority", ""},
		{mailServer{}, "&encryption=ImplicitTLS", "does not speak TLS", ""},
		{mailServer{}, "&encryption=ExplicitTLS", "does not offer STARTTLS", ""},
	} {
		got, err := c.server.send(t, "smtp://SECRET:SECRET@HOST"+envelope+c.options, example)
		if c.wantError == "" {
			equal(t, nil, err)
		} else {
			wantError(t, err, c.wantError)
		}

		login := ""
		for _, command := range got.commands {
			if before, _, found := strings.Cut(command, " PLAIN"); found {
				login = before
			}
		}
		equal(t, c.wantLogin, login)
	}
}

func TestMailPasswordNeedsTLS(t *testing.T) {
	// The mapped address reaches the mock, but is not one of the names of localhost.
	done := make(chan session, 1)
	_, port, _ := net.SplitHostPort(listen(t, func(conn net.Conn) { done <- mailServer{}.serve(conn) }))
	target := mustParse(t, "smtp://SECRET:SECRET@[::ffff:127.0.0.1]:"+port+envelope+"&auth=OAuth2")

	wantError(t, target.Send(t.Context(), example), "the password was not sent")
	equal(t, []string{greeting()}, (<-done).commands)
}

func TestMailServerNeverFinishes(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	closed := make(chan struct{})
	silent := listen(t, func(conn net.Conn) {
		cancel()
		io.Copy(io.Discard, conn)
		close(closed)
	})
	wantError(t, mustParse(t, "smtp://"+silent+envelope).Send(ctx, example), "canceled")
	<-closed

	ctx, cancel = context.WithTimeout(t.Context(), 5*time.Millisecond)
	defer cancel()
	silent = listen(t, func(conn net.Conn) { io.Copy(io.Discard, conn) })
	wantError(t, mustParse(t, "smtp://"+silent+envelope).Send(ctx, example), "timeout")

	endless := listen(t, func(conn net.Conn) {
		for err := error(nil); err == nil; {
			_, err = conn.Write(make([]byte, 4096))
		}
	})
	wantError(t, mustParse(t, "smtp://"+endless+envelope).Send(t.Context(), example), "the answer of the")
}

// greeting returns the first command of a mail from this host.
func greeting() string {
	hostname, _ := os.Hostname()
	return "EHLO " + greetingName(hostname, "poplin@a.invalid")
}

func TestMailGreetsWithADomain(t *testing.T) {
	for hostname, want := range map[string]string{
		"alpha": "alpha.a.invalid", "alpha.b.invalid": "alpha.b.invalid",
		"localhost": "a.invalid", "localhost.localdomain": "a.invalid", "(none)": "a.invalid", "": "a.invalid",
	} {
		equal(t, want, greetingName(hostname, "poplin@a.invalid"))
	}

	got, _ := mailServer{}.send(t, "smtp://HOST"+envelope+"&ClientHost=localhost", example)
	equal(t, "EHLO localhost", got.commands[0])
}

func TestMailWithAnAccessToken(t *testing.T) {
	const url = "smtp://ann:SECRET@HOST/?from=a@a.invalid&to=+15550100@b.invalid&auth=OAuth2"
	got, err := mailServer{}.send(t, url, example)
	equal(t, nil, err)
	equal(t, []string{"AUTH XOAUTH2 dXNlcj1hbm4BYXV0aD1CZWFyZXIgU0VDUkVUAQE=", "MAIL FROM:<a@a.invalid>", "RCPT TO:<+15550100@b.invalid>"},
		got.commands[1:4])

	_, err = mailServer{replies: map[string]string{"AUTH": "334 e30="}}.send(t, url, example)
	wantError(t, err, "check the user and the access token")
}

func TestMailWithTheMethodLogin(t *testing.T) {
	for offer, option := range map[string]string{"LOGIN XOAUTH2": "", "PLAIN LOGIN": "&auth=Login"} {
		server := mailServer{replies: map[string]string{"EHLO": "250-mock\r\n250 AUTH " + offer}}
		got, err := server.send(t, "smtp://ann:pass@HOST"+envelope+option, example)
		equal(t, nil, err)
		equal(t, []string{"AUTH LOGIN", "YW5u", "cGFzcw==", "MAIL FROM:<poplin@a.invalid>", "RCPT TO:<ann+ops@b.invalid>"},
			got.commands[1:6])
	}
}

func TestDeferredRecipientGetsTheMailLater(t *testing.T) {
	got, err := mailServer{replies: map[string]string{"RCPT TO:<bob": "450 SECRET"}}.send(t, "smtp://HOST"+envelope, example)
	wantError(t, err, "recipient 2 of the URL: the mail server refused it for now: SMTP code 450")
	_, _, text := got.read(t)
	equal(t, example.Text, text)

	again := example
	again.Recipients = attempt.FailureOf(err).Missed
	got, err = mailServer{}.send(t, "smtp://HOST"+envelope, again)
	equal(t, nil, err)
	equal(t, []string{"RCPT TO:<bob@b.invalid>", "DATA"}, got.commands[2:4])
}

func TestKindsOfMailFailures(t *testing.T) {
	for _, c := range []struct {
		command, reply string
		want           attempt.Kind
	}{
		{".", "552 too large", attempt.Refused},
		{".", "451 later", attempt.Failed},
		{"AUTH", "535 wrong", attempt.Failed},
		{"RCPT", "450 later", attempt.Failed},
		{"RCPT TO:<ann", "452 full", attempt.Partial},
	} {
		_, err := mailServer{replies: map[string]string{c.command: c.reply}}.send(t, "smtp://ann:SECRET@HOST"+envelope, example)
		wantError(t, err, c.reply[:3])
		equal(t, c.want, attempt.FailureOf(err).Kind)
	}

	err := mustParse(t, "smtp://"+closedPort(t)+envelope).Send(t.Context(), example)
	equal(t, attempt.Unreachable, attempt.FailureOf(err).Kind)
}
