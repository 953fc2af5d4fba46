package alert

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/smtp"
	"os"
	"strings"
	"time"
)

// portOfTLS is where an SMTP server speaks TLS from the first byte (RFC 8314).
const portOfTLS = "465"

// sendMail uses TLS where the server offers it. Only a login needs a valid certificate: relays often have one that is signed by
// themselves, and encryption without proof is no worse than none (RFC 7435).
func (d Destination) sendMail(ctx context.Context, m *Message) error {
	host, port, err := net.SplitHostPort(d.SMTP)
	if err != nil {
		return err
	}
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", d.SMTP)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Now()) })()
	conn, config := raw, &tls.Config{ServerName: host, InsecureSkipVerify: d.User == ""}
	if port == portOfTLS {
		conn = tls.Client(raw, config)
	}
	client, err := smtp.NewClient(conn, host)
	if err != nil {
		return fmt.Errorf("the greeting of %s: %w", d.SMTP, err)
	}
	if err := d.openSession(client, config); err != nil {
		return fmt.Errorf("%s: %w", d.SMTP, err)
	}
	if err := d.submit(client, m); err != nil {
		return fmt.Errorf("%s has not taken the mail: %w", d.SMTP, err)
	}
	_ = client.Quit() // The server has the mail.
	return nil
}

func (d Destination) openSession(client *smtp.Client, config *tls.Config) error {
	if name, err := os.Hostname(); err == nil {
		if err := client.Hello(name); err != nil {
			return err
		}
	}
	if offered, _ := client.Extension("STARTTLS"); offered {
		if err := client.StartTLS(config); err != nil {
			return fmt.Errorf("STARTTLS: %w", err)
		}
	}
	if d.User == "" {
		return nil
	}
	// PlainAuth sends no password without TLS, except to localhost.
	if err := client.Auth(smtp.PlainAuth("", d.User, d.Password, config.ServerName)); err != nil {
		return fmt.Errorf("login: %w", err)
	}
	return nil
}

func (d Destination) submit(client *smtp.Client, m *Message) error {
	if err := client.Mail(d.sender()); err != nil {
		return err
	}
	if err := client.Rcpt(d.Mail); err != nil {
		return err
	}
	w, err := client.Data()
	if err != nil {
		return err
	}
	if _, err := w.Write(d.compose(m)); err != nil {
		return err
	}
	return w.Close()
}

// compose writes a mail of plain text.
func (d Destination) compose(m *Message) []byte {
	const subjectMax = 160 // Even fully encoded, the header stays below the 998 bytes of a line.
	subject := m.Headline()
	subject = strings.ToValidUTF8(subject[:min(len(subject), subjectMax)], "")
	subject = strings.ReplaceAll(subject, "=?", "= ?") // A reader would decode what follows.
	var b bytes.Buffer
	for _, header := range [][2]string{
		{"From", "strake <" + d.sender() + ">"},
		{"To", d.Mail},
		{"Subject", mime.QEncoding.Encode("utf-8", subject)},
		{"Date", m.At.Format(time.RFC1123Z)},
		{"Message-ID", "<" + m.ID + "@strake>"},
		{"Auto-Submitted", "auto-generated"},
		{"MIME-Version", "1.0"},
		{"Content-Type", "text/plain; charset=utf-8"},
		{"Content-Transfer-Encoding", "quoted-printable"},
	} {
		fmt.Fprintf(&b, "%s: %s\r\n", header[0], header[1])
	}
	b.WriteString("\r\n")
	body := quotedprintable.NewWriter(&b)
	_, _ = body.Write([]byte(m.text() + "\n")) // A buffer takes everything.
	_ = body.Close()
	return b.Bytes()
}
