package alert

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/wneessen/go-mail"
)

// The TLS policies. tlsStart and tlsImplicit always check the certificate.
const (
	// tlsAuto is tlsImplicit on portOfTLS, and else uses STARTTLS if that works. Without a login it takes any certificate: relays often
	// sign their own, and encryption without proof is no worse than none (RFC 7435).
	tlsAuto     = "auto"
	tlsStart    = "starttls"
	tlsImplicit = "tls"
	tlsNone     = "none"
)

const (
	// portOfTLS is where an SMTP server speaks TLS from the first byte (RFC 8314).
	portOfTLS = "465"
	// replyTime is the longest wait of RFC 5321, 4.5.3.2, that for the reply to the mail's end. Who gives up earlier sends duplicates.
	replyTime = 10 * time.Minute
	quitTime  = time.Second
)

// errNoSession marks an error from the greeting, TLS or the login.
var errNoSession = errors.New("no session")

func (d Destination) sendMail(ctx context.Context, m *Message) error {
	host, port, err := net.SplitHostPort(d.SMTP)
	if err != nil {
		return err
	}
	s := session{Destination: d, host: host, policy: cmp.Or(d.TLS, tlsAuto)}
	s.verifies = s.policy != tlsAuto || d.User != ""
	if s.policy == tlsAuto && port == portOfTLS {
		s.policy = tlsImplicit
	} else if s.policy == tlsAuto && d.User != "" && !isLocalhost(host) {
		s.policy = tlsStart
	}
	err = s.submit(ctx, m)
	if errors.Is(err, errNoSession) && s.policy == tlsAuto && d.User == "" && ctx.Err() == nil {
		s.policy = tlsNone
		err = s.submit(ctx, m)
	}
	return err
}

// session is how one connection to an SMTP server is made.
type session struct {
	Destination
	host, policy string
	verifies     bool
}

// submit connects, and sends one mail.
func (s *session) submit(ctx context.Context, m *Message) error {
	composed, err := s.compose(m)
	if err != nil {
		return err
	}
	login, err := s.login(ctx)
	if err != nil {
		return err
	}
	// The library would leave the connection open after an error, and would not end a wait when ctx does.
	conn, err := (&net.Dialer{Timeout: callTime}).DialContext(ctx, "tcp", s.SMTP)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	client, err := mail.NewClient(s.host, append(s.options(conn), login...)...)
	if err != nil {
		return err
	}
	smtp, err := client.DialToSMTPClientWithContext(ctx)
	if err != nil {
		return fmt.Errorf("%w with %s: %w", errNoSession, s.SMTP, err)
	}
	err = client.SendWithSMTPClient(smtp, composed)
	_ = conn.SetDeadline(time.Now().Add(quitTime))
	_ = smtp.Quit() // The outcome is known.
	// A refused sender or recipient is a mistake in the set-up, so the mail is tried again. Only refused content is final.
	if failed, ok := errors.AsType[*mail.SendError](err); ok && failed.Reason == mail.ErrSMTPDataClose && failed.ErrorCode() >= 500 {
		return fmt.Errorf("%w by %s: %w", errRefused, s.SMTP, err)
	}
	if err != nil {
		return fmt.Errorf("%s has not taken the mail: %w", s.SMTP, err)
	}
	return nil
}

func (s *session) options(conn net.Conn) []mail.Option {
	config := &tls.Config{ServerName: s.host, InsecureSkipVerify: !s.verifies}
	startTLS := mail.NoTLS
	switch s.policy {
	case tlsAuto:
		startTLS = mail.TLSOpportunistic
	case tlsImplicit:
		conn = tls.Client(conn, config)
	case tlsNone:
	default:
		startTLS = mail.TLSMandatory
	}
	hostname, _ := os.Hostname() // Without one, the address is the name.
	return []mail.Option{
		mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return conn, nil }),
		mail.WithTLSPolicy(startTLS), mail.WithTLSConfig(config), mail.WithTimeout(replyTime), mail.WithoutNoop(), mail.WithoutRset(),
		mail.WithHELO(cmp.Or(s.HELO, ownName(hostname, conn.LocalAddr().(*net.TCPAddr).IP))),
	}
}

// ownName is the argument of EHLO: a name with its domain, or else the address (RFC 5321, 4.1.4).
func ownName(hostname string, address net.IP) string {
	switch {
	case strings.Contains(hostname, ".") && validHELO.MatchString(hostname):
		return hostname
	case address.To4() != nil:
		return "[" + address.String() + "]"
	}
	return "[IPv6:" + address.String() + "]"
}

// compose makes a mail of plain text.
func (d Destination) compose(m *Message) (*mail.Msg, error) {
	const subjectMax = 200
	composed := mail.NewMsg(mail.WithNoDefaultUserAgent())
	if err := composed.FromFormat("strake", d.sender()); err != nil {
		return nil, err
	}
	if err := composed.To(d.Mail); err != nil {
		return nil, err
	}
	composed.Subject(strings.ReplaceAll(cut(m.Headline(), subjectMax), "=?", "= ?")) // A reader would decode what follows.
	composed.SetDateWithValue(m.At)
	composed.SetMessageIDWithValue(m.ID + d.sender()[strings.LastIndexByte(d.sender(), '@'):])
	composed.SetGenHeader("Auto-Submitted", "auto-generated")
	composed.SetBodyString(mail.TypeTextPlain, m.text()+"\n")
	return composed, nil
}
