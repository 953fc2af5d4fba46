package alert

import (
	"cmp"
	"context"
	"net"
	"net/mail"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/status"
)

// Destination is where alerts go: to Webhook, or else to Mail by way of SMTP.
type Destination struct {
	Name    string `json:"name"`
	Webhook string `json:"webhook,omitempty"`
	Mail    string `json:"mail,omitempty"`
	// SMTP is HOST:PORT. From is the sender, and Mail if it is empty. User and Password are for a server that needs a login.
	SMTP     string `json:"smtp,omitempty"`
	From     string `json:"from,omitempty"`
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}

// Listed is a destination without its secrets.
type Listed struct {
	Name string `json:"name"`
	Kind string `json:"kind" enum:"webhook,mail"`
	To   string `json:"to"`
	// Waiting counts the messages that are not delivered yet, and Problem says why the last try has failed.
	Waiting int    `json:"waiting"`
	Problem string `json:"problem,omitempty"`
}

const (
	destinationsMax = 16
	fieldMax        = 2048
	// sendTime bounds the delivery of one message.
	sendTime = 10 * time.Second
)

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

func invalid(format string, args ...any) error { return status.Errorf(status.Invalid, format, args...) }

// Check says what is wrong with a destination. It contacts nobody.
func (d Destination) Check() error {
	mailFields := d.Mail + d.SMTP + d.From + d.User + d.Password
	switch {
	case !validName.MatchString(d.Name):
		return invalid("the name of an alert destination has up to 64 letters, digits and . _ -")
	case len(d.Webhook)+len(mailFields) > fieldMax:
		return invalid("a destination is described in %d bytes at most", fieldMax)
	case (d.Webhook == "") == (mailFields == ""):
		return invalid("give either a webhook's URL, or a mail address and an SMTP server")
	case d.Webhook == "":
		return d.checkMail()
	}
	if u, err := url.Parse(d.Webhook); err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" {
		return invalid("a webhook is a URL that begins with http:// or https://")
	}
	return nil
}

func (d Destination) checkMail() error {
	for _, address := range []string{d.Mail, d.sender()} {
		if parsed, err := mail.ParseAddress(address); err != nil || parsed.Address != address {
			return invalid("%.80q is not one mail address, such as ops@example.org", address)
		}
	}
	host, port, err := net.SplitHostPort(d.SMTP)
	number, _ := strconv.ParseUint(port, 10, 64)
	if err != nil || host == "" || strings.ContainsAny(host, "@/ \r\n") || number == 0 || number > 65535 {
		return invalid("the SMTP server is written HOST:PORT, such as localhost:25")
	}
	if (d.User == "") != (d.Password == "") {
		return invalid("a login at the SMTP server needs a user and a password")
	}
	return nil
}

func (d Destination) sender() string { return cmp.Or(d.From, d.Mail) }

// Listed returns what may be shown. The path of a webhook is often its secret. Precondition: Check has passed.
func (d Destination) Listed() Listed {
	if u, err := url.Parse(d.Webhook); err == nil && d.Webhook != "" {
		return Listed{Name: d.Name, Kind: "webhook", To: u.Scheme + "://" + u.Host + "/..."}
	}
	return Listed{Name: d.Name, Kind: "mail", To: d.Mail + " by way of " + d.SMTP}
}

// Send delivers one message, or gives up after ten seconds.
func (d Destination) Send(ctx context.Context, m *Message) error {
	ctx, cancel := context.WithTimeout(ctx, sendTime)
	defer cancel()
	if d.Webhook != "" {
		return d.post(ctx, m)
	}
	return d.sendMail(ctx, m)
}

// Destinations are all of a file system. Its methods return a new list, and leave the old one as it is.
type Destinations []Destination

// Find returns the destination of a name, or an error of kind NotExist.
func (all Destinations) Find(name string) (Destination, error) {
	i := slices.IndexFunc(all, func(d Destination) bool { return d.Name == name })
	if i < 0 {
		return Destination{}, status.Errorf(status.NotExist, "there is no alert destination %.64q: see strake alert list", name)
	}
	return all[i], nil
}

// Add enters a new destination.
func (all Destinations) Add(d Destination) (Destinations, error) {
	if err := d.Check(); err != nil {
		return nil, err
	}
	if _, err := all.Find(d.Name); err == nil {
		return nil, status.Errorf(status.Exist, "the alert destination %s exists: remove it, or choose another name", d.Name)
	}
	if len(all) >= destinationsMax {
		return nil, status.Errorf(status.NoSpace, "there are %d alert destinations, the most there can be: remove one", len(all))
	}
	return append(slices.Clone(all), d), nil
}

// Remove takes a destination out.
func (all Destinations) Remove(name string) (Destinations, error) {
	if _, err := all.Find(name); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(all), func(d Destination) bool { return d.Name == name }), nil
}

func (all Destinations) names() (names []string) {
	for _, d := range all {
		names = append(names, d.Name)
	}
	return names
}
