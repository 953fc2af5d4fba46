package alert

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/mail"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/status"
)

// Destination is where alerts go: to Webhook, or to Mail by way of SMTP. One with a Heartbeat gets none.
type Destination struct {
	Name    string `json:"name"`
	Webhook string `json:"webhook,omitempty"`
	Mail    string `json:"mail,omitempty"`
	// SMTP is HOST:PORT. From is the sender, and Mail if it is empty. User and Password are for a server that needs a login.
	SMTP     string `json:"smtp,omitempty"`
	From     string `json:"from,omitempty"`
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
	// Grouped lets the default body of a webhook have Others. Destinations of release 0.3.0 lack it: their programs read one alert a body.
	Grouped bool `json:"grouped,omitempty"`
	Extensions
}

// Extensions are the fields of a destination that release 0.3.0 does not know.
type Extensions struct {
	// Format is the body that a webhook gets: a key of bodies.
	Format string `json:"format,omitempty"`
	// Heartbeat is the URL of a dead man's switch.
	Heartbeat string `json:"heartbeat,omitempty"`
	// TLS is one of the tls constants, Auth a key of mechanisms, and HELO the name in EHLO.
	TLS  string `json:"tls,omitempty"`
	Auth string `json:"auth,omitempty"`
	HELO string `json:"helo,omitempty"`
	// With OAuthURL the login is XOAUTH2, with a token from that endpoint. Password is then the secret of OAuthClient.
	OAuthURL    string `json:"oauthUrl,omitempty"`
	OAuthClient string `json:"oauthClient,omitempty"`
	OAuthScope  string `json:"oauthScope,omitempty"`
}

// IsExtended reports whether release 0.3.0 would misread the destination.
func (d Destination) IsExtended() bool { return d.Extensions != Extensions{} }

// Listed is a destination without its secrets.
type Listed struct {
	Name string `json:"name"`
	Kind string `json:"kind" enum:"webhook,mail,heartbeat"`
	To   string `json:"to"`
	// Waiting counts the messages that are not delivered yet, and Problem says why the last try has failed.
	Waiting int    `json:"waiting"`
	Problem string `json:"problem,omitempty"`
	// Refusals are the messages that were set aside, oldest first.
	Refusals []Refusal `json:"refusals,omitempty"`
}

const (
	destinationsMax = 16
	fieldMax        = 2048
)

// errRefused marks the error of a message that its destination will never take.
var errRefused = errors.New("refused for good")

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

var validHELO = regexp.MustCompile(`^([A-Za-z0-9.-]+|\[[A-Za-z0-9.:]+\])$`)

func invalid(format string, args ...any) error { return status.Errorf(status.Invalid, format, args...) }

// Check says what is wrong with a destination. It contacts nobody.
func (d Destination) Check() error {
	mailFields := d.Mail + d.SMTP + d.From + d.User + d.Password + d.TLS + d.Auth + d.HELO + d.OAuthURL + d.OAuthClient + d.OAuthScope
	given := slices.DeleteFunc([]string{d.Webhook, d.Heartbeat, mailFields}, func(text string) bool { return text == "" })
	switch {
	case !validName.MatchString(d.Name):
		return invalid("the name of an alert destination has up to 64 letters, digits and . _ -")
	case len(given) != 1:
		return invalid("give either a webhook's URL, or a mail address and an SMTP server, or a heartbeat's URL")
	case len(given[0]) > fieldMax:
		return invalid("a destination is described in %d bytes at most", fieldMax)
	case d.Format != "" && d.Webhook == "":
		return invalid("only a webhook has a format")
	case mailFields != "":
		return d.checkMail()
	case !isURL(given[0]):
		return invalid("a %s is a URL that begins with http:// or https://, and has a valid host and port", d.Listed().Kind)
	}
	return checkChoice("the format", d.Format, slices.Sorted(maps.Keys(bodies())))
}

func isURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	_, err = strconv.ParseUint(cmp.Or(u.Port(), "80"), 10, 16)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != ""
}

// checkChoice accepts an empty value too.
func checkChoice(what, value string, choices []string) error {
	if value != "" && !slices.Contains(choices, value) {
		return invalid("%s is one of %s; not %.40q", what, strings.Join(choices, ", "), value)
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
	if d.HELO != "" && !validHELO.MatchString(d.HELO) {
		return invalid("the name in EHLO is a domain name, or an address in brackets")
	}
	if err := checkChoice("the TLS policy", d.TLS, []string{tlsAuto, tlsStart, tlsImplicit, tlsNone}); err != nil {
		return err
	}
	return d.checkLogin(host)
}

func (d Destination) sender() string { return cmp.Or(d.From, d.Mail) }

// Listed returns what may be shown.
func (d Destination) Listed() Listed {
	switch {
	case d.Heartbeat != "":
		return Listed{Name: d.Name, Kind: "heartbeat", To: withoutPath(d.Heartbeat)}
	case d.Format != "":
		return Listed{Name: d.Name, Kind: "webhook", To: withoutPath(d.Webhook) + " as " + d.Format}
	case d.Webhook != "":
		return Listed{Name: d.Name, Kind: "webhook", To: withoutPath(d.Webhook)}
	}
	return Listed{Name: d.Name, Kind: "mail", To: d.Mail + " by way of " + d.SMTP}
}

// withoutPath leaves the scheme and host of a URL. The rest is often its secret.
func withoutPath(text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return "..."
	}
	return u.Scheme + "://" + u.Host + "/..."
}

// Send delivers one message, or calls a heartbeat in its place. A mail may take many minutes, unless ctx ends.
func (d Destination) Send(ctx context.Context, m *Message) error {
	switch {
	case d.Heartbeat != "":
		return call(ctx, http.MethodGet, d.Heartbeat, nil)
	case d.Format == formatSingle, d.Webhook != "" && d.Format == "" && !d.Grouped:
		return d.postEach(ctx, m)
	case d.Webhook != "":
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

// names has those that get messages.
func (all Destinations) names() (names []string) {
	for _, d := range all {
		if d.Heartbeat == "" {
			names = append(names, d.Name)
		}
	}
	return names
}
