package targets

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/mail"
	"net/smtp"
	"net/textproto"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	email "github.com/nicholas-fedor/shoutrrr/pkg/services/email/smtp"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
)

// mailer sends through a mail server.
type mailer struct {
	config *email.Config
	tls    *tls.Config
}

// parseMail parses smtp://[USER:PASSWORD@]HOST[:PORT]/?from=ADDRESS&to=ADDRESS,….
func parseMail(u *url.URL) (*Target, error) {
	query, err := parseQuery(u)
	if err != nil {
		return nil, err
	}

	// A + in an address arrives as a space. shoutrrr restores it, but not at the start, as in +15550100@sms.example.com.
	for key, values := range query {
		if slices.Contains([]string{"from", "fromaddress", "to", "toaddresses"}, strings.ToLower(key)) {
			values[0] = strings.ReplaceAll(values[0], " ", "+")
		}
	}

	err = checkOptions(u, &email.Config{}, "from", "fromaddress", "fromname", "to", "toaddresses", "subject", "auth", "encryption",
		"starttls", "usestarttls", "requirestarttls", "skiptlsverify", "clienthost")
	if err != nil {
		return nil, err
	}

	var service email.Service
	isValid := service.Initialize(withQuery(u, query), nil) == nil // reported last, since checkMail names the option
	config := service.Config
	if config.FromAddress == "" || len(config.ToAddresses) == 0 {
		return nil, errors.New("the URL needs a sender and a recipient, as in smtp://HOST:587/?from=ADDRESS&to=ADDRESS")
	}
	config.RequireStartTLS = config.RequireStartTLS || config.Encryption == email.EncExplicitTLS
	config.UseStartTLS = config.UseStartTLS && config.Encryption != email.EncNone

	hostname, _ := os.Hostname() // checkMail refuses an empty name
	if !hasOption(u, "clienthost") {
		config.ClientHost = greetingName(hostname, config.FromAddress)
	} else if config.ClientHost == "auto" {
		config.ClientHost = hostname
	}
	if err := checkMail(config); err != nil {
		return nil, err
	}
	if !isValid {
		return nil, errors.New("the URL is not valid: use the form smtp://HOST:587/?from=ADDRESS&to=ADDRESS")
	}

	m := mailer{config, &tls.Config{ServerName: config.Host, InsecureSkipVerify: config.SkipTLSVerify}}
	return &Target{kind: "mail", deliver: m.deliver}, nil
}

var domainName = regexp.MustCompile(`^[-A-Za-z0-9]+(\.[-A-Za-z0-9]+)+$`)

// greetingName returns the name for EHLO. Relays refuse localhost and names without a domain, so the sender's domain
// completes a short host name.
func greetingName(hostname, from string) string {
	domain := from[strings.LastIndex(from, "@")+1:]
	for _, name := range []string{hostname, hostname + "." + domain, domain} {
		if domainName.MatchString(name) && !strings.HasPrefix(name, "localhost.") {
			return name
		}
	}
	return "poplin.invalid"
}

// checkMail checks the options, and names the one that is not valid.
func checkMail(config *email.Config) error {
	if !isAddress(config.FromAddress) {
		return errors.New("the option from must be one address, such as poplin@example.com")
	}
	for i, to := range config.ToAddresses {
		if !isAddress(to) {
			return fmt.Errorf("recipient %d is not an address: the option to takes a list such as a@example.com,b@example.com", i+1)
		}
	}

	switch {
	case config.ClientHost == "" || strings.ContainsFunc(config.ClientHost, func(r rune) bool { return r <= ' ' || r > '~' }):
		return errors.New("the option clienthost must be a host name, or auto")
	case strings.ContainsFunc(config.FromName+config.Subject, unicode.IsControl):
		return errors.New("an option of the URL contains a control character")
	case config.RequireStartTLS && !config.UseStartTLS:
		return errors.New("the options of the URL both require STARTTLS and switch it off")
	case config.Auth != email.AuthNone && config.Username == "":
		return errors.New("the option auth needs a user, as in smtp://USER:PASSWORD@HOST")
	}
	return nil
}

// isAddress reports whether s is a mail address without a name or brackets.
func isAddress(s string) bool {
	address, err := mail.ParseAddress(s)
	return err == nil && address.Address == s
}

func (m mailer) deliver(ctx context.Context, _ http.RoundTripper, message Message) error {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(m.config.Host, strconv.Itoa(int(m.config.Port))))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	client, err := m.open(&limitedConn{conn, 4 * maxResponse})
	if err != nil {
		return err
	}
	refused, envelopeErr := m.addressMail(client, message.recipientsAmong(len(m.config.ToAddresses)))
	if envelopeErr != nil && attempt.FailureOf(envelopeErr).Kind != attempt.Partial {
		return envelopeErr
	}

	message.Text += refused
	data, err := client.Data()
	if err == nil {
		_, err = data.Write(m.format(message))
	}
	if err == nil {
		err = data.Close()
	}
	if err != nil {
		return contentRefusal(err)
	}

	// The server has accepted the mail. An error now would only cause a duplicate.
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_ = client.Quit()
	return envelopeErr
}

// limitedConn is a connection that limits how much is read, since net/smtp
// reads replies of any size.
type limitedConn struct {
	net.Conn
	remaining int // bytes
}

func (c *limitedConn) Read(p []byte) (int, error) {
	if c.remaining <= 0 {
		return 0, failure("the answer of the mail server is too long")
	}

	n, err := c.Conn.Read(p)
	c.remaining -= n
	return n, err
}

// open greets the server, starts TLS and logs in.
func (m mailer) open(conn net.Conn) (*smtp.Client, error) {
	c := m.config
	encrypted := c.Encryption == email.EncImplicitTLS || c.Encryption == email.EncAuto && c.Port == email.ImplicitTLSPort
	if encrypted {
		conn = tls.Client(conn, m.tls)
	}

	client, err := smtp.NewClient(conn, c.Host)
	if err == nil {
		err = client.Hello(c.ClientHost)
	}
	if err != nil {
		return nil, refusal("the connection", err)
	}

	if offered, _ := client.Extension("STARTTLS"); offered && c.UseStartTLS && !encrypted {
		if err := client.StartTLS(m.tls); err != nil {
			return nil, refusal("STARTTLS", err)
		}
		encrypted = true
	}
	if !encrypted && c.RequireStartTLS {
		return nil, failure("TLS: the mail server does not offer STARTTLS")
	}
	return client, m.logIn(client, encrypted)
}

// logIn authenticates, if the URL has a user.
func (m mailer) logIn(client *smtp.Client, encrypted bool) error {
	c := m.config
	var auth smtp.Auth
	switch c.Auth {
	case email.AuthPlain, email.AuthLogin:
		auth = smtp.PlainAuth("", c.Username, c.Password, c.Host)

		_, offer := client.Extension("AUTH")
		methods := strings.Fields(strings.ToUpper(offer))
		if c.Auth == email.AuthLogin || (slices.Contains(methods, "LOGIN") && !slices.Contains(methods, "PLAIN")) {
			auth = &loginAuth{answers: []string{c.Username, c.Password}}
		}
	case email.AuthCRAMMD5:
		auth = smtp.CRAMMD5Auth(c.Username, c.Password)
	case email.AuthOAuth2:
		auth = tokenAuth{user: c.Username, token: c.Password}
	default:
		return nil
	}

	if !encrypted && c.Host != "localhost" && c.Host != "127.0.0.1" && c.Host != "::1" {
		return failure("TLS: the connection to the mail server is not encrypted, so the password was not sent")
	}
	return refusal("the login", client.Auth(auth))
}

// loginAuth is the method LOGIN, which Microsoft 365 offers in place of PLAIN. The server asks for the user and then for
// the password, in words that vary.
type loginAuth struct{ answers []string }

func (*loginAuth) Start(*smtp.ServerInfo) (string, []byte, error) { return "LOGIN", nil, nil }

func (a *loginAuth) Next(_ []byte, more bool) ([]byte, error) {
	if !more {
		return nil, nil
	}
	if len(a.answers) == 0 {
		return nil, failure("the mail server asks for more than a user and a password")
	}

	answer := a.answers[0]
	a.answers = a.answers[1:]
	return []byte(answer), nil
}

// tokenAuth is the method XOAUTH2, with an access token in place of the password.
type tokenAuth struct{ user, token string }

func (a tokenAuth) Start(*smtp.ServerInfo) (string, []byte, error) {
	return "XOAUTH2", fmt.Appendf(nil, "user=%s\x01auth=Bearer %s\x01\x01", a.user, a.token), nil
}

// Next fails if the server sends a challenge: in this method, a challenge describes an error.
func (tokenAuth) Next(_ []byte, more bool) ([]byte, error) {
	if more {
		return nil, failure("the mail server refused the login: check the user and the access token")
	}
	return nil, nil
}

// addressMail sends the envelope. It fails if the server accepts no recipient.
// One deleted mailbox must not silence the others, so it returns a note for
// them about those that were refused for good. If the server defers some, the
// error has the kind Partial.
func (m mailer) addressMail(client *smtp.Client, recipients []int) (note string, err error) {
	if err := client.Mail(m.config.FromAddress); err != nil {
		return "", refusal("the sender", err)
	}

	var deferred []int
	var deferral error
	accepted := false
	for _, i := range recipients {
		to := m.config.ToAddresses[i]
		err = client.Rcpt(to)

		switch reply, isReply := errors.AsType[*textproto.Error](err); {
		case err == nil:
			accepted = true
		case !isReply:
			return "", err
		case reply.Code/100 == 4:
			deferred = append(deferred, i)
			deferral = refusal("it for now", err)
		default:
			note += fmt.Sprintf("\n\nThe mail server refused to send this message to %s (SMTP code %d).", to, reply.Code)
		}
	}

	if !accepted {
		return "", refusal("the recipients", err)
	}
	return note, partial(deferred, deferral)
}

// contentRefusal is refusal for the reply to the text of a mail.
func contentRefusal(err error) error {
	explained := refusal("the message", err)
	if reply, isReply := errors.AsType[*textproto.Error](err); isReply && reply.Code/100 == 5 {
		return &attempt.Failure{Cause: explained.Error(), Kind: attempt.Refused}
	}
	return explained
}

// refusal turns a negative reply into a failure with its code. It returns
// other errors, and nil, unchanged.
func refusal(what string, err error) error {
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		return failure(fmt.Sprintf("the mail server refused %s: SMTP code %d%s", what, reply.Code, replyHints[reply.Code]))
	}
	return err
}

// replyHints explain the codes of RFC 4954. The server's own text is never shown, because it may repeat a secret.
var replyHints = map[int]string{
	504: "; it does not offer this method of authentication; choose another with the option auth",
	530: "; it wants TLS or a login, as in smtp://USER:PASSWORD@HOST:587",
	535: "; check the user and the password",
}

// format returns the mail, in lines of ASCII.
func (m mailer) format(message Message) []byte {
	from := mail.Address{Name: m.config.FromName, Address: m.config.FromAddress}
	domain := from.Address[strings.LastIndex(from.Address, "@")+1:]
	subject := plainTitle(m.config.Subject + " " + message.Title)

	var b bytes.Buffer
	fmt.Fprintf(&b, "From: %s\r\n", &from)
	fmt.Fprintf(&b, "To: %s\r\n", strings.Join(m.config.ToAddresses, ",\r\n "))
	fmt.Fprintf(&b, "Subject: %s\r\n", encodeHeader(subject, "\r\n "))
	fmt.Fprintf(&b, "Date: %s\r\n", time.Now().Format(time.RFC1123Z))
	fmt.Fprintf(&b, "Message-ID: <%s@%s>\r\n", rand.Text(), domain)
	b.WriteString("Auto-Submitted: auto-generated\r\n")
	b.WriteString("MIME-Version: 1.0\r\n")
	b.WriteString("Content-Type: text/plain; charset=utf-8\r\n")
	b.WriteString("Content-Transfer-Encoding: quoted-printable\r\n\r\n")

	body := quotedprintable.NewWriter(&b)
	_, _ = io.WriteString(body, message.Text) // a buffer cannot fail
	_ = body.Close()
	return b.Bytes()
}
